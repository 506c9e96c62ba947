//! Allocates the slots of the block file. A block is never overwritten: its slot is reused only when neither the last
//! checkpoint nor any view refers to it.
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::Range,
};

use super::index::{Changes, Rows};
use crate::{
    batch::{Key, table},
    codec::{Data, decode},
};

const FREE: Key = Key::new(0, 0, table::FREE);
const WORD: u64 = 64;

/// A sparse bitmap, by word number.
#[derive(Clone, Default)]
pub(super) struct SlotSet(BTreeMap<u64, u64>);

impl SlotSet {
    fn word(&self, word: u64) -> u64 {
        self.0.get(&word).copied().unwrap_or(0)
    }

    fn add(&mut self, word: u64, bits: u64) {
        if bits != 0 {
            *self.0.entry(word).or_default() |= bits;
        }
    }

    fn remove(&mut self, word: u64, bits: u64) {
        match self.word(word) & !bits {
            0 => self.0.remove(&word),
            rest => self.0.insert(word, rest),
        };
    }
}

#[derive(Default)]
pub(super) struct Slots {
    /// The first slot that has never been used.
    pub end: u64,
    usable: SlotSet,
    /// Released since the last checkpoint began.
    released: SlotSet,
    /// Free on disk, but visible to a view.
    pinned: SlotSet,
    /// For each view, the slots allocated after it, which it cannot refer to.
    views: BTreeMap<u64, SlotSet>,
    /// Words that differ from their rows.
    dirty: BTreeSet<u64>,
    /// Words whose space may not have been returned to the host yet.
    untrimmed: BTreeSet<u64>,
}

impl Slots {
    pub(super) fn load(rows: &Rows, end: u64) -> io::Result<Self> {
        let mut usable = SlotSet::default();
        rows.each(FREE..FREE.at(u64::MAX), |key, row| decode(&row.0).map(|bits| usable.add(key.index, bits)))?;
        Ok(Self { end, untrimmed: usable.0.keys().copied().collect(), usable, ..Self::default() })
    }

    pub(super) fn allocate(&mut self) -> u64 {
        let slot = if let Some((&word, bits)) = self.usable.0.first_key_value() {
            let bit = bits.trailing_zeros();
            self.usable.remove(word, 1 << bit);
            self.dirty.insert(word);
            word * WORD + u64::from(bit)
        } else {
            self.end += 1;
            self.end - 1
        };
        for later in self.views.values_mut() {
            later.add(slot / WORD, 1 << (slot % WORD));
        }
        slot
    }

    pub(super) fn release(&mut self, slot: u64) {
        self.released.add(slot / WORD, 1 << (slot % WORD));
    }

    /// Adds the free list to a checkpoint. Returns the slots to `reclaim` once that is durable.
    pub(super) fn save(&mut self, changes: &mut Changes) -> SlotSet {
        for word in std::mem::take(&mut self.dirty).into_iter().chain(self.released.0.keys().copied()) {
            let bits = self.usable.word(word) | self.released.word(word) | self.pinned.word(word);
            changes.insert(FREE.at(word), (bits != 0).then(|| Data::of(&bits)));
        }
        std::mem::take(&mut self.released)
    }

    pub(super) fn reclaim(&mut self, slots: SlotSet) {
        for (word, bits) in slots.0 {
            let unseen = self.views.values().fold(bits, |bits, later| bits & later.word(word));
            self.usable.add(word, unseen);
            self.pinned.add(word, bits & !unseen);
            self.untrimmed.insert(word);
        }
    }

    pub(super) fn pin(&mut self) -> u64 {
        let view = self.views.last_key_value().map_or(0, |(last, _)| last + 1);
        self.views.insert(view, SlotSet::default());
        view
    }

    pub(super) fn unpin(&mut self, view: u64) {
        self.views.remove(&view);
        let pinned = std::mem::take(&mut self.pinned);
        self.reclaim(pinned);
    }

    /// A run of free slots whose space can go back to the host.
    pub(super) fn next_to_trim(&mut self) -> Option<Range<u64>> {
        let word = std::iter::from_fn(|| self.untrimmed.pop_last()).find(|word| self.usable.word(*word) == u64::MAX)?;
        Some(word * WORD..(word + 1) * WORD)
    }
}
