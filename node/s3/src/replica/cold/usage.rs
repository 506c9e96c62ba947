//! The cold part of a pass: which coded chunks are in use, which copies may go, and which segments are released.

use std::{collections::BTreeMap, sync::Arc};

use bocage_blob::Collection;
use bocage_task::lock;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::catalog::Catalog;
use crate::{
    Replica, Result, error,
    model::{self, Content, Extent},
    planted::Bug,
    replica::REPAIR,
    shards::{CODED_BYTES_MAX, Id, Layout, SLOTS},
};

/// A smaller chunk keeps its three copies, because a read would cost four requests and the saving would be small.
const CODED_BYTES_MIN: u32 = if cfg!(test) { 200 } else { 16 << 10 };
/// Cold chunks that one pass lists for sealing. The next pass finds the rest.
const CANDIDATES_MAX: usize = 65_536;
/// A segment of which less is in use is released, and the rest of it is sealed again.
const USED_PERCENT_MIN: u64 = 80;
/// Chunks that one replica decodes at once when it releases a segment.
const THAWS_MAX: usize = 8;

pub(in crate::replica) struct Marks {
    catalog: Arc<Catalog>,
    /// By position in the catalog.
    used: Vec<bool>,
    /// Objects from before this time are cold. `None` if this replica seals nothing.
    cold_before_ms: Option<u64>,
    /// The chunks that are being visited belong to a cold object.
    is_cold: bool,
    candidates: Vec<Extent>,
}

/// The chunks that one segment is needed for.
#[derive(Default)]
struct Use {
    indices: Vec<u16>,
    kib: u64,
}

impl Marks {
    pub(in crate::replica) fn new(replica: &Replica) -> Self {
        let (catalog, layout) = (replica.cold.catalog(), replica.cell.layout().filter(|it| it.leads));
        let age_ms = layout.and_then(|it| u64::try_from(it.cold_after?.as_millis()).ok());
        let cold_before_ms = age_ms.map(|age_ms| model::now_ms().saturating_sub(age_ms));
        Self { used: vec![false; catalog.positions()], catalog, cold_before_ms, is_cold: false, candidates: Vec::new() }
    }

    /// Says whose chunks come next. `None`: not those of a current object or version.
    pub(in crate::replica) fn enter(&mut self, content: Option<&Content>) {
        self.is_cold = content.zip(self.cold_before_ms).is_some_and(|(it, before_ms)| it.modified_ms <= before_ms);
    }

    /// Returns whether the chunk is coded, and so needs no copy here.
    pub(in crate::replica) fn mark(&mut self, chunk: &Extent) -> bool {
        let position = self.catalog.position(chunk).filter(|_| chunk.depth == 0);
        position.inspect(|position| self.used[*position] = true).is_some()
    }

    /// For the first visit of a chunk that is not coded.
    pub(in crate::replica) fn consider(&mut self, chunk: &Extent) {
        let fits = chunk.depth == 0 && (CODED_BYTES_MIN..=CODED_BYTES_MAX).contains(&chunk.chunk_bytes);
        if self.is_cold && fits && self.candidates.len() < CANDIDATES_MAX {
            self.candidates.push(Extent { size: chunk.chunk_bytes.into(), ..*chunk });
        }
    }

    /// Each chunk counts for its segments up to the first one that is whole.
    fn uses(&self, is_whole: impl Fn(&Id) -> bool) -> BTreeMap<Id, Use> {
        let mut uses: BTreeMap<_, _> = self.catalog.summaries().map(|it| (it.id, Use::default())).collect();
        for position in (0..self.used.len()).filter(|it| self.used[*it]) {
            for place in self.catalog.places(position) {
                let of_segment = uses.entry(place.segment.id).or_default();
                of_segment.indices.extend(u16::try_from(place.index));
                of_segment.kib += place.kib;
                if is_whole(&place.segment.id) {
                    break;
                }
            }
        }
        uses
    }
}

impl Replica {
    /// After a complete scan and before the sweep. A copy of a coded chunk survives the sweep unless its segment stays,
    /// and all six holders confirm their shards now. Returns whether every segment that should go was released.
    pub(in crate::replica) async fn settle_cold(&self, mut marks: Marks, collection: &Collection) -> Result<bool> {
        if !marks.candidates.is_empty() {
            self.check_shards();
        }
        *lock(&self.cold.candidates) = std::mem::take(&mut marks.candidates);
        if marks.catalog.positions() == 0 {
            return Ok(true);
        }
        let layout = self.cell.layout().ok_or_else(|| error::unavailable("The bucket's holders are not known yet."))?;
        let whole: std::collections::BTreeSet<_> = {
            let _turn = self.cold.turn.lock().await;
            self.check_holders(&layout).await;
            marks.catalog.summaries().map(|it| it.id).filter(|id| self.available(&layout, id) == SLOTS).collect()
        };
        let mut is_done = true;
        for (id, Use { indices, kib }) in marks.uses(|id| whole.contains(id)) {
            let is_sparse = marks.catalog.summary(&id).is_some_and(|it| kib * 100 < it.kib * USED_PERCENT_MIN);
            let goes = is_sparse || layout.cold_after.is_none() || self.is_endangered(&layout, &id);
            if !goes && whole.contains(&id) {
                continue;
            }
            let all: Vec<_> = self.manifest(id).await?.chunks().collect();
            let used: Vec<_> = indices.into_iter().map(|index| all[usize::from(index)]).collect();
            for chunk in &used {
                collection.keep(&chunk.chunk());
            }
            // A repair of this replica comes first, and an export may still read what the scan did not see.
            if self.health().doubts > 0 || Arc::strong_count(&self.exports) > 1 {
                is_done &= !goes;
            } else if goes && let Err(error) = self.release(&layout, id, used).await {
                tracing::info!(%error, "cannot copy a bucket's cold data back to this node");
                is_done = false;
            }
        }
        Ok(is_done)
    }

    /// Stores the chunks that are in use here, and then stops claiming the segment's shards.
    async fn release(&self, layout: &Layout, id: Id, mut used: Vec<Extent>) -> Result {
        let wanted: Vec<_> = used.iter().map(Extent::chunk).collect();
        let missing: std::collections::HashSet<_> =
            self.on_disk(move |it| it.missing(&wanted)).await?.into_iter().collect();
        used.retain(|it| missing.contains(&it.chunk()) && !Bug::HastyRelease.is_planted());
        let thaw = |chunk: Extent| async move {
            REPAIR.spend(chunk.size).await;
            self.put(self.load(chunk).await?).await
        };
        stream::iter(used).map(thaw).buffer_unordered(THAWS_MAX).try_collect::<()>().await?;
        let _turn = self.cold.turn.lock().await;
        if layout.cold_after.is_some() {
            lock(&self.cold.declined).insert(id);
        }
        self.cold.remove(id).await?;
        self.check_shards();
        // It counts the copies, and lists them for sealing.
        self.review_segments();
        Ok(())
    }
}
