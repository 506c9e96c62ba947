//! Chooses among voters' estimates, which are not signed.

use bocage_protocol::{cell::billing::Statement, id::OperatorId, metering::Estimate};

use crate::{ledger::names_several, margin};

/// Of the estimates for one app, each with the operator that sent it: the most advanced one that a second operator's
/// is no cheaper than. The reader's own needs no second, and nor does that of an app with one operator.
#[must_use]
pub fn choose(sent: &[(OperatorId, Estimate)], reader: OperatorId) -> Option<&Estimate> {
    let is_supported = |(by, Estimate { statement: it, .. }): &&(OperatorId, Estimate)| {
        let covers = |other: &Statement| {
            (other.tenant, &other.billing_hoster) == (it.tenant, &it.billing_hoster) && cost(other) >= cost(it)
        };
        *by == reader || sent.iter().any(|(other, estimate)| other != by && covers(&estimate.statement))
    };
    // A voter that was down has an older statement, or has counted less.
    let progress = |(_, it): &&(OperatorId, Estimate)| (it.statement.id, cost(&it.statement));
    let alone = || sent.iter().filter(|(_, it)| has_one_operator(&it.statement)).max_by_key(progress);
    sent.iter().filter(is_supported).max_by_key(progress).or_else(alone).map(|(_, estimate)| estimate)
}

/// The amount with the margin, and then the time.
pub(crate) fn cost(statement: &Statement) -> (u128, u128) {
    let basis_points = statement.clauses().margin_basis_points;
    statement.lines.iter().fold((0, 0), |(micros, ms), it| {
        let amount = u128::from(it.amount_micros) + u128::from(margin::of(it, basis_points));
        (micros + amount, ms + u128::from(it.duration_ms))
    })
}

fn has_one_operator(it: &Statement) -> bool {
    let terms = it.mandate.as_ref().and_then(|mandate| mandate.verify(it.mesh, it.tenant, it.id.series.cell).ok());
    terms.is_some_and(|(_, hoster)| hoster == it.billing_hoster) && !names_several(it)
}
