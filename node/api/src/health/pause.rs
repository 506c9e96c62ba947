//! What a voter's pause means for an app's health. A planned absence is no fault, but it suspends every promise.

use bocage_protocol::{
    cell::history::Location,
    id::NodeId,
    internal::pause::{Claim, Stage},
};

use super::View;
use crate::{
    time,
    wording::{place, rfc3339},
};

impl View<'_> {
    /// The pause that is under way. A cell without a quorum cannot commit that one is overdue.
    pub(super) fn pause(&self) -> Option<&Claim> {
        self.pauses.under_way().filter(|claim| claim.stage != Stage::Absent || time::now() < claim.lapses())
    }

    pub(super) fn is_paused(&self, node: NodeId) -> bool {
        self.pause().is_some_and(|claim| claim.node == node)
    }

    /// A clause about it.
    pub(super) fn pause_clause(&self) -> Option<String> {
        let claim = self.pause()?;
        let at = place(&Location::from(self.app.members.iter().find(|member| member.node == claim.node)?));
        Some(match claim.stage {
            Stage::Waiting | Stage::Vacating => format!("{at} is about to pause for maintenance"),
            Stage::Absent => format!("{at} is paused for maintenance until {} at the latest", rfc3339(claim.until)),
            Stage::CatchingUp | Stage::Returning => format!("{at} is resuming after maintenance"),
        })
    }

    /// A sentence that follows any summary.
    pub(super) fn pause_note(&self, state: &str) -> Option<String> {
        let outlook =
            if state == "down" { "Wait for it before any recovery" } else { "No failover is promised meanwhile" };
        self.pause_clause().map(|clause| format!(" Node {clause}. {outlook}."))
    }
}
