//! The operators that may hold an app's data, as its tenant sees them.

use bocage_formats::fill;
use bocage_protocol::{cell::Description, refusal::Refusal};

use super::Contracts;
use crate::settings::wall;

pub use bocage_api::contracts::{AppContract, Holder, SignedReason};

impl Contracts {
    /// Any member can open a node in the app's jurisdictions, so only the policy's operator lists shorten this.
    pub(crate) async fn holders(&self, app: &Description) -> Result<Vec<Holder>, Refusal> {
        let (contract, hosts) = (app.contract().unwrap_or_default(), self.parties(app).operators);
        let mut all: std::collections::BTreeMap<_, _> =
            self.members().await?.iter().map(|it| (it.0, it.1.clone())).collect();
        all.retain(|operator, _| app.policy.requires.as_ref().is_none_or(|it| it.bars(*operator).is_none()));
        all.extend(hosts.iter().map(|(operator, (_, name))| (*operator, name.clone())));
        let holder = |(operator_id, operator)| {
            fill!(Holder {
                operator,
                operator_id,
                holds: hosts.contains_key(&operator_id),
                from_ms: contract.pending(&app.policy, wall()).find(|it| it.0 == operator_id).map(|it| it.1.0),
            })
        };
        let mut holders: Vec<_> = all.into_iter().map(holder).collect();
        holders.sort_by(|a, b| a.operator.cmp(&b.operator));
        Ok(holders)
    }
}
