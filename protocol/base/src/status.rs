//! The state of links, nodes, cells and disks, as events report it. The layer that owns each type re-exports it.
use minicbor::{Decode, Encode};

use crate::{id::NodeId, resources::Jurisdiction, time::Timestamp};

/// Where a node can be reached: a multiaddress in text, without the peer id. At most 256 bytes.
pub type Address = String;

/// What a link goes over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum Over {
    /// UDP, from node to node.
    #[n(0)]
    Quic,
    /// TCP, from node to node: what QUIC does not get through.
    #[n(1)]
    Tcp,
    /// This node carries it, and reads nothing of it.
    #[n(2)]
    Relay(#[n(0)] NodeId),
}

impl Over {
    /// Whether another node carries it.
    #[must_use]
    pub const fn is_relayed(self) -> bool {
        matches!(self, Self::Relay(_))
    }
}

/// What an observer sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum Liveness {
    /// It answers.
    #[n(0)]
    Alive,
    /// It does not answer its observers inside its own district.
    #[n(1)]
    Down,
    /// It does not answer from this jurisdiction; a cut looks the same.
    #[n(2)]
    UnreachableFrom(#[n(0)] Jurisdiction),
}

/// Which line of a cell. Of two the greater stands: one that is recovered twice has two successors of one number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Line {
    /// From 1 up: what entries and frames carry, and people say.
    pub number: u64,
    /// When the recovery was made with which it began. Two of one millisecond are told apart only by the replicas that hold them.
    pub recovered: Option<Timestamp>,
}

impl Line {
    /// The one that a cell is founded on.
    pub const FIRST: Self = Self { number: 1, recovered: None };
}

/// Why a disk could not do it. The node acknowledges nothing any more until it was restarted from what is on disk.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum DiskFault {
    /// No room: free some and restart.
    #[error("the disk is full")]
    #[n(0)]
    Full,
    /// A write or sync failed: whether it reached the disk is unknown.
    #[error("the disk failed: {0}")]
    #[n(1)]
    Failed(#[n(0)] String),
    /// What was read is not what was written.
    #[error("disk corruption: {0}")]
    #[n(2)]
    Corrupt(#[n(0)] String),
}
