//! What a bucket needs from its cell and from the transport.

use std::collections::BTreeMap;

use bocage_blob::{Chunk, Owner};
use bytes::Bytes;
use futures::future::BoxFuture;
use minicbor::{Decode, Encode};
use s3s::s3_error;

use crate::{
    Data, Message, Reply, Result, error,
    model::Extent,
    shards::{Layout, ShardMessage},
};

/// Rows in one read or write of a cell.
pub(crate) const ROWS_MAX: usize = 64;
/// Keys in one listing of a cell.
pub(crate) const LIST_KEYS_MAX: u32 = 1_000;
/// A page of a scan ends once its values exceed this.
pub(crate) const PAGE_BYTES_MAX: usize = 1 << 20;

pub type Node = [u8; 32];

/// A key of the index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Row {
    #[n(0)]
    pub table: String,
    #[n(1)]
    pub key: String,
}

#[derive(Clone, Debug)]
pub struct Value {
    pub bytes: Bytes,
    /// The log index of its last write.
    pub version: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// Nearest first.
    pub voters: Vec<Node>,
    pub learners: Vec<Node>,
}

/// Reads return their log index. They are at least as new as `seen`, and linearizable without it.
pub trait Cell: Send + Sync + 'static {
    /// Keys the chunks' hashes.
    fn id(&self) -> [u8; 32];

    fn get(&self, seen: Option<u64>, rows: Vec<Row>) -> BoxFuture<'_, Result<(u64, Vec<Option<Value>>)>>;

    /// In order, up to `limit` keys of `prefix.table` that start with `prefix.key`.
    fn list(
        &self,
        seen: Option<u64>,
        prefix: Row,
        after: Option<String>,
        limit: u32,
    ) -> BoxFuture<'_, Result<(u64, Vec<String>)>>;

    /// Sets or deletes the rows atomically if the first has the version `expected`, and then returns their new version.
    fn write(&self, expected: u64, rows: Vec<(Row, Option<Bytes>)>) -> BoxFuture<'_, Result<Option<u64>>>;

    /// Every row at one log index, from this node's own copy. Without it, replicas take no snapshots.
    fn capture(&self) -> BoxFuture<'_, Result<BTreeMap<Row, Bytes>>> {
        Box::pin(async { Err(s3_error!(NotImplemented, "This cell cannot capture its index.")) })
    }

    /// The newest format of the index that all voters accept.
    fn format(&self) -> u32 {
        1
    }

    fn members(&self) -> Members;

    /// This node, whose replica verifies what it reads, so that its chunks need no second hash.
    fn local(&self) -> Option<Node> {
        None
    }

    /// Every node that may write, by a linearizable read.
    fn gateways(&self) -> BoxFuture<'_, Result<Vec<Node>>>;

    /// Must end in bounded time. `to` may be this node.
    fn send(&self, to: Node, message: Message) -> BoxFuture<'_, Result<Reply>>;

    /// `None` while it is not known. Replicas then neither code nor release anything.
    fn layout(&self) -> Option<Layout> {
        None
    }

    /// Like [`Self::send`], to a holder or a replica.
    fn send_about_shards(&self, _to: Node, _message: ShardMessage) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async { Err(s3_error!(NotImplemented, "This cell has no shards.")) })
    }
}

impl dyn Cell {
    /// The nearest intact copy. `None`: a quorum answered, and no node that answered has one.
    pub(crate) async fn fetch(&self, extent: Extent) -> Result<Option<Bytes>> {
        let Members { voters, learners } = self.members();
        let (mut answers, mut shortage) = (0, None);
        for node in voters.iter().chain(&learners) {
            match self.send(*node, Message::Get(extent)).await {
                Ok(Reply::Data(Data(data)))
                    if self.local() == Some(*node) || Chunk::of(Owner(self.id()), &data) == extent.chunk() =>
                {
                    return Ok(Some(data));
                }
                Ok(_) => answers += usize::from(voters.contains(node)),
                Err(error) => shortage = shortage.or(Some(error).filter(error::is_too_few_shards)),
            }
        }
        if answers > voters.len() / 2 {
            return Ok(None);
        }
        Err(shortage.unwrap_or_else(|| error::unavailable("The bucket's nodes do not answer.")))
    }

    pub(crate) async fn load(&self, extent: Extent) -> Result<Bytes> {
        self.fetch(extent).await?.ok_or_else(error::no_copy)
    }
}
