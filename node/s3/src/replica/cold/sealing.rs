//! Makes shards and sends them to their holders: all six of a new segment, or those that are missing of an old one.

use bocage_task::{blocking, lock};
use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt as _, TryStreamExt as _, future::join_all, stream};

use crate::{
    Data, Node, Replica, Result, error,
    model::Extent,
    replica::REPAIR,
    shards::{Builder, ENTRIES_MAX, Id, Layout, Segment, ShardMessage},
};

/// Less cold data waits for more, unless it is in as many chunks as a segment can have.
const SEGMENT_BYTES_MIN: u64 = if cfg!(test) { 1 } else { 64 << 20 };
/// The cold chunks in one segment.
const SEGMENT_BYTES_MAX: u64 = if cfg!(test) { 200 << 10 } else { 256 << 20 };
/// An upload is sent on once it has gathered this much, which keeps a request below 1 MiB.
const APPEND_BYTES: usize = 700 << 10;
/// Chunks that are read ahead.
const READS_MAX: usize = 4;

pub(super) struct Upload {
    slot: usize,
    node: Node,
    offset: u64,
    unsent: BytesMut,
    /// A failed upload is left out from then on, so that it does not hold up the others.
    result: Result,
}

impl Upload {
    fn new((slot, node): (usize, Node)) -> Self {
        Self { slot, node, offset: 0, unsent: BytesMut::new(), result: Ok(()) }
    }
}

impl Replica {
    /// Seals one segment. Returns false if there is nothing to seal.
    pub(super) async fn seal(&self, layout: &Layout) -> Result<bool> {
        let catalog = self.cold.catalog();
        let may_seal = layout.leads && layout.cold_after.is_some() && layout.slots.iter().all(|it| it.len() == 1);
        if !may_seal || catalog.room() == 0 {
            return Ok(false);
        }
        let Some(chunks) = self.next_chunks(|chunk| catalog.position(chunk).is_none()).await? else { return Ok(false) };
        let sequence = catalog.summaries().map(|it| it.sequence).max().unwrap_or(0).saturating_add(1);
        let mut uploads: Vec<_> = layout.holders().map(Upload::new).collect();
        // A chunk that was collected since the pass is left out.
        let read =
            |chunk| async move { self.get_stored(chunk).await.map(|data| data.map(|data| (chunk, data))).transpose() };
        let contents = stream::iter(chunks).map(read).buffered(READS_MAX).filter_map(std::future::ready);
        let segment = self.code(Builder::new(sequence), contents, &mut uploads).await?;
        if segment.chunks().len() == 0 {
            return Ok(false);
        }
        lock(&self.cold.unlisted).push(segment.shards);
        self.finish(&segment, &mut uploads).await;
        let stored = match uploads.into_iter().try_for_each(|it| it.result) {
            Ok(()) => self.cold.add(vec![(segment.encode().0, segment)]).await,
            failed => failed,
        };
        lock(&self.cold.unlisted).clear();
        self.review_segments();
        stored.map(|()| true)
    }

    /// The candidates for one segment. They stay in the list until they are coded or gone.
    async fn next_chunks(&self, is_uncoded: impl Fn(&Extent) -> bool) -> Result<Option<Vec<Extent>>> {
        let mut candidates = std::mem::take(&mut *lock(&self.cold.candidates));
        candidates.retain(is_uncoded);
        let wanted: Vec<_> = candidates.iter().take(ENTRIES_MAX).map(Extent::chunk).collect();
        let gone: std::collections::HashSet<_> =
            self.on_disk(move |it| it.missing(&wanted)).await?.into_iter().collect();
        candidates.retain(|it| !gone.contains(&it.chunk()));
        let mut bytes = 0;
        let fits = |it: &&Extent| {
            let has_room = bytes < SEGMENT_BYTES_MAX;
            bytes += it.size;
            has_room
        };
        let chunks: Vec<_> = candidates.iter().take(ENTRIES_MAX).take_while(fits).copied().collect();
        let mut newer = lock(&self.cold.candidates);
        if newer.is_empty() {
            *newer = candidates;
        }
        Ok((bytes >= SEGMENT_BYTES_MIN || chunks.len() == ENTRIES_MAX).then_some(chunks))
    }

    /// Sends the missing shards of the segment that has the fewest. Returns false if none is due.
    pub(super) async fn repair_shards(&self, layout: &Layout) -> Result<bool> {
        let catalog = self.cold.catalog();
        let due = catalog.summaries().map(|it| (it.id, self.targets(layout, &it.id))).filter(|(_, to)| !to.is_empty());
        let mut due: Vec<_> = due.map(|(id, targets)| (self.available(layout, &id), id, targets)).collect();
        due.sort_unstable();
        // A segment that cannot be read any more must not keep the others from being repaired.
        let mut result = Ok(false);
        for (_, id, targets) in due {
            let mut uploads: Vec<_> = targets.into_iter().map(Upload::new).collect();
            let segment = self.manifest(id).await?;
            match self.rebuild(&segment, &mut uploads).await {
                Ok(_) => self.finish(&segment, &mut uploads).await,
                Err(error) if uploads.iter().any(|it| it.result.is_ok()) => {
                    result = Err(error);
                    continue;
                }
                Err(error) => return Err(error),
            }
            return uploads.into_iter().map(|it| it.result).reduce(Result::or).unwrap_or(Ok(())).map(|()| true);
        }
        result
    }

    /// In each slot, the newest holder if it lacks the segment's shard and is due for it.
    fn targets(&self, layout: &Layout, segment: &Id) -> Vec<(usize, Node)> {
        let holders = lock(&self.cold.holders);
        let newest = layout.slots.iter().enumerate().filter_map(|(slot, nodes)| Some((slot, *nodes.last()?)));
        let is_due = |node: &Node| holders.get(node).is_some_and(|it| !it.has(segment) && it.is_due_for_repair(layout));
        newest.filter(|(_, node)| is_due(node)).collect()
    }

    /// Codes the segment's chunks again, from wherever they can be read.
    pub(super) async fn rebuild(&self, segment: &Segment, uploads: &mut [Upload]) -> Result<Segment> {
        let read = |chunk| async move { self.load(chunk).await.map(|data| (chunk, data)) };
        let contents = stream::iter(segment.chunks().collect::<Vec<_>>()).map(read).buffered(READS_MAX);
        self.code(segment.rebuilder(), contents, uploads).await
    }

    async fn code(
        &self,
        builder: Builder,
        contents: impl Stream<Item = Result<(Extent, Bytes)>>,
        uploads: &mut [Upload],
    ) -> Result<Segment> {
        let (mut contents, mut builder) = (Box::pin(contents), Box::new(builder));
        while let Some((chunk, data)) = contents.try_next().await? {
            REPAIR.spend(chunk.size).await;
            let pieces;
            (pieces, builder) = blocking(move || (builder.add(chunk, &data), builder)).await;
            for upload in &mut *uploads {
                upload.unsent.extend_from_slice(&pieces[upload.slot]);
            }
            if uploads.iter().any(|it| it.unsent.len() >= APPEND_BYTES) {
                self.append(uploads).await?;
            }
        }
        self.append(uploads).await?;
        Ok(builder.finish())
    }

    /// Fails once all uploads have.
    async fn append(&self, uploads: &mut [Upload]) -> Result {
        let sends = uploads.iter_mut().map(|upload| async move {
            let (offset, data) = (upload.offset, upload.unsent.split().freeze());
            upload.offset += data.len() as u64;
            if upload.result.is_ok() && !data.is_empty() {
                let append = ShardMessage::Append { offset, data: Data(data) };
                upload.result = self.cell.send_about_shards(upload.node, append).await.map(drop);
            }
        });
        join_all(sends.collect::<Vec<_>>()).await;
        let results = uploads.iter().map(|it| it.result.as_ref().copied().map_err(error::copy));
        results.reduce(Result::or).unwrap_or(Ok(()))
    }

    async fn finish(&self, segment: &Segment, uploads: &mut [Upload]) {
        let sends = uploads.iter_mut().filter(|it| it.result.is_ok()).map(|upload| async move {
            let finish = ShardMessage::Finish(segment.shards[upload.slot]);
            upload.result = self.cell.send_about_shards(upload.node, finish).await.map(drop);
        });
        join_all(sends.collect::<Vec<_>>()).await;
    }
}
