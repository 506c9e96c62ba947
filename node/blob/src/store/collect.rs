//! Garbage collection: mark and sweep, one owner and one pack at a time.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use bocage_task::lock;

use super::{Store, layout::PackId, marks::Marks};
use crate::{Chunk, Hash, Owner, Result, batch};

/// A pack with less garbage is not worth rewriting.
const GARBAGE_PERCENT_MIN: u64 = 20;

#[derive(Default)]
pub(super) struct Collector {
    /// Owners without new garbage since their last sweep, and the packs' epoch then. Locked for a whole collection.
    swept: Mutex<BTreeMap<Owner, u64>>,
    /// The pins of each writer. The entry of a dropped writer stays until a collection has seen it.
    writers: Mutex<Vec<(Owner, Weak<Mutex<Marks>>)>>,
}

impl Collector {
    pub(super) fn pins(&self, owner: Owner) -> Arc<Mutex<Marks>> {
        let pins = Arc::default();
        let mut writers = lock(&self.writers);
        // The new entry triggers the sweep that the owner's dropped writers would have triggered.
        writers.retain(|(other, pins)| *other != owner || pins.strong_count() > 0);
        writers.push((owner, Arc::downgrade(&pins)));
        pins
    }

    pub(super) fn active_pins(&self, owner: Owner) -> Vec<Arc<Mutex<Marks>>> {
        lock(&self.writers).iter().filter(|(other, _)| *other == owner).filter_map(|(_, pins)| pins.upgrade()).collect()
    }
}

impl Store {
    /// Deletes unneeded trees and chunks, and returns the bytes freed.
    ///
    /// A tree or open upload stays if it is in `live_roots`, if its `Arc` is held, or if it was live, used or uploaded
    /// to within `grace`. Opening the store restarts every grace period.
    pub fn collect(&self, live_roots: &[Hash], grace: Duration) -> Result<u64> {
        let mut swept = lock(&self.0.collector.swept);
        let mut freed = 0;
        for root in self.0.catalog.idle(&live_roots.iter().copied().collect(), grace) {
            let _changes = lock(&self.0.changes);
            if let Some((owner, bytes)) = self.0.catalog.remove_if_idle(root, grace)? {
                swept.remove(&owner);
                freed += bytes;
            }
        }
        lock(&self.0.collector.writers).retain(|(owner, pins)| {
            swept.remove(owner);
            pins.strong_count() > 0
        });
        // One owner's failure must not keep the others' garbage on a full disk.
        let mut failure = None;
        let epoch = self.0.packs.epoch();
        for owner in self.0.packs.usage.owners() {
            if swept.get(&owner) == Some(&epoch) {
                continue;
            }
            let mut sweep =
                Sweep { store: self, owner, roots: HashSet::new(), marks: Marks::default(), is_exact: false };
            match sweep.run(&mut freed) {
                Ok(true) if self.usage(owner) > 0 => _ = swept.insert(owner, epoch),
                Ok(_) => {}
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(freed), Err)
    }

    /// Whether every tree and open upload is among `roots`. It tells whether a collection has spared others.
    #[must_use]
    pub fn has_only(&self, roots: &[Hash]) -> bool {
        self.0.catalog.has_only(&roots.iter().copied().collect())
    }

    /// Deletes these trees at once, and every chunk of the owner that no other tree lists. Returns false if it has to
    /// be repeated, because one of them is still held or a manifest is corrupt.
    pub fn erase(&self, owner: Owner, roots: &[Hash]) -> Result<bool> {
        let _swept = lock(&self.0.collector.swept);
        let remaining = || self.0.catalog.roots(owner).into_iter().filter(|root| roots.contains(root));
        let idle = self.0.catalog.idle(&HashSet::new(), Duration::ZERO);
        for root in remaining().filter(|root| idle.contains(root)) {
            let _changes = lock(&self.0.changes);
            self.0.catalog.remove_if_idle(root, Duration::ZERO)?;
        }
        let mut sweep = Sweep { store: self, owner, roots: HashSet::new(), marks: Marks::default(), is_exact: true };
        Ok(sweep.run(&mut 0)? && remaining().next().is_none())
    }
}

struct Sweep<'a> {
    store: &'a Store,
    owner: Owner,
    /// The trees whose chunks are in `marks`.
    roots: HashSet<Hash>,
    marks: Marks,
    /// A pack is rewritten for any amount of garbage.
    is_exact: bool,
}

impl Sweep<'_> {
    /// Returns whether the sweep finished.
    fn run(&mut self, freed: &mut u64) -> Result<bool> {
        let shared = &self.store.0;
        if !self.mark()? {
            return Ok(false);
        }
        let mut candidates = Vec::new();
        for number in shared.packs.numbers(self.owner)? {
            let pack = PackId { owner: self.owner, number };
            candidates.extend(
                self.store.survivors(pack, &self.marks, self.is_exact)?.map(|live| (batch::size_bytes(&live), pack)),
            );
        }
        // The emptiest packs go first, to make room for rewriting the others.
        candidates.sort_unstable();
        for (_, pack) in candidates {
            // The mutex is unfair: without a pause, a waiting upload might not get it until the sweep ends.
            std::thread::sleep(Duration::from_millis(1));
            let _changes = lock(&shared.changes);
            // An upload that began meanwhile may rely on chunks that were garbage a moment ago.
            if !self.mark()? {
                return Ok(false);
            }
            if let Some(live) = self.store.survivors(pack, &self.marks, self.is_exact)? {
                *freed += shared.packs.compact(pack, &live)?;
            }
        }
        Ok(true)
    }

    /// Marks the trees that are not marked yet. False if a manifest is corrupt: it might list any chunk.
    fn mark(&mut self) -> Result<bool> {
        for root in self.store.0.catalog.roots(self.owner) {
            if self.roots.insert(root) {
                let Some(tree) = self.store.0.catalog.load(root)? else { return Ok(false) };
                tree.chunks().for_each(|chunk| _ = self.marks.insert(&chunk));
            }
        }
        Ok(true)
    }
}

impl Store {
    /// The pack's live chunks, if it is worth compacting.
    pub(super) fn survivors(&self, pack: PackId, marks: &Marks, is_exact: bool) -> Result<Option<Vec<Chunk>>> {
        let pins = self.0.collector.active_pins(pack.owner);
        let judge = |(bytes, mut live): (u64, Vec<Chunk>)| {
            live.retain(|chunk| marks.contains(chunk) || pins.iter().any(|pins| lock(pins).contains(chunk)));
            let garbage = bytes.saturating_sub(batch::size_bytes(&live) as u64);
            (live.is_empty() || (is_exact && garbage > 0) || garbage * 100 >= bytes * GARBAGE_PERCENT_MIN)
                .then_some(live)
        };
        // Most packs have too little garbage, which their lists show without a lookup of each chunk.
        if !is_exact && judge(self.0.packs.listed(pack)?).is_none() {
            return Ok(None);
        }
        Ok(judge(self.0.packs.contents(pack)?))
    }
}
