//! A replica's committed contents: rows in an index, and file data in one copy-on-write block file.
//!
//! Applying a batch syncs nothing. A checkpoint makes all applied batches durable at once, and after a crash the store
//! is exactly at its last checkpoint, from where the log is replayed.
pub(crate) mod wal;
pub(crate) mod index;
mod pages;
pub(crate) mod extent;
mod slots;
mod blocks;
mod fork;
mod copy;
pub(crate) mod image;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod power_cut;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io,
    os::fd::{AsRawFd, RawFd},
    path::Path,
    sync::{Arc, Mutex},
};

use bocage_task::lock;
use minicbor::{Decode, Encode};

use self::{
    extent::{Extent, Pointer},
    index::{Index, PAGE_ROWS, Rows},
    pages::Pages,
    slots::Slots,
};
use crate::{
    batch::{BLOCK, Batch, Key, files_max, table},
    codec::{self, Data, Sum, corrupt, decode},
    host::{open_file, sync_directory},
    replica::{control::Control, version},
};

/// Rows of the format version, the number of slots and the control state, at indexes 0 to 2.
const CHECKPOINT: Key = Key::new(0, 0, table::CHECKPOINT);
/// A checkpoint is due after this many bytes or changed rows. They bound memory and the replay after a crash.
const CHECKPOINT_BYTES: usize = 32 << 20;
const CHECKPOINT_ROWS: usize = 8192;

/// Asks the peers for a block with this checksum. It must not block, log or wake an async task.
pub(crate) type Repair = Box<dyn Fn(Key, Sum) + Send + Sync>;

pub(crate) struct Store {
    index: Index,
    pages: Pages,
    blocks: File,
    /// In a fork: the view that supplies the slots below `first_slot`. `blocks` holds the others.
    base: Option<View>,
    first_slot: u64,
    is_temporary: bool,
    repair: Repair,
    state: Mutex<State>,
}

struct State {
    rows: Rows,
    slots: Slots,
    /// The weight of the batches since the last checkpoint began.
    unsaved: usize,
    /// The streams that may read. A fenced writer must not see its successor's data through its own overlay.
    streams: Vec<u64>,
}

/// What a tree really holds, whatever its writer claims.
#[derive(Clone, Copy, Default, Encode, Decode)]
struct Usage {
    #[n(0)]
    blocks: u64,
    #[n(1)]
    rows: u64,
}

impl Store {
    pub(crate) fn create(directory: &Path) -> io::Result<Arc<Self>> {
        fs::create_dir(directory)?;
        let pages = Pages::open(directory, true)?;
        let index = Index::open(pages.clone())?;
        index.commit(&checkpoint_rows(1, &Control::default()).collect())?;
        let blocks = open_file(&directory.join("blocks"), true)?;
        sync_directory(directory)?;
        Ok(Self::assemble(index, pages, blocks, Box::new(|_, _| ()))?.0)
    }

    /// Returns the control state of the last checkpoint too.
    pub(crate) fn open(directory: &Path, repair: Repair) -> io::Result<(Arc<Self>, Control)> {
        let pages = Pages::open(directory, false)?;
        let blocks = open_file(&directory.join("blocks"), false)?;
        let opened = Index::open(pages.clone()).and_then(|index| Self::assemble(index, pages.clone(), blocks, repair));
        pages.check().and(opened)
    }

    fn assemble(index: Index, pages: Pages, blocks: File, repair: Repair) -> io::Result<(Arc<Self>, Control)> {
        let rows = index.rows()?;
        let field = |index| rows.get(CHECKPOINT.at(index))?.ok_or_else(|| corrupt("the index has no checkpoint"));
        codec::check_version("the volume store", decode(&field(0)?.0)?, version::LATEST)?;
        let (slots, control) = (Slots::load(&rows, decode(&field(1)?.0)?)?, decode(&field(2)?.0)?);
        let state = Mutex::new(State { rows, slots, unsaved: 0, streams: Vec::new() });
        Ok((
            Arc::new(Self { index, pages, blocks, base: None, first_slot: 0, is_temporary: false, repair, state }),
            control,
        ))
    }

    /// Cuts off remaining readers, so that the files can be opened again. To the files this is the same as a crash.
    pub(crate) fn close(&self) {
        self.pages.fail(&io::Error::other("the replica has been closed"));
        lock(&self.state).streams.clear();
    }

    /// Reports a failure of the index, whichever thread ran into it.
    pub(crate) fn check(&self) -> io::Result<()> {
        self.pages.check()
    }

    /// All that reading needs.
    pub(crate) fn descriptors(&self) -> Vec<RawFd> {
        self.pages.descriptors().into_iter().chain([self.blocks.as_raw_fd()]).collect()
    }

    pub(crate) fn admit(&self, streams: Vec<u64>) {
        lock(&self.state).streams = streams;
    }

    /// Reads the current rows on behalf of an open stream.
    pub(crate) fn read<T>(&self, stream: u64, read: impl FnOnce(&Rows) -> io::Result<T>) -> io::Result<T> {
        let state = lock(&self.state);
        if state.streams.contains(&stream) { read(&state.rows) } else { Err(crate::Error::Fenced.into()) }
    }

    pub(crate) fn used(&self, tree: u64) -> io::Result<u64> {
        Ok(lock(&self.state).usage(tree)?.blocks * BLOCK)
    }

    /// Applies a valid batch, unless one of its trees is already beyond its size, which no honest writer causes.
    pub(crate) fn apply(&self, batch: Batch, sizes: &BTreeMap<u64, u64>) -> io::Result<bool> {
        let state = &mut *lock(&self.state);
        let mut usages = BTreeMap::new();
        for tree in batch.keys().map(|key| key.tree).collect::<BTreeSet<_>>() {
            let usage = state.usage(tree)?;
            // A file has an inode, and either an entry or an orphan row.
            if sizes.get(&tree).is_none_or(|size| usage.blocks > size / BLOCK || usage.rows > 2 * files_max(*size)) {
                return Ok(false);
            }
            usages.insert(tree, usage);
        }
        state.unsaved += batch.weight();
        for (key, row) in batch.rows {
            let usage = usages.entry(key.tree).or_default();
            usage.rows = usage.rows + u64::from(row.is_some()) - u64::from(state.rows.get(key)?.is_some());
            state.rows.recent.insert(key, row);
        }
        for (first, end) in batch.holes {
            usages.entry(first.tree).or_default().blocks -= state.punch(first, end)?;
        }
        let written = self.write_blocks(&mut state.slots, &batch.blocks)?;
        for run in written.chunk_by(|a, b| extent::key_of(a.0) == extent::key_of(b.0)) {
            usages.entry(run[0].0.tree).or_default().blocks += state.link(run)?;
        }
        let rows = usages.iter().map(|(tree, usage)| (Key::new(*tree, 0, table::USAGE), Some(Data::of(usage))));
        state.rows.recent.extend(rows);
        Ok(true)
    }

    /// Deletes some rows of the trees that are no longer `live`. Returns false when there are none.
    pub(crate) fn sweep(&self, live: &BTreeMap<u64, u64>) -> io::Result<bool> {
        let state = &mut *lock(&self.state);
        let starts = [1].into_iter().chain(live.keys().map(|tree| tree + 1));
        for (start, end) in starts.zip(live.keys().copied().chain([Key::END.tree])) {
            let mut gap = Key::header(start)..Key::header(end);
            while !gap.is_empty() {
                let page = state.rows.scan(gap.clone(), 16 * PAGE_ROWS)?;
                for (key, row) in &page.rows {
                    extent::pointers(*key, row, extent::ALL).for_each(|(_, pointer)| state.release(pointer));
                    state.rows.recent.insert(*key, None);
                }
                if !page.rows.is_empty() {
                    return Ok(true);
                }
                gap.start = page.range.end;
            }
        }
        Ok(false)
    }

    /// How many checkpoints' worth of changes are in memory, or `None` if there are none at all.
    pub(crate) fn backlog(&self) -> Option<usize> {
        let state = lock(&self.state);
        let rows = state.rows.recent.len();
        (rows > 0).then(|| (state.unsaved / CHECKPOINT_BYTES).max(rows / CHECKPOINT_ROWS))
    }

    pub(crate) fn unsaved_bytes(&self) -> usize {
        lock(&self.state).unsaved
    }

    /// Freezes the current state, and returns the work that makes it durable. Batches can be applied meanwhile.
    pub(crate) fn checkpoint(self: &Arc<Self>, control: &Control) -> impl FnOnce() -> io::Result<()> + use<> {
        let state = &mut *lock(&self.state);
        assert!(state.rows.frozen.is_empty(), "one checkpoint runs at a time");
        let mut changes = std::mem::take(&mut state.rows.recent);
        let released = state.slots.save(&mut changes);
        changes.extend(checkpoint_rows(state.slots.end, control));
        (state.rows.frozen, state.unsaved) = (Arc::new(changes), 0);
        let (store, changes) = (self.clone(), state.rows.frozen.clone());
        move || {
            if !store.is_temporary {
                store.blocks.sync_data()?;
            }
            store.index.commit(&changes)?;
            let rows = store.index.rows()?;
            let mut state = lock(&store.state);
            state.rows.recent = std::mem::replace(&mut state.rows, rows).recent;
            state.slots.reclaim(released);
            Ok(())
        }
    }

    /// The cost does not depend on the amount of data.
    pub(crate) fn view(self: &Arc<Self>, control: Control) -> View {
        let mut state = lock(&self.state);
        View { store: self.clone(), rows: state.rows.clone(), control, pin: state.slots.pin() }
    }
}

fn checkpoint_rows(slots: u64, control: &Control) -> impl Iterator<Item = (Key, Option<Data>)> {
    (0..)
        .zip([Data::of(&control.version()), Data::of(&slots), Data::of(control)])
        .map(|(index, row)| (CHECKPOINT.at(index), Some(row)))
}

impl State {
    fn usage(&self, tree: u64) -> io::Result<Usage> {
        self.rows.get(Key::new(tree, 0, table::USAGE))?.map_or(Ok(Usage::default()), |row| decode(&row.0))
    }

    fn release(&mut self, pointer: Pointer) {
        if pointer != Pointer::ZEROS {
            self.slots.release(pointer.slot);
        }
    }

    /// Enters blocks of one extent, and returns how many of them were holes.
    fn link(&mut self, blocks: &[(Key, Pointer)]) -> io::Result<u64> {
        let key = extent::key_of(blocks[0].0);
        let mut extent = Extent::new(self.rows.get(key)?.as_ref());
        let mut added = 0;
        for (block, pointer) in blocks {
            match extent.replace(block.index, Some(*pointer)) {
                Some(old) => self.release(old),
                None => added += 1,
            }
        }
        self.rows.recent.insert(key, extent.finish());
        Ok(added)
    }

    /// Returns the number of blocks freed.
    fn punch(&mut self, first: Key, end: u64) -> io::Result<u64> {
        let (mut range, mut freed) = (extent::keys_of(first, end), 0);
        while !range.is_empty() {
            let page = self.rows.scan(range.clone(), PAGE_ROWS)?;
            for (key, row) in page.rows {
                let mut extent = Extent::new(Some(&row));
                for (block, pointer) in extent::pointers(key, &row, first.index..end) {
                    extent.replace(block.index, None);
                    self.release(pointer);
                    freed += 1;
                }
                self.rows.recent.insert(key, extent.finish());
            }
            range.start = page.range.end;
        }
        Ok(freed)
    }
}

/// The store as it was at one log index.
pub(crate) struct View {
    pub rows: Rows,
    pub store: Arc<Store>,
    pub control: Control,
    pin: u64,
}

impl Drop for View {
    fn drop(&mut self) {
        lock(&self.store.state).slots.unpin(self.pin);
    }
}
