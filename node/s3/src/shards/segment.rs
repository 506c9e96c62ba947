//! A segment's manifest: its key, its chunks and the hashes of its shards. Only replicas see it.
//!
//! A slot's shard is that slot's piece of each chunk, one after another.

use bytes::Bytes;
use minicbor::{Decode, Encode, bytes::ByteArray};

use super::{Coder, Id, SLOTS, piece_bytes};
use crate::{model::Extent, wire};

const FORMAT: u32 = 1;
/// Chunks in one segment of a bucket's cold data. It keeps the manifest below 400 KiB.
pub(crate) const ENTRIES_MAX: usize = 4_096;
/// A chunk that is coded: more than any gateway sends.
pub(crate) const CODED_BYTES_MAX: u32 = (1 << 20) + (4 << 10);

#[derive(Clone, PartialEq, Encode, Decode)]
pub(crate) struct Segment {
    #[n(0)]
    format: u32,
    /// Of two segments with the same chunk, the one with the higher number keeps it.
    #[n(1)]
    pub(crate) sequence: u64,
    #[n(2)]
    key: ByteArray<32>,
    #[n(3)]
    pub(crate) shards: [Id; SLOTS],
    #[n(4)]
    entries: Vec<Entry>,
}

#[derive(Clone, PartialEq, Encode, Decode)]
struct Entry {
    #[n(0)]
    hash: ByteArray<32>,
    #[n(1)]
    chunk_bytes: u32,
    /// Of each slot's piece.
    #[n(2)]
    checks: [ByteArray<8>; SLOTS],
}

/// Codes chunks one by one.
pub(crate) struct Builder {
    segment: Segment,
    coder: Coder,
    hashers: [blake3::Hasher; SLOTS],
}

impl Segment {
    /// `None` unless `bytes` is a sound manifest with this id.
    pub(crate) fn parse(id: &Id, bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes).filter(|it| it.encode().0 == *id)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let this: Self = wire::decode(bytes).ok()?;
        let fits = |it: &Entry| (1..=CODED_BYTES_MAX).contains(&it.chunk_bytes);
        let is_sound = this.format == FORMAT && (1..=ENTRIES_MAX).contains(&this.entries.len());
        (is_sound && this.entries.iter().all(fits)).then_some(this)
    }

    pub(crate) fn encode(&self) -> (Id, Bytes) {
        let bytes = wire::encode(self);
        (Id::from(*blake3::hash(&bytes).as_bytes()), bytes)
    }

    pub(crate) fn chunks(&self) -> impl ExactSizeIterator<Item = Extent> {
        let extent =
            |it: &Entry| Extent { hash: *it.hash, chunk_bytes: it.chunk_bytes, size: it.chunk_bytes.into(), depth: 0 };
        self.entries.iter().map(extent)
    }

    /// The offset and the length of a chunk's piece, in any shard.
    pub(crate) fn piece(&self, index: usize) -> Option<(u64, u32)> {
        let (before, rest) = self.entries.split_at_checked(index)?;
        Some((shard_bytes(before), piece_bytes(rest.first()?.chunk_bytes)))
    }

    pub(crate) fn shard_bytes(&self) -> u64 {
        shard_bytes(&self.entries)
    }

    pub(crate) fn coder(&self) -> Coder {
        Coder::new(&self.key)
    }

    pub(crate) fn is_intact(&self, index: usize, slot: usize, piece: &[u8]) -> bool {
        self.entries.get(index).is_some_and(|it| *it.checks[slot] == self.coder().check(piece))
    }

    /// Given the same chunks, it makes the same segment.
    pub(crate) fn rebuilder(&self) -> Builder {
        Builder::with_key(self.sequence, *self.key)
    }
}

fn shard_bytes(entries: &[Entry]) -> u64 {
    entries.iter().map(|it| u64::from(piece_bytes(it.chunk_bytes))).sum()
}

impl Builder {
    pub(crate) fn new(sequence: u64) -> Self {
        let mut key = [0; 32];
        getrandom::fill(&mut key).expect("the operating system gives randomness");
        Self::with_key(sequence, key)
    }

    fn with_key(sequence: u64, key: [u8; 32]) -> Self {
        let (shards, entries) = ([Id::from([0; 32]); SLOTS], Vec::new());
        let segment = Segment { format: FORMAT, sequence, key: key.into(), shards, entries };
        Self { coder: segment.coder(), segment, hashers: Default::default() }
    }

    /// Returns what to append to each shard. `chunk` must be the verified content of `extent`.
    pub(crate) fn add(&mut self, extent: Extent, chunk: &[u8]) -> [Bytes; SLOTS] {
        let pieces = self.coder.encode(self.segment.entries.len(), chunk);
        for (hasher, piece) in self.hashers.iter_mut().zip(&pieces) {
            hasher.update(piece);
        }
        let checks = pieces.each_ref().map(|piece| self.coder.check(piece).into());
        self.segment.entries.push(Entry { hash: extent.hash.into(), chunk_bytes: extent.chunk_bytes, checks });
        pieces
    }

    pub(crate) fn finish(self) -> Segment {
        Segment { shards: self.hashers.map(|it| Id::from(*it.finalize().as_bytes())), ..self.segment }
    }
}
