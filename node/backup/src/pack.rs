//! A pack is a run of chunks, each compressed and then encrypted with the pack's own key.
use std::ops::Range;

use minicbor::{Decode, Encode};
use ring::aead::Aad;

use crate::{
    keys::{Key, TAG_BYTES, nonce},
    name::PackName,
};

pub(crate) const CHUNK_BYTES_MAX: u32 = 2 << 20;
pub(crate) const PACK_BYTES_MAX: u32 = 16 << 20;

/// A keyed hash of the plaintext.
pub(crate) type ChunkId = [u8; 16];

/// A row of an index.
#[derive(Clone, Encode, Decode)]
pub(crate) struct Pack {
    /// `None` for the pack at the end of a journal entry's manifest.
    #[n(0)]
    pub name: Option<PackName>,
    #[n(1)]
    pub size: u32,
    #[cbor(n(2), with = "minicbor::bytes")]
    pub sealed_key: Vec<u8>,
    /// Only those that the entry uses.
    #[n(3)]
    pub chunks: Vec<Chunk>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub(crate) struct Chunk {
    #[n(0)]
    pub offset: u32,
    #[n(1)]
    pub stored_bytes: u32,
    #[n(2)]
    pub plain_bytes: u32,
    #[cbor(n(3), with = "minicbor::bytes")]
    pub id: ChunkId,
}

/// A pack that is being filled, and is not yet encrypted.
#[derive(Default)]
pub(crate) struct OpenPack {
    pub bytes: Vec<u8>,
    chunks: Vec<Chunk>,
}

impl Pack {
    pub(crate) fn is_valid(&self) -> bool {
        let fits = |chunk: &Chunk| chunk.plain_bytes <= CHUNK_BYTES_MAX && chunk.range().end <= self.size.into();
        self.size <= PACK_BYTES_MAX && self.chunks.iter().all(fits)
    }

    pub(crate) fn live_bytes(&self) -> u64 {
        self.chunks.iter().map(|chunk| u64::from(chunk.stored_bytes)).sum()
    }

    pub(crate) fn object(&self) -> Option<(PackName, u64)> {
        Some((self.name?, self.size.into()))
    }
}

impl Chunk {
    pub(crate) fn range(&self) -> Range<u64> {
        self.offset.into()..u64::from(self.offset) + u64::from(self.stored_bytes)
    }

    /// The plaintext, if it is intact. `bytes` is the part of the pack that starts at `start`.
    pub(crate) fn open(&self, key: &Key, ids: &Key, bytes: &[u8], start: u32) -> Option<Vec<u8>> {
        let mut stored =
            bytes.get(self.offset.checked_sub(start)? as usize..)?.get(..self.stored_bytes as usize)?.to_vec();
        let compressed = key.cipher().open_in_place(nonce(self.offset), Aad::empty(), &mut stored).ok()?;
        let plain = zstd::bulk::decompress(compressed, self.plain_bytes as usize).ok()?;
        (plain.len() == self.plain_bytes as usize && ids.hash(&plain) == self.id).then_some(plain)
    }
}

impl OpenPack {
    pub(crate) fn push(&mut self, id: ChunkId, plain_bytes: usize, compressed: &[u8]) {
        let (offset, stored_bytes) = (narrow(self.bytes.len()), narrow(compressed.len() + TAG_BYTES));
        self.chunks.push(Chunk { offset, stored_bytes, plain_bytes: narrow(plain_bytes), id });
        self.bytes.extend_from_slice(compressed);
        self.bytes.extend([0; TAG_BYTES]);
    }

    pub(crate) fn seal(mut self, name: Option<PackName>, writer: &crate::WriterKey) -> (Pack, Vec<u8>) {
        let (key, sealed_key) = writer.data_key();
        let cipher = key.cipher();
        for chunk in &self.chunks {
            let stored = &mut self.bytes[chunk.offset as usize..][..chunk.stored_bytes as usize];
            let (body, room) = stored.split_at_mut(stored.len() - TAG_BYTES);
            let tag = cipher.seal_in_place_separate_tag(nonce(chunk.offset), Aad::empty(), body);
            room.copy_from_slice(tag.expect("a chunk is under 64 GiB").as_ref());
        }
        (Pack { name, size: narrow(self.bytes.len()), sealed_key, chunks: self.chunks }, self.bytes)
    }
}

pub(crate) fn narrow(length: usize) -> u32 {
    length.try_into().expect("packs and the sections of a manifest are under 4 GiB")
}
