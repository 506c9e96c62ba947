//! One pass over the index: fetches the chunks that are missing here, and deletes those that nothing needs.
//!
//! The order of the steps makes collection safe without a clock. `docs/design/buckets.md` has the argument.

use std::{collections::HashSet, sync::Arc};

use bocage_blob::{ChunkSet, Collection};
use bocage_task::lock;
use futures::{StreamExt as _, stream};

use super::{
    REPAIR, Replica,
    cold::Marks,
    duty::{Duty, Pressure},
};
use crate::{
    Error, Message, Reply, Result,
    error::{self, ensure},
    model::Extent,
};

/// Chunks that are looked up together.
const LOOKUP_CHUNKS: usize = 512;
/// Chunks that one replica fetches at once.
const FETCHES_MAX: usize = 16;
/// Packs that a sweep looks at together, unless it rewrites one.
const SWEPT_PACKS_MAX: usize = 32;

pub(super) struct Pass<'a> {
    pub(super) replica: &'a Replica,
    duty: &'a mut Duty,
    collection: Collection,
    pub(super) cold: Marks,
    unchecked: Vec<Extent>,
    /// The contents of recent rows, which the snapshots may repeat.
    pub(super) visited: HashSet<Extent>,
    marked_bytes: u64,
    pub(super) lost: u64,
    /// Why a chunk that exists elsewhere is still missing here.
    unrepaired: Option<Error>,
    /// Why some live chunks may be unmarked, which rules out a sweep.
    pub(super) unmarked: Option<Error>,
}

impl Replica {
    /// Succeeds if the copy is complete and its garbage was collected.
    pub async fn pass(&self) -> Result {
        self.paced_pass(&mut Duty::default()).await
    }

    /// As in a bucket with millions of objects.
    #[cfg(test)]
    pub(crate) async fn long_pass(&self) -> Result {
        let mut duty = Duty::default();
        duty.count(1 << 30);
        self.paced_pass(&mut duty).await
    }

    #[cfg(test)]
    pub(crate) async fn pass_has_leftovers(&self) -> bool {
        let mut duty = Duty::default();
        self.paced_pass(&mut duty).await.unwrap();
        duty.has_leftovers()
    }

    pub(super) async fn paced_pass(&self, duty: &mut Duty) -> Result {
        let _turn = self.passing.lock().await;
        let doubts = self.health().doubts;
        duty.begin(doubts > 0);
        duty.wait(Box::pin(self.adopt_segments())).await;
        let received = lock(&self.size).received;
        let collection = self.on_disk(ChunkSet::collect).await?;
        let mut pass = Pass {
            replica: self,
            duty,
            collection,
            cold: Marks::new(self),
            unchecked: Vec::new(),
            visited: HashSet::new(),
            marked_bytes: 0,
            lost: 0,
            unrepaired: None,
            unmarked: None,
        };
        let pins = self.pins().await;
        pass.visit_index().await?;
        pass.repair().await?;
        // A pinned chunk need not have reached any node yet, and its upload may be one that does not fit.
        let (lost, unrepaired, marked_bytes) = (pass.lost, pass.unrepaired.take(), pass.marked_bytes);
        pass.visit_pins(pins).await;
        pass.repair().await?;
        (pass.lost, pass.marked_bytes) = (lost, marked_bytes);
        pass.unrepaired = unrepaired.or(pass.unrepaired.filter(|error| !error::is_full(error)));
        pass.report(doubts);
        pass.visit_history().await?;
        self.count_referenced(pass.marked_bytes, received);
        // Downloads that began during the scan may be of objects that it no longer saw.
        pass.visit_pins(self.pins().await).await;
        let Pass { duty, collection, cold, lost, unrepaired, unmarked, .. } = pass;
        unmarked.map_or(Ok(()), Err)?;
        if !duty.wait(Box::pin(self.settle_cold(cold, &collection))).await? {
            duty.leave_over();
        }
        self.sweep(collection, duty).await?;
        unrepaired.or((lost > 0).then(|| error::unavailable("No copy of some chunks was found."))).map_or(Ok(()), Err)
    }

    async fn sweep(&self, mut collection: Collection, duty: &mut Duty) -> Result {
        duty.begin(self.health().doubts > 0);
        while Arc::strong_count(&self.exports) == 1 {
            let step = move |chunks: &ChunkSet| {
                let last = (0..SWEPT_PACKS_MAX).map(|_| collection.sweep()).find(|it| !matches!(it, Ok(Some(0))));
                Ok((last.unwrap_or(Ok(Some(0)))?, collection, chunks.free_bytes()))
            };
            let (Some(rewritten), rest, free_bytes) = self.on_disk(step).await? else { break };
            collection = rest;
            REPAIR.spend(rewritten).await;
            let pressure = self.pressure(free_bytes);
            if duty.sweep_gives_way(pressure) {
                break;
            }
            duty.pause(pressure).await;
        }
        Ok(())
    }

    fn pressure(&self, free_bytes: u64) -> Pressure {
        let health = self.health();
        Pressure { needs_repair: health.doubts > 0, needs_room: health.stored_bytes / 3 > free_bytes }
    }

    async fn pins(&self) -> Result<Vec<Extent>> {
        let mut all = Vec::new();
        for gateway in self.cell.gateways().await? {
            let Reply::Pins(pins) = self.cell.send(gateway, Message::Pins).await? else {
                return Err(error::unexpected());
            };
            all.extend(pins);
        }
        Ok(all)
    }

    /// Whether a copy was found.
    async fn restore(&self, extent: Extent) -> Result<bool> {
        REPAIR.spend(extent.chunk_bytes.into()).await;
        let Some(data) = self.cell.fetch(extent).await? else { return Ok(false) };
        self.put(data).await?;
        lock(&self.health).repaired_chunks += 1;
        Ok(true)
    }
}

impl Pass<'_> {
    async fn visit_pins(&mut self, pins: Result<Vec<Extent>>) {
        if let Err(error) = async { self.visit(pins?).await }.await {
            self.unmarked = Some(error);
        }
    }

    /// Marks the extents and all below them, and fetches what is missing here.
    pub(super) async fn visit(&mut self, mut pending: Vec<Extent>) -> Result {
        while let Some(extent) = pending.pop() {
            if self.cold.mark(&extent) {
                continue;
            }
            if self.collection.mark(&extent.chunk()) {
                self.cold.consider(&extent);
                self.marked_bytes = self.marked_bytes.saturating_add(extent.chunk_bytes.into());
            }
            self.unchecked.extend((extent.chunk_bytes > 0).then_some(extent));
            if extent.depth > 0 {
                match self.replica.cell.fetch(extent).await? {
                    Some(list) => pending.extend(extent.children(&list)?),
                    None => self.unmarked = Some(error::unavailable("No copy of a list of chunks was found.")),
                }
            }
            if self.unchecked.len() >= LOOKUP_CHUNKS {
                self.repair().await?;
            }
        }
        Ok(())
    }

    pub(super) async fn repair(&mut self) -> Result {
        let (replica, mut extents) = (self.replica, std::mem::take(&mut self.unchecked));
        if self.unrepaired.as_ref().is_some_and(error::is_full) {
            return Ok(());
        }
        let wanted: Vec<_> = extents.iter().map(Extent::chunk).collect();
        self.duty.count(wanted.len());
        ensure!(!self.duty.scan_gives_way(replica.health().doubts > 0), ServiceUnavailable, "A repair comes first.");
        let (missing, free_bytes) =
            replica.on_disk(move |chunks| Ok((chunks.missing(&wanted)?, chunks.free_bytes()))).await?;
        let mut missing: HashSet<_> = missing.into_iter().collect();
        if missing.is_empty() {
            self.duty.pause(replica.pressure(free_bytes)).await;
        }
        extents.retain(|extent| missing.remove(&extent.chunk()));
        let mut fetches = stream::iter(extents).map(|extent| replica.restore(extent)).buffer_unordered(FETCHES_MAX);
        while let Some(restored) = fetches.next().await {
            match restored {
                Ok(is_found) => self.lost += u64::from(!is_found),
                Err(error) => self.unrepaired = Some(error),
            }
        }
        Ok(())
    }

    fn report(&self, doubts: u64) {
        let mut health = lock(&self.replica.health);
        (health.missing_chunks, health.is_full) = (self.lost, self.unrepaired.as_ref().is_some_and(error::is_full));
        health.doubts = health.doubts.saturating_sub(doubts).max(self.unrepaired.is_some().into());
    }
}
