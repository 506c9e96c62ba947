//! The copies of an app's volumes or of a bucket's objects.

use bocage_protocol::{
    cell::{Member, data::DataReport},
    id::NodeId,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::health::View;

/// The problem of a copy whose disk refuses uploads. A whole copy stays current, so it is still a source for others.
pub const DISK_FULL: &str = "its disk is full";
/// Without the runner, the copy can still replicate, but no pod can use it.
#[doc(hidden)]
pub const RUNNER_SILENT: &str = "its runner does not answer";

/// One node's copy of an app's volumes, or of a bucket's objects.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct DataCopy {
    pub node_id: String,
    /// `current`, `behind`, `copying`, `failed`, `full`, or `unavailable` if the node's runner does not answer.
    pub state: String,
    pub problem: Option<String>,
    /// The recovery epoch, term and index of the last entry in the volumes' log. Null without a whole copy.
    pub position: Option<[u64; 3]>,
    /// It has every write that was acknowledged before this time.
    pub complete_until_ms: Option<u64>,
    /// While it is `copying`.
    pub copied_percent: u32,
    pub stored_bytes: u64,
    /// On the node's disk.
    pub free_bytes: u64,
    pub newest_snapshot_ms: Option<u64>,
}

impl DataCopy {
    #[doc(hidden)]
    pub fn of(node: NodeId, report: &DataReport) -> Self {
        Self {
            node_id: node.to_string(),
            state: report.state.name().into(),
            problem: report.problem.clone(),
            position: report.position.map(Into::into),
            complete_until_ms: report.current_at.map(|it| it.0),
            copied_percent: report.copied_permille / 10,
            stored_bytes: report.stored_bytes,
            free_bytes: report.free_bytes,
            newest_snapshot_ms: report.newest_snapshot.map(|it| it.0),
        }
    }

    /// What the reachable members last reported to the cell.
    #[doc(hidden)]
    pub fn reported(view: &View<'_>) -> Vec<Self> {
        view.app.members.iter().filter_map(|it: &Member| Some(Self::of(it.node, view.report(it)?))).collect()
    }
}

/// Whether a member's disk has no room for uploads, whatever the state of its copy.
#[doc(hidden)]
pub fn refuses_uploads(report: &DataReport) -> bool {
    report.problem.as_deref() == Some(DISK_FULL)
}
