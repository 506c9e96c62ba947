//! One chunk as six pieces: AES-256-GCM, and then a Reed-Solomon code over the ciphertext.
//!
//! It is deterministic for a segment's key, so any replica can check or rebuild a shard.

use std::collections::BTreeMap;

use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

use super::{NEEDED, SLOTS};

const TAG_BYTES: usize = 16;

/// Proves a piece intact. It is keyed, so a holder cannot search for a collision.
pub(super) type Check = [u8; 8];

pub(crate) struct Coder {
    cipher: LessSafeKey,
    check_key: [u8; 32],
}

/// The code needs pieces of one even length.
pub(crate) const fn piece_bytes(chunk_bytes: u32) -> u32 {
    (chunk_bytes + 16).div_ceil(8) * 2
}

impl Coder {
    pub(super) fn new(key: &[u8; 32]) -> Self {
        let cipher = UnboundKey::new(&AES_256_GCM, &blake3::derive_key("bocage shards 1 cipher", key));
        Self {
            cipher: LessSafeKey::new(cipher.expect("the key has 32 bytes")),
            check_key: blake3::derive_key("bocage shards 1 check", key),
        }
    }

    /// `index` is the chunk's place in its segment.
    pub(super) fn encode(&self, index: usize, chunk: &[u8]) -> [Bytes; SLOTS] {
        let size = piece_bytes(u32::try_from(chunk.len()).expect("chunks are small")) as usize;
        let mut text = Vec::with_capacity(size * NEEDED);
        text.extend_from_slice(chunk);
        self.cipher.seal_in_place_append_tag(nonce(index), Aad::empty(), &mut text).expect("chunks are small");
        text.resize(size * NEEDED, 0);
        let parity = reed_solomon_simd::encode(NEEDED, SLOTS - NEEDED, text.chunks(size));
        let (mut text, mut parity) = (Bytes::from(text), parity.expect("the pieces have one even length").into_iter());
        std::array::from_fn(
            |slot| if slot < NEEDED { text.split_to(size) } else { parity.next().unwrap_or_default().into() },
        )
    }

    /// `pieces` is by slot. `None` if they are too few, or not those of this chunk.
    pub(crate) fn decode(&self, index: usize, chunk_bytes: u32, pieces: &BTreeMap<usize, Bytes>) -> Option<Bytes> {
        let data = pieces.range(..NEEDED).map(|(slot, piece)| (*slot, piece));
        let parity = pieces.range(NEEDED..).map(|(slot, piece)| (slot - NEEDED, piece));
        let restored = reed_solomon_simd::decode(NEEDED, SLOTS - NEEDED, data, parity).ok()?;
        let piece = |slot| pieces.get(&slot).map(|it| &it[..]).or_else(|| restored.get(&slot).map(Vec::as_slice));
        let mut text = (0..NEEDED).map(piece).collect::<Option<Vec<_>>>()?.concat();
        let sealed = text.get_mut(..chunk_bytes as usize + TAG_BYTES)?;
        self.cipher.open_in_place(nonce(index), Aad::empty(), sealed).ok()?;
        text.truncate(chunk_bytes as usize);
        Some(text.into())
    }

    pub(super) fn check(&self, piece: &[u8]) -> Check {
        blake3::keyed_hash(&self.check_key, piece).as_bytes().as_chunks().0[0]
    }
}

fn nonce(index: usize) -> Nonce {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&(index as u64).to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_four_pieces_give_the_chunk_back_and_three_do_not() {
        let coder = Coder::new(&[1; 32]);
        for size in [1, 47, 48, 49, 70_001] {
            let chunk: Bytes = (0..=250).cycle().take(size as usize).collect();
            let pieces = coder.encode(3, &chunk);
            assert!(pieces.iter().all(|it| it.len() == piece_bytes(size) as usize));
            for kept in 0..1_u8 << SLOTS {
                let some = pieces.iter().cloned().enumerate().filter(|(slot, _)| kept >> slot & 1 == 1).collect();
                assert_eq!(coder.decode(3, size, &some), (kept.count_ones() >= 4).then(|| chunk.clone()));
                assert_eq!(coder.decode(4, size, &some), None);
            }
        }
    }

    /// Shards on disk depend on the library's exact code.
    #[test]
    fn the_pieces_stay_the_same_across_releases() {
        let pieces = Coder::new(&[1; 32]).encode(3, &[7; 1_001]);
        assert_eq!(&blake3::hash(&pieces.concat()).to_hex()[..16], "4a2b03fd319171a0");
    }
}
