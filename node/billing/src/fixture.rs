//! Signed statements for tests and fuzzers.

use bocage_protocol::{
    cell::{
        billing::{Attested, Clauses, Line, Series, Statement, StatementId, Tariff, Terms, Voter},
        fixture::{self, FOUNDED, Host, Party},
    },
    id::CellId,
    resources::Resources,
    time::Timestamp,
};

use crate::{Entry, Ledger};

const DAY_MS: u64 = 86_400_000;

/// One day of an app, counted from 15 January 2027. The first host earns 0.24 EUR, the second twice that, and so on.
#[must_use]
pub fn statement(app: &str, day: u64, hosts: &[Host], hoster: Option<&Host>) -> Statement {
    let (tenant, cell, mesh) = (Party::tenant("tenant"), CellId::of(app.as_bytes()), fixture::mesh());
    let voters: Vec<_> =
        hosts.iter().map(|it| Voter { node: it.node(), operator_id: it.operator.operator_id() }).collect();
    let line = |(meter, host): (u64, &Host)| {
        let tariff = Tariff {
            node: host.node(),
            operator_id: host.operator.operator_id(),
            operator: host.operator.genesis.name.clone(),
            jurisdiction: fixture::law("FR"),
            item: "instance".into(),
            resources: Resources::default(),
            price_per_hour_micro: meter * 1_000_000,
            currency: host.price.currency,
        };
        Line { meter, earlier_ms: day * DAY_MS, duration_ms: DAY_MS, amount_micros: tariff.amount(0, DAY_MS), tariff }
    };
    let sponsorship = hoster.map(|it| it.sponsor(tenant.tenant_id()));
    let billing_hoster =
        sponsorship.as_ref().map(|it| it.verify(mesh, tenant.tenant_id()).expect("it was just signed"));
    let terms =
        Terms { cell, serial: 1, voters: voters.iter().map(|it| it.operator_id).collect(), budget: None, sponsorship };
    Statement {
        id: StatementId { series: Series { cell, recovered_ms: 0 }, number: day + 1 },
        mesh,
        tenant: tenant.tenant_id(),
        app: app.into(),
        from_ms: Timestamp(FOUNDED.0 + day * DAY_MS),
        until_ms: Timestamp(FOUNDED.0 + (day + 1) * DAY_MS),
        is_final: false,
        voters,
        lines: (1..).zip(hosts).map(line).collect(),
        billing_hoster,
        mandate: Some(tenant.mandate(&terms)),
    }
}

/// The same for a tenant who accepted this margin.
#[must_use]
pub fn with_margin(app: &str, day: u64, hosts: &[Host], hoster: &Host, basis_points: u32) -> Statement {
    let (statement, mut clauses) = (statement(app, day, hosts, Some(hoster)), Clauses::default());
    clauses.margin_basis_points = basis_points;
    let mut terms = statement.mandate.as_ref().and_then(|it| it.terms.open().ok()).expect("it has terms");
    let invitation = &mut terms.sponsorship.as_mut().expect("it has a hoster").invitation;
    *invitation = clauses.seal(&hoster.identity(), &invitation.open().expect("it was just signed"));
    Statement { mandate: Some(Party::tenant("tenant").mandate(&terms)), ..statement }
}

#[must_use]
pub fn sign(statement: &Statement, signers: &[Host]) -> Attested {
    let draft = Attested::draft(statement);
    Attested { attestations: signers.iter().map(|it| draft.attest(&it.identity())).collect(), ..draft }
}

#[must_use]
pub fn ledger(statements: &[Statement], signers: &[Host]) -> Ledger {
    let mut ledger = Ledger::default();
    for statement in statements {
        Entry::verify(sign(statement, signers)).and_then(|it| ledger.insert(it)).expect("the statements are valid");
    }
    ledger
}
