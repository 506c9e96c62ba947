//! Signed bindings and DNS proofs against other members' claims.

use super::*;
use crate::{
    cell::{AppClaim, BindingProof},
    identity::Lineage,
};

const DOMAIN: &str = "shop.example.org";

struct App {
    tenant: fixture::Party,
    cell: CellId,
    voter: Keypair,
}

impl App {
    fn of(name: &str) -> Self {
        let cell = CellId::of(name.as_bytes());
        Self { tenant: fixture::Party::tenant(name), cell, voter: Keypair::from_secret(&cell.0) }
    }

    fn binding(&self, since: u64) -> Binding {
        claim(self.cell, &self.voter, self.tenant.tenant_id(), DOMAIN, Some(Timestamp(since)))
    }

    fn signed_by(&self, signer: &Keypair) -> Shared {
        let claim = AppClaim { cell: self.cell, app: "app".into(), nodes: vec![self.voter.node()] };
        let (lineage, claim) = (Lineage::first(self.tenant.genesis.clone()), Signed::seal(&self.tenant.keys, &claim));
        let binding = Binding { voters: vec![(signer.node(), fixture::law("FR"))], ..self.binding(100) };
        let plain = record(signer, 1, &binding).body.clone();
        let proof = BindingProof { lineage, claim, vouchers: Vec::new() };
        let (subject, content) = SignedBinding { binding, proof }.record();
        let signed = Signed::seal(signer, &RecordBody { subject, content, ..plain });
        Arc::new(Known::read(Record { signed, certificate: None }).unwrap())
    }
}

fn resolves_to(router: &mut Router, app: &App) -> bool {
    let context = Context::until(RequestId(1), at(5_000).instant);
    located(&step(router, at(1), Input::Resolve { context, host: DOMAIN.into() }), app.voter.node())
}

#[test]
fn only_an_endorsed_node_can_publish_a_signed_binding() {
    let (app, identity) = (App::of("owner"), fixture::hosts(1)[0].identity());
    assert!(SignedBinding::rule(&app.signed_by(&app.voter), identity.certificate()).is_ok());
    assert!(SignedBinding::rule(&app.signed_by(&App::of("rival").voter), identity.certificate()).is_err());
}

#[test]
fn plain_bindings_in_the_tenants_name_do_not_divert_a_signed_one() {
    let app = App::of("owner");
    for (cell, ended) in [(app.cell, None), (app.cell, Some(true)), (CellId::of(b"other"), None)] {
        let forger = App { cell, voter: App::of("rival").voter, ..App::of("owner") };
        let mut router = router();
        step(&mut router, at(0), Input::Learned(app.signed_by(&app.voter)));
        assert!(resolves_to(&mut router, &app));
        let forged = record(&forger.voter, 9, &Binding { ended, ..forger.binding(200) });
        step(&mut router, at(1), Input::Learned(forged));
        assert!(located(&step(&mut router, at(1), Input::Locate(app.cell)), app.voter.node()));
        assert!(resolves_to(&mut router, &app));
    }
}

#[test]
fn a_proven_claim_outranks_an_earlier_one_but_a_signature_alone_does_not() {
    let app = App::of("owner");
    for rival in [App::of("rival"), App { cell: app.cell, ..App::of("rival") }] {
        let mut router = router();
        step(&mut router, at(0), Input::Learned(record(&rival.voter, 1, &rival.binding(1))));
        step(&mut router, at(0), Input::Learned(app.signed_by(&app.voter)));
        assert!(resolves_to(&mut router, &rival));
        let mut proven = router.contested();
        assert_eq!(proven.len(), 2);
        proven.retain(|claim| claim.tenant == app.tenant.tenant_id());
        step(&mut router, at(1), Input::Ingress(Ingress { is_public: true, proven }));
        assert!(resolves_to(&mut router, &app));
    }
}
