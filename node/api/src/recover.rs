//! What is left of an app that has lost its quorum, and the result of a recovery.

use bocage_protocol::survey::Findings;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::copies::DataCopy;

/// An assessment of an app's quorum loss, from the nodes that answered.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Survey {
    /// The mesh's id.
    pub mesh: String,
    /// The cell's id.
    pub cell: String,
    /// The app's name.
    pub app: String,
    /// The highest recovery epoch found.
    pub line: u64,
    /// The number of voters in that epoch.
    pub voters: usize,
    /// The number of those voters that answered.
    pub voters_there: usize,
    /// A quorum answered, so no recovery is needed.
    pub majority: bool,
    /// Surviving replicas, best first. A recovery starts from the first.
    pub survivors: Vec<Survivor>,
    /// Members that did not answer or have no usable replica.
    pub missing: Vec<Missing>,
    /// Home jurisdictions in which no node answered. If there are any, a recovery risks a split brain.
    pub cut_off: Vec<String>,
    /// What a recovery would lose at worst.
    pub loss: Loss,
    /// The operators that can approve a recovery.
    pub operators: Vec<String>,
    /// The number of those operators that must sign, in addition to the tenant.
    pub threshold: u32,
    /// Retained state of earlier recovery epochs.
    pub kept: Vec<Kept>,
    /// The time of the assessment, in milliseconds since the Unix epoch.
    pub at_ms: u64,
}

/// A surviving replica.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Survivor {
    /// The node's id.
    pub node_id: String,
    /// The replica's id.
    pub replica: u64,
    /// `voter` or `learner`.
    pub role: String,
    /// Its recovery epoch.
    pub line: u64,
    /// The Raft term of its newest entry.
    pub term: u64,
    /// The index of its newest entry.
    pub index: u64,
    /// The highest index that it knows to be committed.
    pub committed: u64,
    /// The time of its newest entry, in milliseconds since the Unix epoch.
    pub newest_ms: u64,
    /// The time since it was last part of a quorum. Null if it has not been since it started.
    pub alone_for_ms: Option<u64>,
    /// Why a recovery cannot start from it.
    pub stopped: Option<String>,
}

/// A member that did not answer or has no usable replica.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Missing {
    /// The node's id.
    pub node_id: String,
    /// The node's jurisdiction, as an ISO 3166-1 code.
    pub jurisdiction: String,
    /// `voter` or `learner`.
    pub role: String,
    /// Why its replica is unusable. Null if it did not answer.
    pub why: Option<String>,
}

/// What a recovery would lose at worst.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Loss {
    /// The number of entries that are known to exist and that the first survivor lacks. There may be more.
    pub entries_known: u64,
    /// Writes acknowledged within this time before now may be lost. If null, any write after `newest_ms` may be.
    pub window_ms: Option<u64>,
    /// The time of the newest surviving entry, in milliseconds since the Unix epoch.
    pub newest_ms: u64,
}

/// Retained state of an earlier recovery epoch.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Kept {
    /// The id of the node that holds it.
    pub node_id: String,
    /// The recovery epoch.
    pub line: u64,
    /// The index of its newest entry.
    pub index: u64,
    /// The time of its newest entry, in milliseconds since the Unix epoch.
    pub newest_ms: u64,
    /// The cell id under which its export snapshots and components are read.
    pub cell: String,
}

/// The result of a recovery.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Recovered {
    /// The new recovery epoch.
    pub line: u64,
}

impl Survey {
    #[doc(hidden)]
    pub fn of(found: Findings, app: String) -> Self {
        let role = |votes: bool| if votes { "voter" } else { "learner" }.to_owned();
        let majority = found.has_majority();
        let survivors = found.held.into_iter().map(|(node, held)| Survivor {
            node_id: node.to_string(),
            replica: held.base.replica.0,
            role: role(held.votes),
            line: held.line,
            term: held.base.term,
            index: held.base.index,
            committed: held.committed,
            newest_ms: held.stamp.0,
            alone_for_ms: held.alone_ms,
            stopped: held.stopped,
        });
        let missing = found.missing.into_iter().map(|missing| Missing {
            node_id: missing.node.to_string(),
            jurisdiction: missing.law.to_string(),
            role: role(missing.votes),
            why: missing.empty,
        });
        let kept = found.kept.into_iter().map(|(node, kept)| Kept {
            node_id: node.to_string(),
            line: kept.line,
            index: kept.index,
            newest_ms: kept.time.0,
            cell: kept.cell.to_string(),
        });
        let loss = found.loss;
        Self {
            mesh: found.mesh.to_string(),
            cell: found.cell.to_string(),
            app,
            line: found.line,
            voters: found.voters.0,
            voters_there: found.voters.1,
            majority,
            survivors: survivors.collect(),
            missing: missing.collect(),
            cut_off: found.cut_off.iter().map(ToString::to_string).collect(),
            loss: Loss { entries_known: loss.entries, window_ms: loss.window_ms, newest_ms: loss.newest.0 },
            operators: found.recoverers.operators.iter().map(ToString::to_string).collect(),
            threshold: found.recoverers.threshold,
            kept: kept.collect(),
            at_ms: found.at.0,
        }
    }
}

/// An assessment of quorum loss that includes the app's volumes or objects.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FullSurvey {
    #[serde(flatten)]
    pub survey: Survey,
    /// In the order of `survivors`.
    #[serde(default)]
    pub copies: Vec<DataCopy>,
    /// The volumes' recovery epoch, if they have no quorum. They then need a recovery even if the cell has one.
    #[serde(default)]
    pub lost_volume_epoch: Option<u64>,
}
