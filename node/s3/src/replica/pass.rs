//! One pass over the index: fetches the chunks that are missing here, and deletes those that nothing needs.
//!
//! The order of the steps makes collection safe without a clock. `docs/design/buckets.md` has the argument.

use std::{collections::HashSet, sync::Arc};

use bocage_blob::Collection;
use bocage_task::lock;
use futures::{StreamExt as _, stream};

use super::{
    REPAIR, Replica,
    history::{Page, object_in},
};
use crate::{
    Error, Message, Reply, Result, Row,
    client::Client,
    error,
    model::{Bucket, Content, Extent, Head, Object, Root},
    wire::{self, Stored},
};

/// Chunks that are looked up together.
const LOOKUP_CHUNKS: usize = 512;
/// Chunks that one replica fetches at once.
const FETCHES_MAX: usize = 16;

struct Pass<'a> {
    replica: &'a Replica,
    collection: Collection,
    unchecked: Vec<Extent>,
    /// The contents of rows, most of which the snapshots repeat.
    visited: HashSet<Extent>,
    marked_bytes: u64,
    lost: u64,
    /// Why a chunk that exists elsewhere is still missing here.
    unrepaired: Option<Error>,
    /// Why some live chunks may be unmarked, which rules out a sweep.
    unmarked: Option<Error>,
}

impl Replica {
    /// Succeeds if the copy is complete and its garbage was collected.
    pub async fn pass(&self) -> Result {
        let doubts = self.health().doubts;
        let received = lock(&self.size).received;
        let collection = self.on_disk(bocage_blob::ChunkSet::collect).await?;
        let mut pass = Pass {
            replica: self,
            collection,
            unchecked: Vec::new(),
            visited: HashSet::new(),
            marked_bytes: 0,
            lost: 0,
            unrepaired: None,
            unmarked: None,
        };
        pass.visit_pins().await;
        pass.repair().await?;
        // A pinned chunk need not have reached any node yet, and its upload may be one that does not fit.
        (pass.lost, pass.unrepaired) = (0, pass.unrepaired.filter(|error| !error::is_full(error)));
        pass.marked_bytes = 0;
        pass.visit_index().await?;
        pass.repair().await?;
        pass.report(doubts);
        pass.visit_history().await?;
        self.count_referenced(pass.marked_bytes, received);
        // Downloads that began during the scan may be of objects that it no longer saw.
        pass.visit_pins().await;
        let Pass { mut collection, lost, unrepaired, unmarked, .. } = pass;
        unmarked.map_or(Ok(()), Err)?;
        while Arc::strong_count(&self.exports) == 1
            && let (Some(rewritten), rest) = self.on_disk(move |_| Ok((collection.sweep()?, collection))).await?
        {
            collection = rest;
            REPAIR.spend(rewritten).await;
        }
        unrepaired.or((lost > 0).then(|| error::unavailable("No copy of some chunks was found."))).map_or(Ok(()), Err)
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
    async fn visit_pins(&mut self) {
        if let Err(error) = async { self.visit(self.replica.pins().await?).await }.await {
            self.unmarked = Some(error);
        }
    }

    /// Content only ever moves from parts to heads to versions, so a scan in that order cannot miss it.
    async fn visit_index(&mut self) -> Result {
        let index = Client::of_index(self.replica.cell.clone());
        index.get::<Root>(Row::root()).await?.unwrap_or_default().check()?;
        self.visit_table(&index, Row::parts(0), |part: Content| part).await?;
        let mut buckets = index.scan(Row::bucket(""), None);
        while let Some((name, _)) = buckets.next::<Bucket>().await? {
            self.visit_table(&index, Row::head(&name, ""), |head: Head| head.object.content).await?;
            self.visit_table(&index, Row::versions(&name, ""), |object: Object| object.content).await?;
        }
        Ok(())
    }

    async fn visit_table<T: Stored>(&mut self, index: &Client, table: Row, content: fn(T) -> Content) -> Result {
        let mut rows = index.scan(table.all(), None);
        while let Some((_, row)) = rows.next().await? {
            let extent = content(row).extent;
            if self.visited.insert(extent) {
                self.visit(vec![extent]).await?;
            }
        }
        Ok(())
    }

    /// A snapshot's chunk that no node has must not make the replica incomplete, or stop collection until it expires.
    async fn visit_history(&mut self) -> Result {
        let (lost, roots, mut pages) = (self.lost, self.replica.history.lock().await.roots(), HashSet::new());
        for root in roots {
            for page in self.open::<Vec<Extent>>(root).await? {
                if !pages.insert(page) {
                    continue;
                }
                for (row, value) in self.open::<Page>(page).await? {
                    let extent = object_in(&row, &value.0).map(|it| it.content.extent);
                    let mut pending = Vec::from_iter(extent.filter(|it| self.visited.insert(*it)));
                    while let Some(extent) = pending.pop() {
                        if extent.depth == 0 {
                            self.visit(vec![extent]).await?;
                        } else if let Some(list) = self.read(extent).await? {
                            pending.extend(extent.children(&list).unwrap_or_default());
                        }
                    }
                }
            }
        }
        self.repair().await?;
        self.lost = lost;
        Ok(())
    }

    async fn open<T: Stored + Default>(&mut self, extent: Extent) -> Result<T> {
        self.read(extent).await?.map_or_else(|| Ok(T::default()), |bytes| wire::decode(&bytes))
    }

    /// Marks a chunk and reads it. An error of this node's disk ends the pass, whatever the peers would answer.
    async fn read(&mut self, extent: Extent) -> Result<Option<bytes::Bytes>> {
        self.visit(vec![Extent { depth: 0, ..extent }]).await?;
        match self.replica.get(extent).await? {
            None => self.replica.cell.fetch(extent).await,
            own => Ok(own),
        }
    }

    async fn visit(&mut self, mut pending: Vec<Extent>) -> Result {
        while let Some(extent) = pending.pop() {
            self.collection.keep(&extent.chunk());
            self.marked_bytes = self.marked_bytes.saturating_add(extent.chunk_bytes.into());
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

    async fn repair(&mut self) -> Result {
        let (replica, mut extents) = (self.replica, std::mem::take(&mut self.unchecked));
        if self.unrepaired.as_ref().is_some_and(error::is_full) {
            return Ok(());
        }
        let wanted: Vec<_> = extents.iter().map(Extent::chunk).collect();
        let mut missing: HashSet<_> =
            replica.on_disk(move |chunks| chunks.missing(&wanted)).await?.into_iter().collect();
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
