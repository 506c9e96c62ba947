//! One member's report on its copy.

use std::{collections::BTreeMap, time::Duration};

use bocage_base::time::Timestamp;
use minicbor::{Decode, Encode};

/// From this share of its size, a volume makes an event.
pub const FILLING_PERCENT: u8 = 80;
/// From this share, it counts as full.
pub const FULL_PERCENT: u8 = 99;

/// A committed report is as of its last significant change, so its position and sizes are approximate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct DataReport {
    #[n(0)]
    pub state: DataState,
    /// Why it is out of service, as a clause.
    #[n(1)]
    pub problem: Option<String>,
    /// The epoch, term and index of the last entry in the volumes' log. `None` without a whole copy, and for a bucket.
    #[n(2)]
    pub position: Option<(u64, u64, u64)>,
    /// It counts towards the data's quorum.
    #[n(3)]
    pub votes: bool,
    /// It is in contact with the volumes' leader.
    #[n(4)]
    pub has_leader: bool,
    /// That leader is the writer.
    #[n(5)]
    pub writer_leads: bool,
    /// It has every write that was acknowledged before this time.
    #[n(6)]
    pub current_at: Option<Timestamp>,
    /// The progress of a copy, from 0 to 1,000.
    #[n(7)]
    pub copied_permille: u32,
    #[n(8)]
    pub stored_bytes: u64,
    /// What a bucket's objects and snapshots take on its disk, by its own measurement. From rules 28 on.
    #[n(20)]
    pub object_bytes: Option<u64>,
    /// On its disk.
    #[n(9)]
    pub free_bytes: u64,
    /// How full each volume is. A committed report lists only those that are filling up.
    #[n(10)]
    pub used_percent: BTreeMap<String, u8>,
    #[n(11)]
    pub newest_snapshot: Option<Timestamp>,
    /// Why it cannot take or copy a snapshot, as a clause.
    #[n(12)]
    pub snapshot_problem: Option<String>,
    /// Chunks of a bucket of which it found no copy.
    #[n(13)]
    pub missing_chunks: u64,
    /// How long it is worth waiting for an unreachable voter, given the cost of a new copy.
    #[n(14)]
    pub repair_delay: Duration,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[non_exhaustive]
pub enum DataState {
    #[n(0)]
    Current,
    /// It has a whole copy, but lags or has no leader.
    #[n(1)]
    Behind,
    /// It is fetching a copy, or waiting for one.
    #[n(2)]
    #[default]
    Copying,
    /// Its disk fails.
    #[n(3)]
    Failed,
    /// Its disk has no room.
    #[n(4)]
    Full,
    /// The node's runner does not answer, so nothing is known about its copy.
    #[n(5)]
    Unavailable,
}

impl DataReport {
    /// Whether it is current and counts towards the quorum.
    #[must_use]
    pub fn is_in_service(&self) -> bool {
        self.state == DataState::Current && self.votes
    }
}

impl DataState {
    /// Whether it needs another disk.
    #[must_use]
    pub const fn is_broken(self) -> bool {
        matches!(self, Self::Failed | Self::Full)
    }

    /// As the control API and the CLI show it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Behind => "behind",
            Self::Copying => "copying",
            Self::Failed => "failed",
            Self::Full => "full",
            Self::Unavailable => "unavailable",
        }
    }
}
