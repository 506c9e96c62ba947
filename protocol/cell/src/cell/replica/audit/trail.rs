//! The running digest of a guarded cell's log, at each of its recent entries.

use std::collections::VecDeque;

use bocage_base::id::ContentHash;
use bocage_membership::attestation::chain;
use raft::eraftpb::Entry;

/// Entries at which a voter can compare another's history with its own.
const TRAIL_ENTRIES_MAX: usize = 8_192;

#[derive(Debug)]
pub(super) struct Trail {
    pub(super) anchor: ContentHash,
    /// The index of the first step.
    first: u64,
    /// Never empty.
    steps: VecDeque<Step>,
}

#[derive(Clone, Copy, Debug)]
struct Step {
    link: ContentHash,
    history: ContentHash,
}

/// The epoch in the attestations of a cell with this anchor.
pub(super) fn epoch(anchor: ContentHash) -> u64 {
    u64::from_be_bytes(anchor.0.as_chunks().0[0])
}

impl Trail {
    pub(super) fn new(anchor: ContentHash, index: u64, history: ContentHash) -> Self {
        Self { anchor, first: index, steps: [Step { link: ContentHash::default(), history }].into() }
    }

    /// Hashes the entry as it was received, so that the digest does not depend on how a build decodes it.
    pub(super) fn push(&mut self, entry: &Entry) {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&entry.term.to_be_bytes()).update(&[entry.entry_type as u8]).update(&entry.data);
        let link = ContentHash(*hasher.finalize().as_bytes());
        if self.steps.len() == TRAIL_ENTRIES_MAX {
            self.steps.pop_front();
            self.first += 1;
        }
        self.steps.push_back(Step { link, history: chain(self.history(), link) });
    }

    pub(super) fn index(&self) -> u64 {
        self.first + self.steps.len() as u64 - 1
    }

    pub(super) fn history(&self) -> ContentHash {
        self.steps.back().expect("a trail has a step").history
    }

    pub(super) fn at(&self, index: u64) -> Option<ContentHash> {
        Some(self.step(index)?.history)
    }

    /// The links that lead from one index to a later one.
    pub(super) fn bridge(&self, from: u64, to: u64) -> Option<Vec<ContentHash>> {
        (from..to).map(|index| Some(self.step(index + 1)?.link)).collect()
    }

    fn step(&self, index: u64) -> Option<&Step> {
        self.steps.get(usize::try_from(index.checked_sub(self.first)?).ok()?)
    }
}
