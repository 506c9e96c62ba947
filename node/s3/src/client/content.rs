//! Streams content into chunks and back, with a few chunks in memory at a time.

use std::{collections::VecDeque, ops::Range};

use bytes::Bytes;
use futures::{
    StreamExt as _, TryFutureExt as _, TryStreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use tokio_util::task::AbortOnDropHandle;

use super::Client;
use crate::{
    Call, Data, Reply, Result,
    checksum::{Algorithm, Hasher},
    cipher::{Coding, OVERHEAD_BYTES},
    error::{self, ensure},
    model::{self, Content, Extent, Part},
    wire,
};

/// One PUT, part or copy, as in S3.
pub(crate) const OBJECT_BYTES_MAX: u64 = 5 << 30;
const CHUNK_BYTES: usize = 1 << 20;
/// Chunks in flight for one request.
const WINDOW: usize = 2;

impl Client {
    /// Returns once all of it is durable on a quorum.
    pub(crate) async fn write(
        &self,
        mut body: BoxStream<'_, Result<Bytes>>,
        algorithm: Option<Algorithm>,
    ) -> Result<Content> {
        let (mut hasher, mut rest, mut size) = (Hasher::new(algorithm), Bytes::new(), 0);
        let (mut storing, mut extents) = (VecDeque::<BoxFuture<_>>::new(), Vec::new());
        let mut sealed_hasher = matches!(self.coding, Coding::Customer(..)).then(|| Hasher::new(None));
        let overhead = if matches!(self.coding, Coding::Opaque) { OVERHEAD_BYTES } else { 0 };
        let last = loop {
            let data = fill(&mut body, &mut rest, CHUNK_BYTES + overhead).await?;
            let Some(length) = data.len().checked_sub(overhead).filter(|length| *length > 0) else { break None };
            size += length as u64;
            ensure!(
                size <= OBJECT_BYTES_MAX,
                EntityTooLarge,
                "One request stores at most 5 GiB. Use a multipart upload."
            );
            hasher.update(&data);
            let chunk = self.coding.seal(data)?;
            if let Some(hasher) = &mut sealed_hasher {
                hasher.update(&chunk);
            }
            let stored = self.clone().store(chunk).map_ok(move |extent| Extent { size: length as u64, ..extent });
            if length < CHUNK_BYTES {
                break Some(stored.await?);
            }
            if storing.len() == WINDOW
                && let Some(oldest) = storing.pop_front()
            {
                extents.push(oldest.await?);
            }
            storing.push_back(spawn(stored));
        };
        extents.extend(futures::future::try_join_all(storing).await?.into_iter().chain(last));
        let extent = if extents.len() > 1 {
            Extent { size, depth: 1, ..self.clone().store(wire::encode(&extents)).await? }
        } else {
            extents.pop().unwrap_or_default()
        };
        let mut content = Content { extent, modified_ms: model::now_ms(), ..hasher.finish() };
        content.plain_md5 = sealed_hasher.map(|it| std::mem::replace(&mut content.md5, it.finish().md5));
        Ok(content)
    }

    pub(crate) async fn join(&self, parts: &[Part]) -> Result<Extent> {
        let size = parts.iter().map(|it| it.size).fold(0, u64::saturating_add);
        Ok(Extent { size, depth: 2, ..self.clone().store(wire::encode(&parts)).await? })
    }

    /// Protects all of the extent from garbage collection while this session lasts.
    pub(crate) async fn pin(&self, extent: Extent) -> Result {
        self.call(Call::Pin { session: self.session.id, extent }).await.map(drop)
    }

    /// Content that was not uploaded in parts has one.
    pub(crate) async fn parts(&self, content: &Content) -> Result<Vec<Part>> {
        if content.multipart.is_none() {
            return Ok(vec![content.extent.part(content.checksum.clone().map(|it| it.value))]);
        }
        let mut parts = content.extent.parts(&self.load(content.extent).await?)?;
        for (number, part) in (1..).zip(&mut parts) {
            part.checksum = part.checksum.take().and_then(|it| self.coding.mask_value(it, content.md5, number));
        }
        Ok(parts)
    }

    async fn children(&self, extent: Extent) -> Result<Vec<Extent>> {
        extent.children(&self.load(extent).await?)
    }

    /// Loads the first chunk at once, so that most failures precede the response's head.
    pub(crate) async fn read(&self, extent: Extent, range: Range<u64>) -> Result<BoxStream<'static, Result<Bytes>>> {
        if range.is_empty() {
            return Ok(stream::empty().boxed());
        }
        if extent.depth == 0 {
            return Ok(stream::iter([Ok(self.clone().slice(extent, range).await?)]).boxed());
        }
        self.pin(extent).await?;
        let loads = stream::try_unfold((self.clone(), vec![(extent, range)]), |(client, mut pending)| async move {
            let next = client.next_chunk(&mut pending).await?;
            Ok(next.map(|(extent, range)| (spawn(client.clone().slice(extent, range)), (client, pending))))
        });
        let mut chunks = loads.try_buffered(WINDOW).boxed();
        Ok(stream::iter(chunks.try_next().await?.map(Ok)).chain(chunks).boxed())
    }

    /// Walks the tree depth first. `pending` is a stack of extents and the wanted range of each.
    async fn next_chunk(&self, pending: &mut Vec<(Extent, Range<u64>)>) -> Result<Option<(Extent, Range<u64>)>> {
        while let Some((list, range)) = pending.pop_if(|(extent, _)| extent.depth > 0) {
            let mut start = list.size;
            for child in self.children(list).await?.into_iter().rev() {
                start -= child.size;
                let wanted = range.start.saturating_sub(start)..range.end.saturating_sub(start).min(child.size);
                pending.extend((!wanted.is_empty()).then_some((child, wanted)));
            }
        }
        Ok(pending.pop())
    }

    async fn slice(self, extent: Extent, range: Range<u64>) -> Result<Bytes> {
        let data = self.coding.open(self.load(extent).await?)?;
        ensure!(data.len() as u64 == extent.size, InternalError, "A chunk does not have the size of its content.");
        let [start, end] = [range.start, range.end].map(|offset| usize::try_from(offset).unwrap_or(usize::MAX));
        data.get(start..end).map(|part| data.slice_ref(part)).ok_or_else(error::unexpected)
    }

    async fn store(self, data: Bytes) -> Result<Extent> {
        let reply = self.call(Call::Store { session: self.session.id, data: Data(data) }).await?;
        if let Reply::Stored(extent) = reply { Ok(extent) } else { Err(error::unexpected()) }
    }

    async fn load(&self, extent: Extent) -> Result<Bytes> {
        let reply = self.call(Call::Load { session: self.session.id, extent }).await?;
        if let Reply::Data(data) = reply { Ok(data.0) } else { Err(error::unexpected()) }
    }
}

/// The size of the chunks of one encrypted PUT or part.
pub(crate) const fn sealed_size(size: u64) -> u64 {
    size.saturating_add(size.div_ceil(CHUNK_BYTES as u64) * OVERHEAD_BYTES as u64)
}

/// Runs a transfer by itself, so that it does not time out while the client is slow.
fn spawn<T: Send + 'static>(work: impl Future<Output = Result<T>> + Send + 'static) -> BoxFuture<'static, Result<T>> {
    let task = AbortOnDropHandle::new(tokio::spawn(work));
    Box::pin(async { task.await.map_err(error::unavailable)? })
}

/// The next chunk, which is short only at the end of the body.
async fn fill(body: &mut BoxStream<'_, Result<Bytes>>, rest: &mut Bytes, size: usize) -> Result<Bytes> {
    let mut chunk = Vec::new();
    loop {
        if chunk.is_empty() && rest.len() >= size {
            return Ok(rest.split_to(size));
        }
        let piece = rest.split_to(rest.len().min(size - chunk.len()));
        chunk.reserve_exact((chunk.len() + piece.len()).next_power_of_two().min(size) - chunk.len());
        chunk.extend_from_slice(&piece);
        if chunk.len() < size
            && let Some(more) = body.try_next().await?
        {
            *rest = more;
        } else {
            return Ok(chunk.into());
        }
    }
}
