//! Copies a tree between two stores over one stream.
//!
//! The puller requests the manifest and then one batch at a time. A request is the only credit: the puller reads the
//! reply straight into memory while the previous batch goes to disk, so a slow disk never leaves data in the
//! connection's flow-control window. After success both ends have read exactly the transfer's bytes, so a borrowed
//! stream can be used further. Either future can be dropped at any point; stored batches stay for the next attempt.

mod link;

use std::sync::Arc;
use std::{io, mem};

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::spawn_blocking;

pub use self::link::STALL_MAX;
use self::link::{Frame, Kind, Link};
use crate::batch::{self, BATCH_CHUNKS_MAX};
use crate::tree::take;
use crate::{Chunk, Error, Hash, Owner, Result, Store, TREE_BYTES_MAX, Tree};

const REQUEST_BYTES_MAX: usize = 8 + BATCH_CHUNKS_MAX * Chunk::ENCODED_BYTES;

/// How much of [`Tree::size_bytes`] the puller has, including what it had before. The two are equal once it commits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    pub done_bytes: u64,
    pub total_bytes: u64,
}

/// Sends the committed tree `root` to a peer that runs [`pull`]. The caller has authorised the peer to read it.
///
/// Success means that the peer reported the whole tree as durable. Its failure arrives as [`Error::Peer`].
pub async fn serve(
    store: &Store,
    root: Hash,
    mut stream: impl AsyncRead + AsyncWrite + Unpin + Send,
    progress: impl Fn(Progress),
) -> Result<()> {
    let mut link = Link::new(&mut stream);
    let result = answer(store, root, &mut link, progress).await;
    match &result {
        Ok(()) => link.acknowledge().await,
        Err(error) => link.fail(error).await,
    }
    result
}

/// Fetches what is missing of `root` from a peer that runs [`serve`], and commits it.
///
/// `size_bytes_max` limits [`Tree::size_bytes`]. This trusts the owner named in the manifest: if a tenant or a peer
/// chose the root, use [`pull_for`].
pub async fn pull(
    store: &Store,
    root: Hash,
    size_bytes_max: u64,
    mut stream: impl AsyncRead + AsyncWrite + Unpin + Send,
) -> Result<()> {
    Pull { store, owner: None, root, size_bytes_max, link: Link::new(&mut stream) }.run().await
}

/// Like [`pull`], but rejects a tree of another owner, which could probe that owner's chunks and use up their quota.
pub async fn pull_for(
    store: &Store,
    owner: Owner,
    root: Hash,
    size_bytes_max: u64,
    mut stream: impl AsyncRead + AsyncWrite + Unpin + Send,
) -> Result<()> {
    Pull { store, owner: Some(owner), root, size_bytes_max, link: Link::new(&mut stream) }.run().await
}

async fn answer(store: &Store, root: Hash, link: &mut Link<'_>, progress: impl Fn(Progress)) -> Result<()> {
    let mut request = Frame::default();
    let mut kind = link.receive(REQUEST_BYTES_MAX, &mut request).await?;
    let tree = link.wait(start(store, move |store| store.tree(root))).await?.ok_or(Error::UnknownTree(root))?;
    let total_bytes = tree.size_bytes();
    if kind == Kind::WantManifest {
        check_size(&tree, u64::from_le_bytes(take(&mut request.body())?))?;
        kind = link.exchange(Kind::Data, &tree.encode(), REQUEST_BYTES_MAX, &mut request).await?;
    }
    let (mut out, mut sent_bytes) = (Vec::new(), 0);
    while kind == Kind::WantChunks {
        let mut body = request.body();
        let missing_bytes = u64::from_le_bytes(take(&mut body)?);
        let chunks = Chunk::decode_list(body)?;
        sent_bytes += data_bytes(&chunks);
        if chunks.is_empty() || batch::prefix(&chunks).len() < chunks.len() || sent_bytes > total_bytes {
            return Err(Error::invalid("transfer", "a request is empty, or exceeds a batch or the tree's size"));
        }
        progress(Progress { done_bytes: total_bytes.saturating_sub(missing_bytes.max(1)), total_bytes });
        let tree = tree.clone();
        out = link.wait(start(store, move |store| read_batch(store, &tree, &chunks, out))).await?;
        kind = link.exchange(Kind::Data, &out, REQUEST_BYTES_MAX, &mut request).await?;
    }
    kind.require(Kind::Done)?;
    progress(Progress { done_bytes: total_bytes, total_bytes });
    Ok(())
}

fn read_batch(store: &Store, tree: &Tree, chunks: &[Chunk], mut out: Vec<u8>) -> Result<Vec<u8>> {
    batch::encode(chunks, &mut out, |chunk, out| {
        tree.check_member(chunk)?;
        store.append_chunk(tree, chunk, out)
    })?;
    Ok(out)
}

struct Pull<'a> {
    store: &'a Store,
    owner: Option<Owner>,
    root: Hash,
    size_bytes_max: u64,
    link: Link<'a>,
}

impl Pull<'_> {
    async fn run(mut self) -> Result<()> {
        let result = self.fetch().await;
        match &result {
            Ok(_) => self.link.conclude(Kind::Done, &[]).await,
            Err(error) => self.link.fail(error).await,
        }
        result.map(|_| ())
    }

    /// The returned `Arc` protects the tree from collection.
    async fn fetch(&mut self) -> Result<Arc<Tree>> {
        let (root, tree) = (self.root, self.manifest().await?);
        if self.owner.is_some_and(|owner| owner != tree.owner()) {
            return Err(Error::invalid("transfer", format!("tree {root} belongs to another tenant")));
        }
        check_size(&tree, self.size_bytes_max)?;
        let (tree, missing) = self.link.wait(start(self.store, move |store| store.register(tree))).await?;
        self.chunks(&missing).await?;
        self.link.wait(start(self.store, move |store| store.commit(root))).await?;
        Ok(tree)
    }

    async fn manifest(&mut self) -> Result<Arc<Tree>> {
        let root = self.root;
        if let Some(tree) = self.link.wait(start(self.store, move |store| store.manifest(root))).await? {
            return Ok(tree);
        }
        let limit = usize::try_from(self.size_bytes_max).unwrap_or(usize::MAX).min(TREE_BYTES_MAX);
        let (request, mut reply) = (self.size_bytes_max.to_le_bytes(), Frame::default());
        self.link.exchange(Kind::WantManifest, &request, limit, &mut reply).await?.require(Kind::Data)?;
        let decoding = start(self.store, move |_| {
            if blake3::hash(reply.body()) != root.0 {
                return Err(Error::invalid("transfer", format!("the manifest does not match root {root}")));
            }
            Tree::decode(reply.body()).map(Arc::new)
        });
        self.link.wait(decoding).await
    }

    /// Two buffers alternate between the stream and the disk.
    async fn chunks(&mut self, mut missing: &[Chunk]) -> Result<()> {
        let (root, mut missing_bytes) = (self.root, data_bytes(missing));
        let (mut reply, mut storing) = (Frame::default(), None);
        while !missing.is_empty() {
            let wanted = batch::prefix(missing);
            let mut request = missing_bytes.to_le_bytes().to_vec();
            for chunk in wanted {
                request.extend_from_slice(&chunk.encode());
            }
            let received = self.link.exchange(Kind::WantChunks, &request, batch::size_bytes(wanted), &mut reply).await;
            // Also after a failure, so that the next attempt does not fetch the previous batch again.
            let spare = match storing.take() {
                Some(storing) => self.link.wait(storing).await,
                None => Ok(Frame::default()),
            };
            received?.require(Kind::Data)?;
            let full = mem::replace(&mut reply, spare?);
            storing = Some(start(self.store, move |store| store.put_batch(root, full.body()).map(|()| full)));
            missing_bytes -= data_bytes(wanted);
            missing = &missing[wanted.len()..];
        }
        if let Some(storing) = storing {
            self.link.wait(storing).await?;
        }
        Ok(())
    }
}

/// Starts blocking work at once. It runs to its end even if the future is dropped.
fn start<T, F>(store: &Store, work: F) -> impl Future<Output = Result<T>> + use<T, F>
where
    T: Send + 'static,
    F: FnOnce(&Store) -> Result<T> + Send + 'static,
{
    let store = store.clone();
    let task = spawn_blocking(move || work(&store));
    async { task.await.map_err(|cause| Error::Interrupted(io::Error::other(cause)))? }
}

fn check_size(tree: &Tree, size_bytes_max: u64) -> Result<()> {
    let size_bytes = tree.size_bytes();
    if size_bytes > size_bytes_max { Err(Error::TooLarge { size_bytes, size_bytes_max }) } else { Ok(()) }
}

fn data_bytes(chunks: &[Chunk]) -> u64 {
    chunks.iter().map(|chunk| u64::from(chunk.size)).sum()
}
