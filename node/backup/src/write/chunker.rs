//! Content-defined chunking with a secret gear table, then hashing and compression. All of it blocks.
use std::{collections::HashMap, sync::Mutex};

use bocage_task::lock;
use bytes::Bytes;
use fastcdc::v2020::{Normalization, cut_gear, select_masks};

use crate::{
    WriterKey,
    keys::Key,
    pack::{ChunkId, Pack},
};

const ZSTD_LEVEL: i32 = 3;

pub(super) struct Chunker {
    average_bytes: usize,
    gear: Vec<u64>,
    gear_shifted: Vec<u64>,
    ids: Key,
    /// Every chunk that is stored or on its way, and whether this upload uses it.
    known: Mutex<HashMap<ChunkId, bool>>,
}

pub(super) struct Prepared {
    pub id: ChunkId,
    pub plain_bytes: usize,
    /// `None` for a duplicate.
    pub compressed: Option<Vec<u8>>,
}

impl Chunker {
    pub(super) fn new(key: &WriterKey, average_bytes: usize, base: &[Pack]) -> Self {
        let table: [u8; 256 * 8] = key.derive("gear").hash(b"");
        let gear: Vec<_> = table.as_chunks().0.iter().map(|bytes| u64::from_le_bytes(*bytes)).collect();
        Self {
            average_bytes,
            gear_shifted: gear.iter().map(|value| value << 1).collect(),
            gear,
            ids: key.derive("chunk"),
            known: Mutex::new(base.iter().flat_map(|pack| &pack.chunks).map(|chunk| (chunk.id, false)).collect()),
        }
    }

    /// Twice the largest chunk, so that cutting a batch always makes progress.
    pub(super) fn batch_bytes(&self) -> usize {
        self.average_bytes * 8
    }

    /// The chunks of `bytes`, and the rest, whose end depends on what follows.
    pub(super) fn cut(&self, mut bytes: Bytes, is_last: bool) -> (Vec<Bytes>, Vec<u8>) {
        let (average, gear, shifted) = (self.average_bytes, &self.gear, &self.gear_shifted);
        let (hard, easy) = select_masks(average, Normalization::Level2);
        let mut chunks = Vec::new();
        while !bytes.is_empty() {
            let (_, length) =
                cut_gear(&bytes, average / 4, average, average * 4, hard, easy, hard << 1, easy << 1, gear, shifted);
            if length == bytes.len() && !is_last {
                break;
            }
            chunks.push(bytes.split_to(length));
        }
        let mut rest = Vec::with_capacity(if is_last { 0 } else { self.batch_bytes() });
        rest.extend_from_slice(&bytes);
        (chunks, rest)
    }

    pub(super) fn prepare(&self, chunks: &[Bytes]) -> Vec<Prepared> {
        let mut zstd = zstd::bulk::Compressor::new(ZSTD_LEVEL).expect("the level is valid");
        let prepare = |chunk: &Bytes| {
            let id = self.ids.hash(chunk);
            let is_new = lock(&self.known).insert(id, true).is_none();
            let compressed = is_new.then(|| zstd.compress(chunk).expect("the buffer fits the worst case"));
            Prepared { id, plain_bytes: chunk.len(), compressed }
        };
        chunks.iter().map(prepare).collect()
    }

    /// Reduces `packs` to one copy of each chunk that the upload uses.
    pub(super) fn finish(&self, packs: &mut Vec<Pack>) {
        let mut known = std::mem::take(&mut *lock(&self.known));
        packs.retain_mut(|pack| {
            pack.chunks.retain(|chunk| known.remove(&chunk.id) == Some(true));
            !pack.chunks.is_empty()
        });
        assert!(!known.values().any(|used| *used), "every chunk of an entry is in a pack");
    }
}
