//! Places and ranges in a volume group's history. Times are milliseconds since the Unix epoch, and ranges include both
//! ends.

use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// Ends a replay. Without it, a replay that is cut between two streams would look whole.
pub const REPLAY_END: &[u8] = b"BOCVEND\n";

/// One state of a group's listed volumes. It means the same on every replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, Encode, Decode)]
#[non_exhaustive]
pub struct Position {
    /// A restore, a recovery, another set of volumes and a clock that is set back each start a new chain.
    #[n(0)]
    pub chain: u64,
    /// The changes since the chain began.
    #[n(1)]
    pub count: u64,
}

/// What a stream covers. In a base, `from` and `to` are equal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
#[non_exhaustive]
pub struct Span {
    #[n(0)]
    pub from: Position,
    #[n(1)]
    pub to: Position,
    /// When the volumes reached `from`.
    #[n(2)]
    pub from_ms: u64,
    /// The volumes were still at `to` at this time.
    #[n(3)]
    pub until_ms: u64,
}

impl Span {
    /// Whether the stream takes a reader at `position` to a later one.
    #[must_use]
    pub fn continues(&self, position: Position) -> bool {
        self.from.chain == position.chain && (self.from.count..self.to.count).contains(&position.count)
    }
}

/// A crash-consistent copy of all volumes of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// Counts from 1 in each group.
    pub id: u64,
    /// Seconds since the Unix epoch.
    pub time: u64,
    /// A daily snapshot, or the safety snapshot of a restore or import.
    pub automatic: bool,
    /// Before deduplication.
    pub bytes: u64,
}
