//! Packed chunks without manifests, for a caller that keeps its own index of what is live.

use std::{
    collections::HashSet,
    path::Path,
    sync::{Arc, Mutex},
};

use bocage_task::lock;
use bytes::Bytes;

use super::{Quota, Store, layout::PackId, marks::Marks, upload::Purpose};
use crate::{
    Chunk, Error, Owner, Result,
    batch::{self, Record},
};

/// One owner's chunks, in a directory of their own. Cheap to clone. Methods that can fail block on disk I/O.
#[derive(Clone, Debug)]
pub struct ChunkSet {
    store: Store,
    owner: Owner,
}

/// A garbage collection of a [`ChunkSet`]. It spares every chunk that is put while it exists.
pub struct Collection {
    set: ChunkSet,
    /// By number, because a large set has hundreds of thousands.
    packs: Vec<u64>,
    live: Arc<Mutex<Marks>>,
}

impl ChunkSet {
    pub fn open(dir: &Path, owner: Owner) -> Result<Self> {
        Ok(Self { store: Store::open(dir)?, owner })
    }

    /// Stores 1 to [`crate::CHUNK_BYTES_MAX`] bytes each, durably and in as few packs as possible.
    pub fn put(&self, contents: &[Bytes]) -> Result<()> {
        if !contents.iter().all(|data| (1..=crate::CHUNK_BYTES_MAX).contains(&data.len())) {
            return Err(Error::invalid("chunk", "it is empty or too large"));
        }
        let chunks: Vec<_> = contents.iter().map(|data| Chunk::of(self.owner, data)).collect();
        let changes = lock(&self.store.0.changes);
        for live in self.store.0.collector.active_pins(self.owner) {
            for chunk in &chunks {
                lock(&live).insert(chunk);
            }
        }
        drop(changes);
        // Reading forgets a corrupt copy, which would otherwise pass for this one.
        let mut seen: HashSet<_> = self.missing(&chunks)?.into_iter().collect();
        for chunk in chunks.iter().filter(|chunk| seen.insert(**chunk)) {
            self.get(chunk)?;
        }
        let mut done = 0;
        while done < chunks.len() {
            let next = batch::prefix(&chunks[done..]);
            let records = next.iter().zip(&contents[done..]).map(|(chunk, data)| Record { chunk: *chunk, data });
            self.store.put_records(self.owner, records.collect(), Purpose::New)?;
            done += next.len();
        }
        self.store.0.packs.sync()
    }

    /// The verified data. A corrupt chunk is forgotten, and so is missing from then on.
    pub fn get(&self, chunk: &Chunk) -> Result<Option<Bytes>> {
        let mut out = Vec::with_capacity(crate::CHUNK_BYTES_MAX.min(chunk.size as usize));
        match self.store.0.packs.read(self.owner, chunk, &mut out) {
            Err(Error::Damaged(_)) => Ok(None),
            result => result.map(|()| Some(out.into())),
        }
    }

    pub fn missing(&self, chunks: &[Chunk]) -> Result<Vec<Chunk>> {
        self.store.0.packs.missing(self.owner, chunks.iter().copied())
    }

    /// Changes whenever a chunk may have been lost.
    #[must_use]
    pub fn losses(&self) -> u64 {
        self.store.0.packs.epoch()
    }

    /// Including garbage.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.store.total_usage()
    }

    /// What the limit and the disk still allow.
    #[must_use]
    pub fn free_bytes(&self) -> u64 {
        let limit = lock(&self.store.0.quota).owner_bytes;
        limit.saturating_sub(self.stored_bytes()).min(self.store.0.layout.free_bytes())
    }

    /// What the disk has free for further chunks, whatever the limit.
    #[doc(hidden)]
    #[must_use]
    pub fn disk_room_bytes(&self) -> u64 {
        self.store.disk_room_bytes()
    }

    pub fn set_limit(&self, owner_bytes: u64) {
        self.store.set_quota(Quota { owner_bytes, ..Quota::default() });
    }

    /// Verifies the first pack numbered above `after`. Returns its number and size, or `None` after the last.
    pub fn scrub(&self, after: u64) -> Result<Option<(u64, u64)>> {
        let packs = &self.store.0.packs;
        for number in after.saturating_add(1)..=packs.last_number() {
            if let bytes @ 1.. = packs.verify(PackId { owner: self.owner, number })? {
                return Ok(Some((number, bytes)));
            }
        }
        Ok(None)
    }

    /// Call this before reading the index that says what is live.
    pub fn collect(&self) -> Result<Collection> {
        let live = self.store.0.collector.pins(self.owner);
        lock(&live).make_compact();
        Ok(Collection { set: self.clone(), packs: self.store.0.packs.numbers(self.owner)?, live })
    }
}

impl Collection {
    pub fn keep(&self, chunk: &Chunk) {
        lock(&self.live).insert(chunk);
    }

    /// Like [`Self::keep`], and returns false if the chunk was kept or put before, or very rarely by chance.
    #[must_use]
    pub fn mark(&self, chunk: &Chunk) -> bool {
        lock(&self.live).insert(chunk)
    }

    /// Sweeps the next pack. Returns the bytes that had to be rewritten, or `None` after the last pack.
    pub fn sweep(&mut self) -> Result<Option<u64>> {
        let (Some(number), shared) = (self.packs.pop(), &self.set.store.0) else { return Ok(None) };
        let pack = PackId { owner: self.set.owner, number };
        let _changes = lock(&shared.changes);
        let Some(live) = self.set.store.survivors(pack, &Marks::default(), false)? else { return Ok(Some(0)) };
        shared.packs.compact(pack, &live)?;
        Ok(Some(batch::size_bytes(&live) as u64))
    }
}
