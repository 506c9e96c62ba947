//! Cold chunks as encrypted 4+2 shards: the format, the messages and the holder's side. See `docs/design/shards.md`.
//!
//! The replicas' side is in `replica::cold`.

mod code;
mod segment;
mod store;

use std::{collections::BTreeMap, time::Duration};

use minicbor::{Decode, Encode, bytes::ByteArray};

pub use self::store::{Review, ShardStore};
pub(crate) use self::{
    code::{Coder, piece_bytes},
    segment::{Builder, CODED_BYTES_MAX, ENTRIES_MAX, Segment},
};
use crate::{Data, Node};

/// Shards of a segment, and the slots of their holders.
pub const SLOTS: usize = 6;
/// Any so many shards give back the data. The first ones are the ciphertext itself.
pub(crate) const NEEDED: usize = 4;

/// The hash of a shard, or of a segment's manifest.
pub type Id = ByteArray<32>;

/// What the cell has decided about a bucket's shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Layout {
    /// The age from which an object is coded. `None`: all coded data returns to the replicas.
    pub cold_after: Option<Duration>,
    /// Each slot's holder, and then its successor. All are empty while the bucket has no holders.
    pub slots: [Vec<Node>; SLOTS],
    /// This replica seals new segments, and is the first to repair.
    pub leads: bool,
    /// The time that the cell gets to replace a faulty holder, before replicas do without.
    pub patience: Duration,
}

/// Between a bucket's nodes and its holders. A reply with a value has it encoded in [`crate::Reply::Data`].
#[derive(Clone, Debug, Encode, Decode)]
#[non_exhaustive]
pub enum ShardMessage {
    /// To a holder, like the next three. It continues the sender's one upload, or begins it at offset 0.
    #[n(0)]
    Append {
        #[n(0)]
        offset: u64,
        #[n(1)]
        data: Data,
    },
    /// Stores the upload durably, if it has this hash.
    #[n(1)]
    Finish(#[n(0)] Id),
    #[n(2)]
    Read {
        #[n(0)]
        shard: Id,
        #[n(1)]
        offset: u64,
        #[n(2)]
        bytes: u32,
    },
    /// Asks which of these shards are missing, and protects the others from a review that is under way.
    #[n(3)]
    Confirm(#[n(0)] Vec<Id>),
    /// To a replica, like the rest. Asks for its segments and for the pieces that it doubts.
    #[n(4)]
    Segments,
    #[n(5)]
    Manifest(#[n(0)] Id),
    /// Something has changed among the segments or holders.
    #[n(6)]
    Changed,
}

/// A holder's answer to [`ShardMessage::Confirm`].
#[derive(Default, Encode, Decode)]
pub(crate) struct Confirmed {
    /// Places in the list.
    #[n(0)]
    pub(crate) missing: Vec<u32>,
    #[n(1)]
    pub(crate) is_leaving: bool,
    #[n(2)]
    pub(crate) is_full: bool,
}

/// A replica's last check of the holders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardHealth {
    /// The size of one slot's shards.
    pub slot_bytes: u64,
    /// The fewest shards that are available of any segment. `None` without segments.
    pub fewest: Option<u8>,
    pub holders: BTreeMap<Node, HolderState>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HolderState {
    Complete,
    /// It lacks shards that this replica has never seen it have.
    Filling,
    Leaving,
    Full,
    Unreachable,
    Missing,
    Altered,
}

impl Layout {
    pub(crate) fn holders(&self) -> impl Iterator<Item = (usize, Node)> {
        self.slots.iter().enumerate().flat_map(|(slot, nodes)| nodes.iter().map(move |node| (slot, *node)))
    }
}

impl ShardMessage {
    #[must_use]
    pub const fn is_for_holder(&self) -> bool {
        matches!(self, Self::Append { .. } | Self::Finish(_) | Self::Read { .. } | Self::Confirm(_))
    }
}

fn file_name(id: &Id) -> String {
    data_encoding::HEXLOWER.encode(&id[..])
}

/// The path of a shard or manifest.
pub(crate) fn path_of(dir: &std::path::Path, id: &Id) -> std::path::PathBuf {
    dir.join(file_name(id))
}

pub(crate) fn id_of(file: &std::fs::DirEntry) -> Option<Id> {
    let bytes = data_encoding::HEXLOWER.decode(file.file_name().as_encoded_bytes()).ok()?;
    <[u8; 32]>::try_from(bytes).ok().map(Id::from)
}
