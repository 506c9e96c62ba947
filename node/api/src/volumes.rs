//! An app's volumes, their replicas and their snapshots.

use bocage_formats::history;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::copies::DataCopy;

/// A response header: the exported copy has every write that was acknowledged before this time.
pub const COMPLETE_UNTIL: &str = "bocage-complete-until";

/// A response header: the number of the exported snapshot. An older node ignores the request for one.
pub const SNAPSHOT: &str = "bocage-snapshot";

/// An app's volumes, as one replica sees them.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Volumes {
    pub volumes: Vec<Volume>,
    pub replicas: Vec<VolumeReplica>,
    /// Oldest first. Each covers all volumes.
    pub snapshots: Vec<Snapshot>,
    /// The answering replica follows a leader and is up to date.
    pub current: bool,
}

/// The same with the state of each copy.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FullVolumes {
    #[serde(flatten)]
    pub seen: Volumes,
    /// The answering replica's own copy, as it is now.
    #[serde(default)]
    pub copy: Option<DataCopy>,
    /// What the reachable members last reported to the cell.
    #[serde(default)]
    pub copies: Vec<DataCopy>,
    #[serde(default)]
    pub history: Option<VolumeHistory>,
    /// Snapshots that the answering replica keeps, although the group no longer lists them.
    #[serde(default)]
    pub retained: Vec<Snapshot>,
    /// The replicas check each other, which they do once all of them are upgraded.
    #[serde(default)]
    pub guarded: bool,
}

/// The times to which the answering replica can restore.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct VolumeHistory {
    pub from_ms: u64,
    pub until_ms: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Volume {
    pub name: String,
    /// 0 once a release has removed it.
    pub size_bytes: u64,
    pub used_bytes: u64,
    /// The current release uses it.
    pub mounted: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct VolumeReplica {
    pub node_id: String,
    /// Absent for a node that is leaving the app.
    pub operator: Option<String>,
    /// `writer`, `voter` or `learner`.
    pub role: String,
    pub current: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Snapshot {
    pub id: u64,
    pub taken_ms: u64,
    pub automatic: bool,
    pub size_bytes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum VolumeAction {
    Snapshot,
    Restore {
        snapshot: u64,
        volume: Option<String>,
    },
    DeleteSnapshot {
        snapshot: u64,
    },
    /// Of a volume that a release has removed.
    Delete {
        volume: String,
    },
}

impl From<history::Snapshot> for Snapshot {
    fn from(it: history::Snapshot) -> Self {
        Self { id: it.id, taken_ms: it.time.saturating_mul(1_000), automatic: it.automatic, size_bytes: it.bytes }
    }
}
