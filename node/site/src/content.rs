//! Response bodies. A chunk comes from the cache, else from the store, else from a repair.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bocage_blob::{Chunk, Store, Tree};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use http_body::Frame;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::Cache;

/// How long a request waits for a repair. The repair itself goes on.
const REPAIR_WAIT_MAX: Duration = Duration::from_secs(30);
/// After a failed repair, so that visitors cannot make the node flood its peers.
const REPAIR_PAUSE: Duration = Duration::from_secs(1);

pub type Body = UnsyncBoxBody<Bytes, BoxError>;
pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;
pub(crate) type Hook = Arc<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

#[derive(Clone)]
pub(crate) struct Content {
    store: Store,
    pub(crate) tree: Arc<Tree>,
    cache: Cache,
    pub(crate) hook: Option<Hook>,
    /// Locked during a repair. Holds the time when one last failed.
    repair: Arc<Mutex<Option<Instant>>>,
}

/// A section of a body.
pub(crate) enum Part {
    Text(String),
    File(Range<u64>),
}

impl Part {
    pub(crate) fn length(&self) -> u64 {
        match self {
            Self::Text(text) => text.len() as u64,
            Self::File(range) => range.end - range.start,
        }
    }
}

pub(crate) fn full(data: Bytes) -> Body {
    Full::new(data).map_err(|never| match never {}).boxed_unsync()
}

impl Content {
    pub(crate) fn new(store: Store, tree: Arc<Tree>, cache: Cache) -> Self {
        Self { store, tree, cache, hook: None, repair: Arc::default() }
    }

    pub(crate) async fn whole(&self, file: usize) -> Result<Body, BoxError> {
        let entry = &self.tree.files()[file];
        match &entry.chunks[..] {
            [] => Ok(Body::default()),
            [chunk] => self.chunk(*chunk).await.map(full),
            _ => self.stream(file, vec![Part::File(0..entry.size)]).await,
        }
    }

    /// Reads a chunk only when the connection asks for it, except the first: its failure can still set the status.
    pub(crate) async fn stream(&self, file: usize, parts: Vec<Part>) -> Result<Body, BoxError> {
        let content = self.clone();
        let mut rest = stream::iter(parts).flat_map(move |part| match part {
            Part::Text(text) => stream::iter([Ok(Bytes::from(text))]).boxed(),
            Part::File(range) => {
                stream::try_unfold(Cursor { content: content.clone(), file, chunk: 0, range }, Cursor::next).boxed()
            }
        });
        let first = rest.try_next().await?;
        Ok(StreamBody::new(stream::iter(first.map(Ok)).chain(rest).map_ok(Frame::data)).boxed_unsync())
    }

    async fn chunk(&self, chunk: Chunk) -> Result<Bytes, BoxError> {
        match self.cache.get(&chunk.hash) {
            Some(data) => Ok(data),
            None => self.load(chunk).await,
        }
    }

    /// Boxed, so that the future of a cache hit stays small.
    fn load(&self, chunk: Chunk) -> BoxFuture<'_, Result<Bytes, BoxError>> {
        Box::pin(async move {
            let result = self.read(chunk).await;
            match &self.hook {
                Some(hook) if is_damage(&result) => timeout(REPAIR_WAIT_MAX, self.repair(hook, chunk)).await?,
                _ => result,
            }
        })
    }

    async fn read(&self, chunk: Chunk) -> Result<Bytes, BoxError> {
        let permit = self.cache.read_permit().await;
        if let Some(data) = self.cache.get(&chunk.hash) {
            return Ok(data);
        }
        let Self { store, tree, cache, .. } = self.clone();
        let reading = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            store.chunk(&tree, &chunk).inspect(|data| cache.insert(chunk.hash, data.clone()))
        });
        Ok(reading.await??)
    }

    async fn repair(&self, hook: &Hook, chunk: Chunk) -> Result<Bytes, BoxError> {
        let mut failed = self.repair.clone().lock_owned().await;
        // Another request may have repaired the tree meanwhile.
        let result = self.read(chunk).await;
        if !is_damage(&result) || failed.is_some_and(|at| at.elapsed() < REPAIR_PAUSE) {
            return result;
        }
        let (content, refetch) = (self.clone(), hook());
        // A task of its own, so that a client that disconnects does not cancel it.
        let repairing = tokio::spawn(async move {
            refetch.await;
            let result = content.read(chunk).await;
            *failed = result.is_err().then(Instant::now);
            result
        });
        repairing.await?
    }
}

fn is_damage(result: &Result<Bytes, BoxError>) -> bool {
    result.as_ref().is_err_and(|error| error.downcast_ref().is_some_and(bocage_blob::Error::is_damage))
}

struct Cursor {
    content: Content,
    file: usize,
    chunk: usize,
    /// The bytes left to send, counted from the start of `chunk`. They lie within the file.
    range: Range<u64>,
}

impl Cursor {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, BoxError> {
        while !self.range.is_empty() {
            let chunk = self.content.tree.files()[self.file].chunks[self.chunk];
            let (Range { start, end }, size) = (self.range, u64::from(chunk.size));
            self.range = start.saturating_sub(size)..end.saturating_sub(size);
            self.chunk += 1;
            if start < size {
                let data = self.content.chunk(chunk).await?;
                return Ok(Some((data.slice(usize::try_from(start)?..usize::try_from(end.min(size))?), self)));
            }
        }
        Ok(None)
    }
}
