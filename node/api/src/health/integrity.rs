//! Conflicts between an app's voters, and operators that a proof names.

use bocage_protocol::{attestation::Fault, cell::integrity::Named};

use super::View;
use crate::{
    evidence::fault_clause,
    wording::{place, rfc3339},
};

impl View<'_> {
    /// The other faults repair themselves, but a voter that has forked the app once may do so again.
    pub(super) fn integrity_problem(&self) -> Option<String> {
        let integrity = self.app.integrity();
        if let Some(at) = self.locations().find(|it| integrity.conflicts.contains(&it.node)) {
            let advice = "if this lasts, run `bocage recover`";
            return Some(format!("the copy at {} conflicts with another: {advice}", place(&at)));
        }
        let forker = integrity.named.iter().find(|it| it.fault == Fault::Forked && self.still_votes(it))?;
        Some(format!("the copy at {} cannot be trusted", place(&forker.at)))
    }

    pub(super) fn integrity_note(&self) -> Option<String> {
        let named = self.app.integrity().named.into_iter().rfind(|it| self.still_votes(it))?;
        Some(format!(
            " Operator {} {} (proven at {}), and is replaced once another operator can take over.",
            named.at.operator,
            fault_clause(named.log, named.fault),
            rfc3339(named.time)
        ))
    }

    fn still_votes(&self, named: &Named) -> bool {
        self.app.removed.is_none() && self.app.members.iter().any(|it| it.votes && it.operator == named.at.operator_id)
    }
}
