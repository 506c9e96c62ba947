//! Reads one stream, with prefetching and one request for each run of neighbouring chunks.
use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use tokio::io::{AsyncRead, ReadBuf};

use super::{Place, Reader};
use crate::{Entry, Error, Result, error::ALTERED, manifest::Contents, pack::Chunk, store::TRANSFERS, task::spawn};

/// Yields only authenticated bytes. After an error every read fails, so a partial stream never looks complete.
///
/// [`Error::find`] recovers the cause from the `io::Error`.
pub struct StreamReader {
    chunks: BoxStream<'static, Result<Bytes>>,
    current: Result<Bytes>,
}

impl StreamReader {
    pub(super) fn new(reader: Reader, entry: Entry, contents: Arc<Contents>, chunks: Vec<(u32, u32)>) -> Self {
        let runs = runs(contents.clone(), chunks, reader.archive.store.pack_bytes()).map(move |(pack, run)| {
            let (reader, place) = (reader.clone(), Place::of(&entry, &contents.packs[pack]));
            spawn(async move {
                let check = |plain: Option<Bytes>| plain.ok_or_else(|| Error::damaged(&place.object, ALTERED));
                match reader.fetch(&place, run, |_, plain| plain.map(Bytes::from)).await {
                    Ok(chunks) => chunks.into_iter().map(check).collect(),
                    Err(error) => vec![Err(error)],
                }
            })
        });
        let chunks = stream::iter(runs).buffered(TRANSFERS).flat_map(stream::iter).fuse().boxed();
        Self { chunks, current: Ok(Bytes::new()) }
    }
}

/// Groups a stream's chunks into runs that one request fetches, each with the index of its pack.
pub(super) fn runs(
    contents: Arc<Contents>,
    chunks: Vec<(u32, u32)>,
    run_bytes: usize,
) -> impl Iterator<Item = (usize, Vec<Chunk>)> {
    let mut chunks = chunks.into_iter().peekable();
    std::iter::from_fn(move || {
        let first = chunks.next()?;
        let mut last = contents.chunk(first);
        let (mut run, mut plain_bytes) = (vec![last], last.plain_bytes as usize);
        while plain_bytes < run_bytes
            && let Some(next) = chunks.next_if(|next| {
                let gap = contents.chunk(*next).range().start.abs_diff(last.range().end);
                next.0 == first.0 && gap <= run_bytes as u64 / 8
            })
        {
            last = contents.chunk(next);
            plain_bytes += last.plain_bytes as usize;
            run.push(last);
        }
        Some((first.0 as usize, run))
    })
}

impl AsyncRead for StreamReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.current.as_ref().is_ok_and(Bytes::is_empty)
            && let Some(next) = ready!(self.chunks.poll_next_unpin(context))
        {
            self.current = next;
        }
        let bytes = self.current.as_mut().map_err(|error| error.clone())?;
        buffer.put_slice(&bytes.split_to(bytes.len().min(buffer.remaining())));
        Poll::Ready(Ok(()))
    }
}
