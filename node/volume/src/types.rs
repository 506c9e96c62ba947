//! The values that cross the crate's boundary.
use std::{collections::BTreeMap, fmt, io};

use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

pub use bocage_formats::history::Snapshot;

/// Volumes in a group, listed or not.
pub const VOLUMES_MAX: usize = 256;
/// Bytes in a volume's name.
pub const NAME_BYTES_MAX: usize = 255;
/// Voters and learners of a group.
pub const MEMBERS_MAX: usize = 32;
/// Snapshots of each kind, manual and daily.
pub const SNAPSHOTS_MAX: usize = 400;

/// The Raft group that holds all volumes of one app.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Encode, Decode)]
#[cbor(transparent)]
pub struct GroupId(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 32]);

/// A node's identity, as the daemon authenticates it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Encode, Decode)]
#[cbor(transparent)]
pub struct Node(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 32]);

impl fmt::Debug for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&blake3::Hash::from(self.0).to_hex()[..12])
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&blake3::Hash::from(self.0).to_hex()[..12])
    }
}

/// A writer's fencing token. Each epoch belongs to one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Encode, Decode)]
pub struct Epoch {
    #[n(0)]
    pub recovery: u64,
    #[n(1)]
    pub lease: u64,
}

/// What the app's committed state asks of its group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Desired {
    pub me: Node,
    /// A configuration takes effect only if its `(recovery, revision)` is higher than the last one's.
    pub revision: u64,
    pub recovery: u64,
    /// The first voters. The same set on every node.
    pub founders: Vec<Node>,
    /// True only the first time that a founder configures the group.
    pub may_found: bool,
    pub voters: Vec<Node>,
    pub learners: Vec<Node>,
    /// Sizes in bytes. A volume that holds more keeps its data, but cannot grow.
    pub volumes: BTreeMap<String, u64>,
    /// Days to keep a daily snapshot. Lowering it affects only new ones. Zero takes no more, and deletes none.
    pub snapshots_kept: u32,
}

/// A group as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub group: GroupId,
    pub leader: Option<Node>,
    pub writer: Option<Node>,
    pub replicas: Vec<ReplicaStatus>,
    /// This node is a member, keeps up with a leader, and holds every snapshot.
    pub caught_up: bool,
    /// The nodes that this one needs links to.
    pub peers: Vec<Node>,
    pub volumes: Vec<VolumeStatus>,
    /// Oldest first.
    pub snapshots: Vec<Snapshot>,
    /// Why this replica is out of service, if it is.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaStatus {
    pub node: Node,
    pub voter: bool,
    pub caught_up: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeStatus {
    pub name: String,
    pub size: u64,
    pub used: u64,
    /// False once the app no longer names the volume. Its data stays until it is deleted.
    pub listed: bool,
}

/// A volume in the trash.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DeletedVolume {
    pub name: String,
    pub size: u64,
    pub used: u64,
    /// Milliseconds since the Unix epoch.
    pub deleted_ms: u64,
}

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize, Encode, Decode)]
pub enum Error {
    /// No such group, volume or snapshot. Nothing changed.
    #[error("{0}")]
    #[n(0)]
    NotFound(#[n(0)] String),
    /// The request or its archive is unacceptable. Nothing changed.
    #[error("{0}")]
    #[n(1)]
    Invalid(#[n(0)] String),
    /// The epoch is out of date, or the attachment has ended.
    #[error("this writer no longer holds the volumes")]
    #[n(2)]
    Fenced,
    /// The service or a quorum is unreachable. A change may or may not have been applied.
    #[error("{0}")]
    #[n(3)]
    Unavailable(#[n(0)] String),
    /// A disk, a mount or a stream failed.
    #[error("{0}")]
    #[n(4)]
    Io(#[n(0)] String),
}

impl Error {
    pub(crate) fn no_volume(name: &str) -> Self {
        Self::NotFound(format!("there is no volume named {name:?}"))
    }

    pub(crate) fn no_snapshot(id: u64) -> Self {
        Self::NotFound(format!("there is no snapshot {id}"))
    }

    pub(crate) fn no_quorum() -> Self {
        Self::Unavailable("a quorum of the volume's replicas did not answer in time".into())
    }

    pub(crate) fn stopped() -> Self {
        Self::Unavailable("this node's replica of the volumes has stopped".into())
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        error.downcast().unwrap_or_else(|error| Self::Io(error.to_string()))
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        Self::other(error)
    }
}
