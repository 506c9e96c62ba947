//! Claims, vouchers, added domains and deploy tokens.

use std::time::Duration;

use bocage_base::{id::ReplicaId, refusal::Code, time::Timestamp};
use bocage_membership::identity::{Keypair, Lineage, Signed};

use super::{Story, definite, fixture, refusal};
use crate::cell::{
    AuthorityAction, Command, Delegation, Description, Eviction, Evidence, HostAction, HostReport, Outcome, Release,
    Repair, Role, TenantAction, TenantCommand,
};

const HOUR: Duration = Duration::from_hours(1);

impl Story {
    pub(super) fn claimed() -> Self {
        let mut story = Self::of(3).by_the_newest_rules();
        assert_eq!(story.tenant(story.founding.tenant.claim(&story.state)), Outcome::Done);
        story
    }

    fn change(&mut self, action: AuthorityAction) {
        assert_eq!(self.tenant(TenantAction::Authority(Box::new(action))), Outcome::Done);
    }

    pub(super) fn token(&mut self, secret: u8) -> Keypair {
        let keys = Keypair::from_secret(&[secret; 32]);
        let (cell, expires) = (self.state.cell(), self.state.time() + HOUR);
        let delegation = Delegation { cell, key: keys.public(), name: "ci".into(), expires };
        self.change(AuthorityAction::Delegate(Signed::seal(&self.founding.tenant.keys, &delegation)));
        keys
    }

    pub(super) fn signed_by(&mut self, keys: &Keypair, action: TenantAction) -> Outcome {
        let (op, tenant, cell, issued) = (self.op(), self.state.tenant_id(), self.state.cell(), self.state.time());
        let signed = Signed::seal(keys, &TenantCommand { tenant, cell: Some(cell), op, issued, action });
        self.apply(Command::Tenant { signed, receipts: Vec::new() })
    }

    pub(super) fn next_release(&self) -> TenantAction {
        let env = vec![("INDEX".into(), self.state.applied().to_string())];
        TenantAction::Release(Box::new(Release { env, ..self.founding.release.clone() }))
    }
}

#[test]
fn older_rules_treat_a_claim_as_unreadable() {
    let mut story = Story::of(3).by_rules(19);
    definite(&refusal(story.tenant(story.founding.tenant.claim(&story.state))), Code::Invalid);
    assert_eq!(story.state.remembered(fixture::op("story", 1)), None);
}

#[test]
fn an_added_domain_survives_releases_and_rollbacks() {
    let mut story = Story::claimed();
    let domain = "shop.example.org".to_owned();
    story.change(AuthorityAction::AddDomain(domain.clone()));
    story.tenant(story.next_release());
    assert_eq!(story.tenant(TenantAction::Rollback { to: 1 }), Outcome::Released(3));
    assert!(story.state.description().domains.contains(&domain));
    story.change(AuthorityAction::RemoveDomain(domain.clone()));
    assert!(!story.state.description().domains.contains(&domain));
}

#[test]
fn a_token_only_deploys_and_ends_by_revocation_expiry_or_key_rotation() {
    let mut story = Story::claimed();
    let (revoked, expired) = (story.token(1), story.token(2));
    assert_eq!(story.signed_by(&revoked, story.next_release()), Outcome::Released(2));
    definite(&refusal(story.signed_by(&revoked, TenantAction::Remove)), Code::Unauthorised);
    story.change(AuthorityAction::Revoke(revoked.public()));
    definite(&refusal(story.signed_by(&revoked, story.next_release())), Code::Unauthorised);
    story.wait(HOUR);
    definite(&refusal(story.signed_by(&expired, story.next_release())), Code::Unauthorised);

    let orphaned = story.token(3);
    let (tenant, next) = (&story.founding.tenant, Keypair::from_secret(&[4; 32]));
    let lineage = Lineage::first(tenant.genesis.clone()).succeed(&tenant.keys, &next, story.state.time()).unwrap();
    story.apply(Command::Succeed(Box::new(lineage)));
    definite(&refusal(story.signed_by(&orphaned, story.next_release())), Code::Unauthorised);
    assert_eq!(story.signed_by(&next, story.next_release()), Outcome::Released(3));
    assert!(story.state.description().has_authentic_release(None));
}

#[test]
fn a_host_accepts_signed_releases_and_rollbacks_but_no_substitute() {
    let mut story = Story::claimed();
    let (first, token) = (story.state.description(), story.token(1));
    story.signed_by(&token, story.next_release());
    let signed = story.state.description();
    assert!(signed.has_authentic_release(Some(&first)));
    for to in [1, 2] {
        let before = story.state.description();
        story.tenant(TenantAction::Rollback { to });
        assert!(story.state.description().has_authentic_release(Some(&before)));
    }

    let forged = Description { env: vec![("A".into(), "b".into())], ..signed.clone() };
    assert!(!forged.has_authentic_release(None));
    assert!(!Description { authority: None, proof: None, ..forged.clone() }.has_authentic_release(Some(&signed)));
    let mut backdated = forged.clone();
    let release = Release { env: forged.env, ..story.founding.release };
    backdated.authority.as_mut().unwrap().unsigned.insert(release.digest());
    assert!(!backdated.has_authentic_release(Some(&signed)));
}

#[test]
fn a_member_vouches_for_a_newcomer() {
    let mut story = Story::claimed();
    let (member, newcomer, cell) = (story.host(2), &fixture::hosts(4)[3], story.state.cell());
    let report = |keys, action| Command::Report(Signed::seal(keys, &HostReport { cell, line: 1, action }));
    let (vouch, replaces) = (HostAction::Vouch(newcomer.node()), Some(ReplicaId(3)));
    definite(&story.refused(report(&member.keys, vouch.clone())), Code::Conflict);
    let eviction = Eviction { replica: replaces, instance: None, reason: String::new(), made: Timestamp(1) };
    story.apply(report(&member.keys, HostAction::Evict(eviction)));
    let (candidate, grant) = (newcomer.candidate(), newcomer.grant_to(&story.state, Role::Learn));
    story.apply(Command::Repair(Box::new(Repair::AddLearner {
        replaces,
        evidence: Evidence::Policy,
        candidate,
        grant,
    })));
    definite(&story.refused(report(&newcomer.keys, vouch.clone())), Code::Conflict);
    assert_eq!(story.apply(report(&member.keys, vouch)), Outcome::Done);

    let app = story.state.description();
    let proof = app.authority.unwrap().proof_for(newcomer.node()).unwrap();
    assert!(proof.endorses(app.tenant, &app.app, cell, newcomer.node()));
    assert!(!proof.endorses(app.tenant, "other", cell, newcomer.node()));
    assert!(!proof.endorses(app.tenant, &app.app, cell, fixture::hosts(5)[4].node()));
}
