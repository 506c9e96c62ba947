//! A stream's uncommitted changes, layered over the store. The store holds committed data only, so a fenced writer
//! has nothing to undo.
//!
//! Operations merge into an open batch. The group's thread seals and proposes it, and drops it once it has applied.
//! FUSE threads run this code, so it must not log, open files or wake async tasks: see `fuse::mount`.
use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::{Arc, Condvar, Mutex, PoisonError},
    time::Duration,
};

use bocage_task::lock;
use rustix::io::{Errno, Result};

use crate::{
    batch::{Batch, Key},
    codec::Data,
    host::boot_time,
    store::{
        Store,
        extent::{self, EXTENT_BLOCKS, Pointer},
        index::{PAGE_ROWS, Page},
    },
};

/// Writers wait while the open batch weighs this much.
const OPEN_BYTES_MAX: usize = 512 << 10;
/// Heartbeats queue behind the batches in flight, so those must cross a slow link well within a lease.
const SEALED_BYTES_MAX: usize = 4 << 20;
const SEALED_BATCHES_MAX: usize = 32;
/// How long changes that nobody syncs may wait for others to join them.
const LINGER: Duration = Duration::from_millis(25);

pub(crate) struct Overlay {
    pub stream: u64,
    pub store: Arc<Store>,
    pub syncs: Arc<crate::syncs::Syncs>,
    /// Makes the group's thread call `seal`.
    wake: Box<dyn Fn() + Send + Sync>,
    /// The boot time at which the lease ends, or `None` once the stream is closed. Never held during I/O.
    lease: Mutex<Option<Duration>>,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    open: Batch,
    open_weight: usize,
    open_footprint: u64,
    /// The largest footprint that the replicas have room for, if the stream is limited.
    credit: Option<u64>,
    /// When to seal the open batch. `None` if it is unused.
    due: Option<Duration>,
    /// The batches after `committed`, with their weights.
    sealed: VecDeque<(Batch, usize)>,
    committed: u64,
    sizes: BTreeMap<u64, u64>,
    /// Of the group's log.
    version: u64,
}

impl State {
    /// Oldest first.
    fn layers(&self) -> impl DoubleEndedIterator<Item = &Batch> {
        self.sealed.iter().map(|(batch, _)| batch).chain([&self.open])
    }

    fn next_seal(&self) -> Option<Duration> {
        let weight: usize = self.sealed.iter().map(|(_, weight)| weight).sum();
        self.due.filter(|_| weight < SEALED_BYTES_MAX && self.sealed.len() < SEALED_BATCHES_MAX && !self.lacks_credit())
    }

    fn lacks_credit(&self) -> bool {
        self.credit.is_some_and(|credit| credit < self.open_footprint)
    }
}

pub(crate) enum Block {
    Pending(Data),
    Stored(Pointer),
}

impl Overlay {
    pub(crate) fn new(stream: u64, store: Arc<Store>, wake: Box<dyn Fn() + Send + Sync>) -> Self {
        Self {
            stream,
            store,
            syncs: Arc::default(),
            wake,
            lease: Mutex::new(Some(Duration::ZERO)),
            state: Mutex::default(),
            changed: Condvar::new(),
        }
    }

    /// Adds changes that apply atomically. Blocks while the overlay is full.
    pub(crate) fn push(&self, batch: Batch) -> Result<()> {
        let is_full = |state: &mut State| state.open_weight >= OPEN_BYTES_MAX && !self.is_closed();
        let mut state = self.changed.wait_while(lock(&self.state), is_full).unwrap_or_else(PoisonError::into_inner);
        self.check()?;
        state.open_weight += batch.weight();
        state.open_footprint += batch.footprint();
        state.open.merge(batch);
        let due = if state.open_weight >= OPEN_BYTES_MAX {
            Duration::ZERO
        } else {
            state.due.unwrap_or_else(|| boot_time() + LINGER)
        };
        if state.due.replace(due) != Some(due) {
            drop(state);
            (self.wake)();
        }
        Ok(())
    }

    /// Hurries all changes so far, and returns the sequence number to `wait` for. Without a lease it takes a commit
    /// even if nothing has changed, so that a writer that has lost its quorum reports no success.
    pub(crate) fn flush(&self) -> u64 {
        let mut state = lock(&self.state);
        let sealed = state.committed + state.sealed.len() as u64;
        if state.due.is_none() && self.is_leased() {
            return sealed;
        }
        state.due = Some(Duration::ZERO);
        drop(state);
        (self.wake)();
        sealed + 1
    }

    /// Blocks until a quorum has the batch, or the stream is closed.
    pub(crate) fn wait(&self, sequence: u64) -> Result<()> {
        drop(self.changed.wait_while(lock(&self.state), |state| state.committed < sequence && !self.is_closed()));
        self.check()
    }

    pub(crate) fn sync(&self) -> crate::Result<()> {
        self.wait(self.flush()).map_err(|_| crate::Error::Fenced)
    }

    pub(crate) fn row(&self, key: Key) -> Result<Option<Data>> {
        self.check()?;
        if let Some(row) = lock(&self.state).layers().rev().find_map(|batch| batch.rows.get(&key)) {
            return Ok(row.clone());
        }
        self.store.read(self.stream, |rows| rows.get(key)).or(Err(Errno::IO))
    }

    pub(crate) fn scan(&self, range: Range<Key>) -> Result<Page> {
        // Held across the read, or a batch could leave the overlay without having been seen in the store.
        let state = lock(&self.state);
        let mut page = self.store.read(self.stream, |rows| rows.scan(range, PAGE_ROWS)).or(Err(Errno::IO))?;
        for batch in state.layers() {
            page.patch(&batch.rows, PAGE_ROWS);
        }
        Ok(page)
    }

    /// Visits the allocated blocks of a file, from `first` up to block number `end`.
    pub(crate) fn blocks(&self, first: Key, end: u64, mut visit: impl FnMut(Key, Block)) -> Result<()> {
        self.blocks_while(first, end, |key, block| {
            visit(key, block);
            true
        })
    }

    pub(crate) fn blocks_while(
        &self,
        mut first: Key,
        end: u64,
        mut visit: impl FnMut(Key, Block) -> bool,
    ) -> Result<()> {
        while first.index < end {
            let state = lock(&self.state);
            let page = self
                .store
                .read(self.stream, |rows| rows.scan(extent::keys_of(first, end), PAGE_ROWS))
                .or(Err(Errno::IO))?;
            let next = first.at(end.min(page.range.end.index * EXTENT_BLOCKS));
            let stored = page.rows.iter().flat_map(|(key, row)| extent::pointers(*key, row, first.index..end));
            let mut blocks: BTreeMap<_, _> = stored.map(|(key, pointer)| (key.index, Block::Stored(pointer))).collect();
            for batch in state.layers() {
                for (hole, end) in batch.holes.iter().filter(|(hole, _)| hole.at(0) == first.at(0)) {
                    blocks.retain(|index, _| !(hole.index..*end).contains(index));
                }
                blocks.extend(
                    batch.blocks.range(first..next).map(|(key, data)| (key.index, Block::Pending(data.clone()))),
                );
            }
            drop(state);
            if !blocks.into_iter().all(|(index, block)| visit(first.at(index), block)) {
                break;
            }
            first = next;
        }
        Ok(())
    }

    pub(crate) fn size(&self, tree: u64) -> u64 {
        lock(&self.state).sizes.get(&tree).copied().unwrap_or(0)
    }

    pub(crate) fn resize(&self, sizes: BTreeMap<u64, u64>) {
        lock(&self.state).sizes = sizes;
    }

    pub(crate) fn version(&self) -> u64 {
        lock(&self.state).version
    }

    pub(crate) fn set_version(&self, version: u64) {
        lock(&self.state).version = version;
    }

    pub(crate) fn set_credit(&self, credit: u64) {
        lock(&self.state).credit = Some(credit);
    }

    pub(crate) fn lacks_credit(&self) -> bool {
        lock(&self.state).lacks_credit()
    }

    pub(crate) fn next_seal(&self) -> Option<Duration> {
        lock(&self.state).next_seal()
    }

    /// The next batch to propose, with its sequence number, if one is due.
    pub(crate) fn seal(&self, now: Duration) -> Option<(u64, Batch)> {
        let mut state = lock(&self.state);
        state.next_seal().filter(|due| *due <= now)?;
        let (batch, weight) = (std::mem::take(&mut state.open), std::mem::take(&mut state.open_weight));
        (state.due, state.open_footprint) = (None, 0);
        state.sealed.push_back((batch.clone(), weight));
        if weight >= OPEN_BYTES_MAX {
            self.changed.notify_all();
        }
        Some((state.committed + state.sealed.len() as u64, batch))
    }

    pub(crate) fn commit(&self, sequence: u64) {
        let mut state = lock(&self.state);
        while state.committed < sequence && state.sealed.pop_front().is_some() {
            state.committed += 1;
        }
        drop(state);
        self.changed.notify_all();
    }

    pub(crate) fn extend_lease(&self, until: Duration) {
        if let Some(end) = &mut *lock(&self.lease) {
            *end = until.max(*end);
        }
    }

    pub(crate) fn lease_end(&self) -> Duration {
        lock(&self.lease).unwrap_or_default()
    }

    pub(crate) fn is_leased(&self) -> bool {
        lock(&self.lease).is_some_and(|end| boot_time() < end)
    }

    /// Ends the lease, and fails all waiting and later operations.
    pub(crate) fn close(&self) {
        if lock(&self.lease).take().is_some() {
            // A waiter that has just seen the stream open is asleep once the lock is free.
            drop(lock(&self.state));
            self.changed.notify_all();
            (self.wake)();
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        lock(&self.lease).is_none()
    }

    fn check(&self) -> Result<()> {
        if self.is_closed() { Err(Errno::IO) } else { Ok(()) }
    }
}
