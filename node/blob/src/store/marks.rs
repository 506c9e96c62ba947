//! The chunks that a collection must keep. A false positive only delays freeing a chunk.

use std::collections::HashSet;

use fastbloom::BloomFilter;

use crate::Chunk;

/// The marks of a [`super::ChunkSet`] that are kept exactly. Further ones take 3 to 6 bytes each, in Bloom filters.
const EXACT_MARKS_MAX: usize = 1 << 16;
/// With `FILTER_HASHES`, each full filter has a false positive in about 25,000 chunks.
const FILTER_BITS_PER_CHUNK: usize = 24;
const FILTER_HASHES: u32 = 8;

#[derive(Default)]
pub(super) struct Marks {
    /// By 8 bytes of their hashes.
    exact: HashSet<[u8; 8]>,
    /// The room doubles with every second one. Each has a random seed, so that no false positive lasts.
    filters: Vec<BloomFilter>,
    /// Further chunks that the last filter takes.
    room: usize,
    is_compact: bool,
}

impl Marks {
    pub(super) fn make_compact(&mut self) {
        self.is_compact = true;
    }

    /// False if it was marked already.
    pub(super) fn insert(&mut self, chunk: &Chunk) -> bool {
        if !self.is_compact || self.exact.len() < EXACT_MARKS_MAX {
            return self.exact.insert(key(chunk));
        }
        if self.contains(chunk) {
            return false;
        }
        if self.room == 0 {
            self.room = (4 * EXACT_MARKS_MAX) << (self.filters.len() / 2);
            self.filters.push(BloomFilter::with_num_bits(self.room * FILTER_BITS_PER_CHUNK).hashes(FILTER_HASHES));
        }
        self.room -= 1;
        let newest = self.filters.len() - 1;
        self.filters[newest].insert(&key(chunk));
        true
    }

    pub(super) fn contains(&self, chunk: &Chunk) -> bool {
        self.exact.contains(&key(chunk)) || self.filters.iter().any(|filter| filter.contains(&key(chunk)))
    }
}

fn key(chunk: &Chunk) -> [u8; 8] {
    chunk.hash.0.as_chunks().0[0]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Owner;

    #[test]
    fn compact_marks_forget_no_chunk_and_spare_almost_no_other() {
        let chunk = |number: usize| Chunk::of(Owner([0; 32]), &number.to_le_bytes());
        let (mut marks, count) = (Marks::default(), 6 * EXACT_MARKS_MAX);
        marks.make_compact();
        let new = (0..count).filter(|number| marks.insert(&chunk(*number))).count();
        assert!(marks.filters.len() == 2 && new > count - 200, "{new} of {count}");
        assert!((0..count).all(|number| !marks.insert(&chunk(number))));
        assert!((count..count + 100_000).filter(|number| marks.contains(&chunk(*number))).count() < 100);
    }
}
