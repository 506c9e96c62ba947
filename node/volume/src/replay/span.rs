//! What a replica can restore. Times are milliseconds since the Unix epoch, and ranges include both ends.
use serde::{Deserialize, Serialize};

pub use bocage_formats::history::{Position, Span};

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
