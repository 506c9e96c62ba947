//! Finds a chunk among a replica's segments, in 18 bytes of memory for each chunk.

use std::{cmp::Reverse, collections::BTreeMap, ops::Range};

use crate::{
    model::Extent,
    shards::{ENTRIES_MAX, Id, SLOTS, Segment},
};

/// Segments of one bucket. Further cold data keeps its three copies.
const SEGMENTS_MAX: usize = 16_384;
/// Coded chunks of one bucket. Further cold data keeps its three copies.
const CODED_CHUNKS_MAX: usize = 4 << 20;

/// It is replaced as a whole, so a pass can keep the one that it began with.
#[derive(Default)]
pub(super) struct Catalog {
    /// By a number that is reused once its segment is gone.
    segments: BTreeMap<u16, Summary>,
    numbers: BTreeMap<Id, u16>,
    /// Sorted by key.
    entries: Vec<Entry>,
}

#[derive(Clone, Copy)]
pub(super) struct Summary {
    pub(super) id: Id,
    pub(super) sequence: u64,
    pub(super) shards: [Id; SLOTS],
    pub(super) shard_bytes: u64,
    pub(super) chunks: usize,
    /// The sum of its entries' sizes.
    pub(super) kib: u64,
}

#[derive(Clone, Copy)]
struct Entry {
    /// The start of the chunk's hash.
    key: [u8; 12],
    segment: u16,
    index: u16,
    kib: u16,
}

/// A chunk in a segment.
pub(super) struct Place<'a> {
    pub(super) segment: &'a Summary,
    pub(super) index: usize,
    pub(super) kib: u64,
}

impl Catalog {
    /// It takes the manifests one at a time, because all together would be much larger than the catalog.
    pub(super) fn with(&self, added: impl IntoIterator<Item = (Id, Segment)>) -> Self {
        let (mut segments, mut numbers, mut entries) = (self.segments.clone(), self.numbers.clone(), Vec::new());
        let free = (0..=u16::MAX).filter(|number| !self.segments.contains_key(number));
        for ((id, segment), number) in added.into_iter().filter(|(id, _)| !self.numbers.contains_key(id)).zip(free) {
            let entry = |(chunk, index): (Extent, u16)| {
                let kib = u16::try_from(chunk.chunk_bytes.div_ceil(1 << 10)).unwrap_or(u16::MAX);
                Entry { key: key(&chunk), segment: number, index, kib }
            };
            let before = entries.len();
            entries.extend(segment.chunks().zip(0..).map(entry));
            let (chunks, kib) = (entries.len() - before, entries[before..].iter().map(|it| u64::from(it.kib)).sum());
            let (sequence, shards, shard_bytes) = (segment.sequence, segment.shards, segment.shard_bytes());
            segments.insert(number, Summary { id, sequence, shards, shard_bytes, chunks, kib });
            numbers.insert(id, number);
        }
        entries.sort_unstable_by_key(|it| it.key);
        Self { segments, numbers, entries: merge(&self.entries, &entries) }
    }

    pub(super) fn without(&self, id: &Id) -> Self {
        let (mut segments, mut numbers) = (self.segments.clone(), self.numbers.clone());
        let number = numbers.remove(id);
        segments.retain(|it, _| Some(*it) != number);
        let mut entries = Vec::with_capacity(self.entries.len() - self.summary(id).map_or(0, |it| it.chunks));
        entries.extend(self.entries.iter().filter(|it| Some(it.segment) != number));
        Self { segments, numbers, entries }
    }

    /// How many further segments are sure to fit.
    pub(super) fn room(&self) -> usize {
        let by_chunks = CODED_CHUNKS_MAX.saturating_sub(self.entries.len()) / ENTRIES_MAX;
        by_chunks.min(SEGMENTS_MAX.saturating_sub(self.segments.len()))
    }

    pub(super) fn summaries(&self) -> impl ExactSizeIterator<Item = &Summary> {
        self.segments.values()
    }

    pub(super) fn summary(&self, id: &Id) -> Option<&Summary> {
        self.segments.get(self.numbers.get(id)?)
    }

    pub(super) fn positions(&self) -> usize {
        self.entries.len()
    }

    /// A number below [`Self::positions`] if the chunk is coded.
    pub(super) fn position(&self, chunk: &Extent) -> Option<usize> {
        let first = self.entries.partition_point(|it| it.key < key(chunk));
        self.entries.get(first).filter(|it| it.key == key(chunk)).map(|_| first)
    }

    /// Every place of the chunk at this position, in the order in which segments keep it.
    pub(super) fn places(&self, position: usize) -> Vec<Place<'_>> {
        let place =
            |it: &Entry| Place { segment: &self.segments[&it.segment], index: it.index.into(), kib: it.kib.into() };
        let mut places: Vec<_> = self.entries[self.equal(position)].iter().map(place).collect();
        places.sort_by_key(|it| Reverse((it.segment.sequence, it.segment.id)));
        places
    }

    fn equal(&self, first: usize) -> Range<usize> {
        first..first + self.entries[first..].iter().take_while(|it| it.key == self.entries[first].key).count()
    }
}

/// Allocates once, because a list that grew and was sorted again would take several times its size meanwhile.
fn merge(mut old: &[Entry], new: &[Entry]) -> Vec<Entry> {
    let mut all = Vec::with_capacity(old.len() + new.len());
    for entry in new {
        let (before, after) = old.split_at(old.partition_point(|it| it.key <= entry.key));
        all.extend_from_slice(before);
        all.push(*entry);
        old = after;
    }
    all.extend_from_slice(old);
    all
}

fn key(chunk: &Extent) -> [u8; 12] {
    chunk.hash.as_chunks().0[0]
}
