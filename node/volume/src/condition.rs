//! The state of one replica, which the daemon reports to the app's cell.

use std::io;

use serde::{Deserialize, Serialize};

use crate::{VolumeStatus, replica::version};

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
    /// The version of the group's log. A runner that lacks this call cannot join a group above version 1.
    pub log_version: u64,
}

impl Condition {
    /// Whether the group's log needs orders and seals.
    #[must_use]
    pub const fn is_guarded(&self) -> bool {
        self.log_version >= version::FOURTH
    }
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

/// Why a replica is out of service, in words for a tenant.
#[derive(Clone)]
pub(crate) struct Fault {
    pub state: ReplicaState,
    problem: String,
}

impl Fault {
    pub(crate) fn of(error: &io::Error) -> Self {
        let problem = match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => return Self::full("its disk is full"),
            io::ErrorKind::InvalidData | io::ErrorKind::NotFound => "its files are damaged or missing".into(),
            io::ErrorKind::Unsupported => "its data needs a newer version of Bocage".into(),
            io::ErrorKind::TimedOut => "its disk does not answer".into(),
            _ => format!("its storage fails: {}", without_paths(&error.to_string())),
        };
        Self { state: ReplicaState::Failed, problem }
    }

    pub(crate) fn full(problem: &str) -> Self {
        Self { state: ReplicaState::Full, problem: problem.into() }
    }

    pub(crate) fn mark(self, condition: Condition) -> Condition {
        Condition { state: self.state, problem: Some(self.problem), ..condition }
    }
}

/// Reduces an I/O error's text to the operating system's reason.
pub(crate) fn without_paths(error: &str) -> String {
    match error.rsplit(": ").next().and_then(|cause| cause.split_once(" (os error")) {
        Some((cause, _)) => cause.to_lowercase(),
        None if error.contains('/') => "see the runner's log".into(),
        None => error.into(),
    }
}
