//! The bytes of a segment, sector by sector. A log that grows is never moved, and zeros take no memory: disks are a tenth of a large mesh's.

/// What a disk writes whole or not at all.
pub(super) const SECTOR_BYTES: usize = 512;

/// See the module. What was never written reads as zeros.
#[derive(Debug, Default)]
pub(super) struct Sectors {
    /// Each without the zeros at its end.
    sectors: Vec<Box<[u8]>>,
    written: u64,
}

impl Sectors {
    /// Nothing was written from this offset on.
    pub(super) const fn written(&self) -> u64 {
        self.written
    }

    pub(super) fn write(&mut self, offset: u64, bytes: &[u8]) {
        self.written = self.written.max(offset + bytes.len() as u64);
        self.sectors.resize_with(index(self.written).div_ceil(SECTOR_BYTES), Box::default);
        for number in touched(offset, bytes) {
            let (kept, mut whole) = (&mut self.sectors[number], [0; SECTOR_BYTES]);
            whole[..kept.len()].copy_from_slice(kept);
            lay(bytes, offset, &mut whole, start(number));
            let zeros = whole.rchunks_exact(WORD.len()).take_while(|word| **word == WORD).count() * WORD.len();
            *kept = whole[..SECTOR_BYTES - zeros].into();
        }
    }

    /// Reads into bytes that are all zero.
    pub(super) fn read(&self, offset: u64, into: &mut [u8]) {
        for number in touched(offset, into) {
            let Some(kept) = self.sectors.get(number) else { return };
            lay(kept, start(number), into, offset);
        }
    }
}

/// Zeros are left out by these.
const WORD: [u8; 16] = [0; 16];

/// Copies what two stretches of a segment have in common, from the one at `from_at` into the one at `into_at`.
pub(super) fn lay(from: &[u8], from_at: u64, into: &mut [u8], into_at: u64) {
    let (first, end) = (from_at.max(into_at), (from_at + from.len() as u64).min(into_at + into.len() as u64));
    if first < end {
        into[index(first - into_at)..index(end - into_at)]
            .copy_from_slice(&from[index(first - from_at)..index(end - from_at)]);
    }
}

/// The sectors in which so many bytes lie.
fn touched(offset: u64, bytes: &[u8]) -> std::ops::Range<usize> {
    index(offset) / SECTOR_BYTES..(index(offset) + bytes.len()).div_ceil(SECTOR_BYTES)
}

const fn start(sector: usize) -> u64 {
    (sector * SECTOR_BYTES) as u64
}

fn index(offset: u64) -> usize {
    usize::try_from(offset).expect("segments are smaller than memory")
}

#[cfg(test)]
mod tests {
    use bocage_protocol::random::Seed;

    use super::*;

    #[test]
    fn sectors_read_as_one_piece_of_memory_would() {
        let mut rng = Seed([1; 32]).rng();
        let (mut sectors, mut plain) = (Sectors::default(), vec![0_u8; 8_000]);
        for _ in 0..2_000 {
            let (offset, len) = (rng.below(4_000), index(rng.below(1_500)));
            let per_mille = [0, 5, 900][index(rng.below(3))];
            let bytes: Vec<u8> = (0..len).map(|_| u8::from(rng.chance(per_mille))).collect();
            sectors.write(offset, &bytes);
            plain[index(offset)..][..len].copy_from_slice(&bytes);
            let (offset, mut read) = (rng.below(6_000), vec![0; index(rng.below(2_000))]);
            sectors.read(offset, &mut read);
            assert_eq!(read, plain[index(offset)..][..read.len()]);
        }
    }

    #[test]
    fn zeros_take_no_memory() {
        let mut sectors = Sectors::default();
        sectors.write(0, &[&[7; 10][..], &[0; 4_086]].concat());
        assert_eq!(sectors.sectors.iter().map(|sector| sector.len()).sum::<usize>(), WORD.len());
        assert_eq!(sectors.written(), 4_096);
    }
}
