//! Places and ranges in a group's history. Times are milliseconds since the Unix epoch, and ranges include both ends.
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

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

/// The times that one replica can restore. It has either both ends or neither.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct History {
    pub from_ms: Option<u64>,
    pub until_ms: Option<u64>,
    /// From log version 3 on, it changes only with the data or the chain.
    pub position: Position,
    /// What the history takes on this replica's disk.
    pub bytes: u64,
}

/// The state that a base holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Source {
    /// With every write that was acknowledged before the call. It needs a quorum.
    Now,
    /// From this replica's history.
    At(u64),
    /// This replica's own copy. It may be stale or hold uncommitted writes, so no change stream continues it.
    Local,
}
