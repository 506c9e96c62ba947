//! Immutable pack files, each holding one batch of one owner's chunks.
//!
//! A pack is fsynced before it is indexed. The index may lose recent changes in a crash, so opening it compares it
//! with the directory. `write` and `compact` need the store's change lock.

use std::{
    collections::{BTreeMap, HashSet},
    fs,
    sync::{
        PoisonError, RwLock,
        atomic::{AtomicU64, Ordering},
    },
};

use bocage_task::lock;

use super::{
    Usage,
    index::{Contents, Index, Location},
    layout::{self, Layout, PackId},
};
use crate::{
    Chunk, Error, Owner, Result,
    batch::{self, Record},
};

pub(super) struct Packs {
    layout: Layout,
    /// Opened on first use, and again after a failure: redb rejects every call after an I/O error.
    index: RwLock<Option<Index>>,
    last_number: AtomicU64,
    epoch: AtomicU64,
    pub(super) usage: Usage,
}

impl Packs {
    pub(super) fn open(layout: Layout) -> Result<Self> {
        let (index, last_number, epoch, usage) = Default::default();
        let packs = Self { layout, index, last_number, epoch, usage };
        if packs.layout.exists() {
            packs.with(|_| Ok(()))?;
        }
        Ok(packs)
    }

    /// Changes whenever a needed chunk may have been lost.
    pub(super) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::SeqCst)
    }

    pub(super) fn last_number(&self) -> u64 {
        self.last_number.load(Ordering::Relaxed)
    }

    /// The chunks that are not stored, in order and without repetitions.
    pub(super) fn missing(&self, owner: Owner, chunks: impl Iterator<Item = Chunk>) -> Result<Vec<Chunk>> {
        self.with(|index| {
            let (snapshot, mut seen, mut missing) = (index.snapshot()?, HashSet::new(), Vec::new());
            for chunk in chunks {
                if snapshot.locate(owner, &chunk)?.is_none() && seen.insert(chunk) {
                    missing.push(chunk);
                }
            }
            Ok(missing)
        })
    }

    /// Appends the verified chunk to `out`, or nothing on failure.
    pub(super) fn read(&self, owner: Owner, chunk: &Chunk, out: &mut Vec<u8>) -> Result<()> {
        self.with(|index| {
            let mut failed = None;
            // A failure may only mean that compaction moved the chunk, so look it up again.
            while let Some(location) = index.snapshot()?.locate(owner, chunk)?.filter(|found| Some(*found) != failed) {
                if self.read_at(location, chunk, out)? {
                    return Ok(());
                }
                failed = Some(location);
            }
            if let Some(location) = failed {
                self.scrub(index, location.pack, chunk)?;
            }
            Err(Error::Damaged(chunk.hash))
        })
    }

    pub(super) fn write(&self, owner: Owner, records: &[Record<'_>]) -> Result<()> {
        self.with(|index| self.write_pack(index, owner, records)).map(|_| ())
    }

    /// Makes the names of all written packs durable. Their contents already are.
    pub(super) fn sync(&self) -> Result<()> {
        layout::sync(&self.layout.packs())
    }

    pub(super) fn numbers(&self, owner: Owner) -> Result<Vec<u64>> {
        self.with(|index| index.packs(Some(owner), |pack, _| Some(pack.number)))
    }

    /// The pack's size and chunks.
    pub(super) fn contents(&self, pack: PackId) -> Result<(u64, Vec<Chunk>)> {
        let Contents { bytes, chunks } = self.with(|index| index.contents(pack))?;
        Ok((bytes, chunks.into_iter().map(|(chunk, _)| chunk).collect()))
    }

    /// Like [`Self::contents`] but far cheaper. It may include chunks that have moved to another pack.
    pub(super) fn listed(&self, pack: PackId) -> Result<(u64, Vec<Chunk>)> {
        self.with(|index| index.listed(pack))
    }

    /// Forgets the pack's corrupt chunks. Returns its size, or 0 if there is no such pack.
    pub(super) fn verify(&self, pack: PackId) -> Result<u64> {
        let (bytes, listed) = self.listed(pack)?;
        if listed.is_empty() {
            return Ok(bytes);
        }
        let data = layout::read_or_empty(&self.layout.pack(pack))?;
        let mut intact = batch::records(&data).map_while(Result::ok).filter(|record| record.is_intact(pack.owner));
        if !listed.iter().all(|chunk| intact.any(|record| record.chunk == *chunk)) {
            for chunk in self.contents(pack)?.1 {
                match self.read(pack.owner, &chunk, &mut Vec::new()) {
                    Err(Error::Damaged(_)) => {}
                    result => result?,
                }
            }
            // Earlier releases left forgotten chunks in the list.
            self.with(|index| index.forget(pack, &[]))?;
        }
        Ok(bytes)
    }

    /// Moves the `live` chunks to a new pack, deletes the old one, and returns the bytes freed.
    pub(super) fn compact(&self, pack: PackId, live: &[Chunk]) -> Result<u64> {
        let mut copy = Vec::with_capacity(batch::size_bytes(live));
        copy.extend_from_slice(batch::HEADER);
        for chunk in live {
            copy.extend_from_slice(&chunk.encode());
            match self.read(pack.owner, chunk, &mut copy) {
                Err(Error::Damaged(_)) => copy.truncate(copy.len() - Chunk::ENCODED_BYTES),
                result => result?,
            }
        }
        let records = batch::records(&copy).collect::<Result<Vec<_>>>()?;
        self.with(|index| {
            let (before, mut after) = (index.contents(pack)?.bytes, 0);
            if !records.is_empty() {
                after = self.write_pack(index, pack.owner, &records)?;
                self.sync()?;
            }
            // The file goes first, because on a full disk the index needs its space.
            layout::remove(&self.layout.pack(pack))?;
            index.remove(pack)?;
            self.usage.subtract(pack.owner, before);
            Ok(before.saturating_sub(after))
        })
    }

    fn write_pack(&self, index: &Index, owner: Owner, records: &[Record<'_>]) -> Result<u64> {
        let pack = PackId { owner, number: self.last_number.fetch_add(1, Ordering::Relaxed) + 1 };
        layout::write(&self.layout.pack(pack), |file| {
            file.write_all(batch::HEADER)?;
            records.iter().try_for_each(|record| {
                file.write_all(&record.chunk.encode())?;
                file.write_all(record.data)
            })
        })?;
        let bytes = batch::size_bytes(records.iter().map(|record| &record.chunk)) as u64;
        index.insert(pack, &Contents { bytes, chunks: offsets(records.iter().copied(), |_| true) })?;
        self.usage.add(owner, bytes);
        Ok(bytes)
    }

    /// Appends the chunk to `out` if it is intact, and returns whether it is.
    fn read_at(&self, Location { pack, offset }: Location, chunk: &Chunk, out: &mut Vec<u8>) -> Result<bool> {
        let (path, start) = (self.layout.pack(pack), out.len());
        let result = fs::File::open(&path).and_then(|file| batch::read_chunk(&file, offset, pack.owner, chunk, out));
        if !matches!(result, Ok(true)) {
            out.truncate(start);
        }
        match result {
            Err(cause) if layout::is_loss(&cause) => Ok(false),
            result => result.map_err(Error::io("read", &path)),
        }
    }

    /// Forgets `bad` and the pack's other corrupt chunks, so that one pull repairs them all.
    fn scrub(&self, index: &Index, pack: PackId, bad: &Chunk) -> Result<()> {
        let mut lost = Vec::new();
        for (chunk, offset) in index.contents(pack)?.chunks {
            if chunk == *bad || !self.read_at(Location { pack, offset }, &chunk, &mut Vec::new())? {
                lost.push((chunk, offset));
            }
        }
        tracing::warn!(pack = %self.layout.pack(pack).display(), chunks = lost.len(), "found corrupt blob chunks");
        index.forget(pack, &lost)?;
        self.epoch.fetch_add(1, Ordering::SeqCst);
        index.sync()
    }

    /// Runs `action` on the open index. Calls must not nest.
    fn with<T>(&self, action: impl FnOnce(&Index) -> Result<T>) -> Result<T> {
        let exclusive = || self.index.write().unwrap_or_else(PoisonError::into_inner);
        let result = loop {
            if let Some(index) = &*self.index.read().unwrap_or_else(PoisonError::into_inner) {
                break action(index);
            }
            let mut slot = exclusive();
            if slot.is_none() {
                *slot = Some(self.recover()?);
            }
        };
        if matches!(result, Err(Error::Index(_))) {
            *exclusive() = None;
            self.epoch.fetch_add(1, Ordering::SeqCst);
        }
        result
    }

    /// Opens the index and makes it agree with the pack files.
    fn recover(&self) -> Result<Index> {
        self.layout.create()?;
        let index = Index::open(&self.layout.index())?;
        let mut files = layout::list(&self.layout.packs())?;
        files.sort_unstable();
        let (mut usage, mut is_indexed) = (BTreeMap::new(), vec![false; files.len()]);
        let stale = index.packs(None, |pack, bytes| {
            let Ok(place) = files.binary_search(&(pack.owner, pack.number, bytes)) else { return Some(pack) };
            is_indexed[place] = true;
            None
        })?;
        stale.into_iter().try_for_each(|pack| index.remove(pack))?;
        for ((owner, number, bytes), is_indexed) in files.into_iter().zip(is_indexed) {
            self.last_number.fetch_max(number, Ordering::Relaxed);
            *usage.entry(owner).or_default() += bytes;
            if is_indexed {
                continue;
            }
            let pack = PackId { owner, number };
            let path = self.layout.pack(pack);
            // The previous process may have died before its fsync.
            layout::sync(&path)?;
            let data = layout::read_or_empty(&path)?;
            let chunks = offsets(batch::records(&data).map_while(Result::ok), |record| record.is_intact(pack.owner));
            index.insert(pack, &Contents { bytes, chunks })?;
        }
        // The numbers of deleted packs may now be reused, so their removal must be durable.
        self.sync()?;
        index.sync()?;
        *lock(&self.usage.0) = usage;
        Ok(index)
    }
}

/// Where the data of each `wanted` record starts, in a pack of all `records`.
fn offsets<'a>(records: impl Iterator<Item = Record<'a>>, wanted: impl Fn(&Record<'_>) -> bool) -> Vec<(Chunk, u64)> {
    let mut end = batch::HEADER.len();
    let placed = records.filter_map(|record| {
        end += batch::record_bytes(&record.chunk);
        wanted(&record).then_some((record.chunk, (end - record.data.len()) as u64))
    });
    placed.collect()
}
