//! The state of one replica, which the daemon reports to the app's cell.

use serde::{Deserialize, Serialize};

use crate::VolumeStatus;

/// What a replica knows about its own copy. It is available without a quorum, and while the disk fails or hangs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Condition {
    pub state: ReplicaState,
    /// Why it is `Failed` or `Full`. Tenants see this, so it names no path.
    pub problem: Option<String>,
    /// The recovery epoch, term and index of the last entry in its log. `None` without a whole copy.
    pub position: Option<(u64, u64, u64)>,
    /// It is a voter of the group, in the recovery epoch that it is configured for.
    pub votes: bool,
    /// It has heard from a leader in the last few seconds, or leads a quorum.
    pub has_leader: bool,
    /// That leader is the writer and holds its lease.
    pub writer_leads: bool,
    /// The copy has every write that was acknowledged before this time, in seconds since the Unix epoch.
    pub current_at: Option<u64>,
    /// How far a copy has come, from 0 to 1,000, over all its steps. A failed attempt does not raise it.
    pub copied_permille: u32,
    /// On the file system of the replica.
    pub free_bytes: u64,
    pub volumes: Vec<VolumeStatus>,
    /// When the newest snapshot that it holds was taken, in seconds since the Unix epoch.
    pub newest_snapshot: Option<u64>,
    /// Why it cannot take the daily snapshot or copy one. It names no path.
    pub snapshot_problem: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ReplicaState {
    /// Its log keeps up with a leader. It may still lack snapshots.
    Current,
    /// It has a whole copy, but lags or has no leader.
    Behind,
    /// It is fetching an image, or waiting for one.
    #[default]
    Copying,
    /// Its disk returns errors or hangs, or it cannot read its log. This lasts until a write has succeeded.
    Failed,
    /// Its disk has no room for the log, the store or the image that it needs.
    Full,
}
