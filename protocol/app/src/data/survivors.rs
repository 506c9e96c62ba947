//! Chooses the copy that a recovery starts from. It uses fresh reports, because committed ones need a quorum.

use std::cmp::Reverse;

use bocage_base::id::NodeId;
use bocage_cell::cell::data::{DataBug, DataReport, DataState};

use super::Testimony;

/// A reachable member of the cell.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Survivor {
    pub node: NodeId,
    /// In the cell.
    pub votes: bool,
    /// `None` if it did not say, as a node of an earlier release cannot.
    pub report: Option<DataReport>,
    is_bucket: bool,
}

impl Survivor {
    #[must_use]
    pub fn new(node: NodeId, votes: bool, testimony: Option<&Testimony>) -> Self {
        let (report, is_bucket) = testimony.map(|it| (it.report.clone(), it.is_bucket)).unwrap_or_default();
        Self { node, votes, report, is_bucket }
    }

    /// Why a recovery of an app with bulk data cannot start from it.
    #[must_use]
    pub fn objection(&self) -> Option<&'static str> {
        if DataBug::RecoveryByLog.is_planted() {
            return None;
        }
        let Some(report) = &self.report else {
            return (!self.votes).then_some("it was still joining, and its copy of the data is unknown");
        };
        match report.state {
            DataState::Unavailable if report.position.is_none() => Some("its runner does not answer"),
            DataState::Failed => Some("its disk has failed"),
            _ if self.is_bucket => {
                (report.stored_bytes == 0 && report.state == DataState::Copying).then_some("it has none of the objects")
            }
            _ => report.position.is_none().then_some("it has no copy of the volumes"),
        }
    }
}

/// Puts the best first. Pass them in the order of their cell's logs, which breaks ties.
pub fn rank(survivors: &mut [Survivor]) {
    if DataBug::RecoveryByLog.is_planted() {
        return;
    }
    survivors.sort_by_key(|it| {
        let (position, is_partial) = it.report.as_ref().map_or((None, false), |report| {
            (report.position, matches!(report.state, DataState::Copying | DataState::Full))
        });
        (it.objection().is_some(), Reverse(position), is_partial)
    });
}

/// Whether the app has volumes, and no survivor is in contact with their leader.
#[must_use]
pub fn has_lost_quorum(survivors: &[Survivor]) -> bool {
    let reports = || survivors.iter().filter(|it| !it.is_bucket).filter_map(|it| it.report.as_ref());
    reports().next().is_some() && reports().all(|report| !report.has_leader)
}
