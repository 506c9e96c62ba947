//! A frame: the unit that is on disk whole or not at all, and what lets replay tell a torn tail from rot.
//!
//! ```text
//! 0   magic u32 · payload length u32
//! 8   seq u64       counts the frames of a disk's life, without gaps
//! 16  synced u64    the highest seq that was known durable when this frame was written
//! 24  life u64      the boot that wrote it
//! 32  previous [8]  the header check of the frame before
//! 40  check [16]    over the payload
//! 56  check [8]     over the 56 bytes above, the segment and the offset
//! 64  payload, zeros up to a multiple of 8
//! ```
//!
//! *A bad frame is rot if a later good frame says that it was synced, else it is the tail of a crash.* The idea is that
//! of protocol-aware recovery (Alagappan and others, FAST '18): cutting a log at the first bad frame, as is usual,
//! forgets votes and acknowledged entries when the disk has rotted.
//!
//! Frames that an earlier life left beyond a torn tail chain to another predecessor, so they are never taken for new ones.
//!
//! Checks are BLAKE3 keyed with a secret of the disk, cut to 16 and 8 bytes. CRC32C would be faster (a 4 KiB frame: 0.3
//! against 3 µs, beside an fdatasync of 150 µs), but anybody can compute one: a tenant could store a value that looks
//! like a frame and have it found when replay searches behind a bad one.
use super::{io::SegmentId, segment::index};

/// Bytes before the payload.
pub(super) const HEADER_BYTES: u64 = 64;
/// Frames start at multiples of it.
const ALIGN: u64 = 8;
/// The shortest frame: bounds how many can have been in a stretch that no longer reads.
pub(super) const FRAME_BYTES_MIN: u64 = HEADER_BYTES + ALIGN;

const MAGIC: [u8; 4] = *b"bfr1";

/// See [`super::segment::Identity::key`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Key(pub(super) [u8; 32]);

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Key(..)")
    }
}

/// A frame's header check: names it to its successor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Check([u8; 8]);

/// What a frame says of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) seq: u64,
    pub(super) synced: u64,
    pub(super) life: u64,
    pub(super) previous: Check,
}

/// A whole frame, its checks verified.
#[derive(Clone, Copy, Debug)]
pub(super) struct Frame<'a> {
    pub(super) offset: u64,
    /// Where the next one starts.
    pub(super) end: u64,
    pub(super) header: Header,
    pub(super) check: Check,
    pub(super) payload: &'a [u8],
}

/// A stretch of a segment as read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stretch<'a> {
    pub(super) key: Key,
    pub(super) segment: SegmentId,
    /// Where `bytes` start in the segment.
    pub(super) base: u64,
    pub(super) bytes: &'a [u8],
}

/// Bytes that a frame with such a payload takes.
pub(super) fn frame_bytes(payload: usize) -> u64 {
    (HEADER_BYTES + payload as u64).next_multiple_of(ALIGN)
}

/// Appends a frame to `out`, which will be written so that the frame starts at `offset`.
pub(super) fn seal(
    key: Key,
    segment: SegmentId,
    offset: u64,
    header: Header,
    payload: &[u8],
    out: &mut Vec<u8>,
) -> Check {
    let start = out.len();
    out.resize(start + index(HEADER_BYTES), 0);
    out.extend_from_slice(payload);
    seal_in_place(key, segment, offset, header, start, out)
}

/// Makes a frame of `out[start..]`, which is room for the header and then the payload. It will be written at `offset`.
pub(super) fn seal_in_place(
    key: Key,
    segment: SegmentId,
    offset: u64,
    header: Header,
    start: usize,
    out: &mut Vec<u8>,
) -> Check {
    let (fields, payload) = out[start..].split_at_mut(index(HEADER_BYTES));
    let len = u32::try_from(payload.len()).expect("a payload is shorter than SEGMENT_BYTES_MAX");
    fields[..4].copy_from_slice(&MAGIC);
    fields[4..8].copy_from_slice(&len.to_le_bytes());
    fields[8..32].copy_from_slice([header.seq, header.synced, header.life].map(u64::to_le_bytes).as_flattened());
    fields[32..40].copy_from_slice(&header.previous.0);
    fields[40..56].copy_from_slice(&payload_check(key, payload));
    let check = header_check(key, segment, offset, &fields[..56]);
    fields[56..].copy_from_slice(&check.0);
    out.resize(start + index(frame_bytes(len as usize)), 0);
    check
}

impl<'a> Stretch<'a> {
    /// What the frame at `offset` says of itself, if that reads, whatever became of its payload.
    pub(super) fn header(&self, offset: u64) -> Option<Header> {
        let fields = self.fields(offset)?;
        if fields[..4] != MAGIC || fields[56..64] != header_check(self.key, self.segment, offset, &fields[..56]).0 {
            return None;
        }
        let number = |at: usize| Some(u64::from_le_bytes(fields[at..at + 8].try_into().ok()?));
        let previous = Check(fields[32..40].try_into().ok()?);
        Some(Header { seq: number(8)?, synced: number(16)?, life: number(24)?, previous })
    }

    /// Whether what stands at `offset` was the frame before `next`. Of a header that has rotted, the check or what it is over may be left.
    /// The length must be too: a write that went astray bears its check to another place.
    pub(super) fn precedes(&self, offset: u64, next: &Frame<'_>) -> bool {
        let (Some(fields), named) = (self.fields(offset), next.header.previous) else { return false };
        let is_named =
            fields[56..64] == named.0 || header_check(self.key, self.segment, offset, &fields[..56]) == named;
        is_named && offset + frame_bytes(payload_bytes(fields)) == next.offset
    }

    /// The bytes of a header at `offset`.
    fn fields(&self, offset: u64) -> Option<&'a [u8]> {
        let start = index(offset.checked_sub(self.base)?);
        self.bytes.get(start..start.checked_add(index(HEADER_BYTES))?)
    }

    /// The frame at `offset`, if a whole one is there.
    pub(super) fn read(&self, offset: u64) -> Option<Frame<'a>> {
        let header = self.header(offset)?;
        let (fields, rest) = self.bytes[index(offset - self.base)..].split_at(index(HEADER_BYTES));
        let len = payload_bytes(fields);
        let payload = rest.get(..len)?;
        if fields[40..56] != payload_check(self.key, payload) {
            return None;
        }
        let check = Check(fields[56..64].try_into().ok()?);
        Some(Frame { offset, end: offset + frame_bytes(len), header, check, payload })
    }

    /// All whole frames at or behind `offset`, in order, whatever stands between them.
    pub(super) fn search(self, offset: u64) -> impl Iterator<Item = Frame<'a>> {
        let mut at = offset.max(self.base);
        std::iter::from_fn(move || {
            loop {
                at = self.next_magic(at)?;
                if let Some(frame) = self.read(at) {
                    at = frame.end;
                    return Some(frame);
                }
                at += ALIGN;
            }
        })
    }

    fn next_magic(&self, from: u64) -> Option<u64> {
        // Most of an open segment is zeros. Comparing whole blocks is fast in an unoptimised build too.
        const ZEROS: &[u8] = &[0; 4096];
        let blocks = self.bytes.get(index(from - self.base)..)?.chunks_exact(ZEROS.len());
        let from = from + (blocks.take_while(|block| *block == ZEROS).count() * ZEROS.len()) as u64;
        let start = index(from - self.base);
        let words = self.bytes.get(start..)?.chunks_exact(index(ALIGN));
        let skipped = words.take_while(|word| word[..4] != MAGIC).count();
        let at = from + skipped as u64 * ALIGN;
        (index(at - self.base) + index(HEADER_BYTES) <= self.bytes.len()).then_some(at)
    }
}

/// As a header says.
fn payload_bytes(fields: &[u8]) -> usize {
    u32::from_le_bytes([fields[4], fields[5], fields[6], fields[7]]) as usize
}

fn payload_check(key: Key, payload: &[u8]) -> [u8; 16] {
    let mut check = [0; 16];
    check.copy_from_slice(&blake3::keyed_hash(&key.0, payload).as_bytes()[..16]);
    check
}

fn header_check(key: Key, segment: SegmentId, offset: u64, fields: &[u8]) -> Check {
    let mut hasher = blake3::Hasher::new_keyed(&key.0);
    hasher.update(fields).update(&segment.0.to_le_bytes()).update(&offset.to_le_bytes());
    let mut check = [0; 8];
    check.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
    Check(check)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Key = Key([9; 32]);

    fn two_frames() -> (Vec<u8>, u64) {
        let mut out = Vec::new();
        let header = Header { seq: 5, synced: 4, life: 2, previous: Check::default() };
        let previous = seal(KEY, SegmentId(1), 4096, header, b"the first", &mut out);
        let second = 4096 + out.len() as u64;
        seal(KEY, SegmentId(1), second, Header { seq: 6, previous, ..header }, b"", &mut out);
        (out, second)
    }

    fn stretch(bytes: &[u8]) -> Stretch<'_> {
        Stretch { key: KEY, segment: SegmentId(1), base: 4096, bytes }
    }

    #[test]
    fn frames_read_back_and_chain() {
        let (bytes, second) = two_frames();
        let first = stretch(&bytes).read(4096).unwrap();
        assert_eq!((first.payload, first.header.seq, first.end), (b"the first".as_slice(), 5, second));
        assert_eq!(stretch(&bytes).read(second).unwrap().header.previous, first.check);
    }

    #[test]
    fn any_flipped_bit_makes_a_frame_unreadable_but_not_its_neighbour() {
        let (bytes, second) = two_frames();
        for bit in 0..(64 + 9) * 8 {
            let mut rotten = bytes.clone();
            rotten[bit / 8] ^= 1 << (bit % 8);
            assert!(stretch(&rotten).read(4096).is_none(), "bit {bit}");
            let found: Vec<u64> = stretch(&rotten).search(4096).map(|frame| frame.offset).collect();
            assert_eq!(found, [second]);
        }
    }

    #[test]
    fn a_frame_that_strayed_to_another_place_or_disk_is_not_one() {
        let (bytes, _) = two_frames();
        assert!(Stretch { base: 8192, ..stretch(&bytes) }.read(8192).is_none());
        assert!(Stretch { segment: SegmentId(2), ..stretch(&bytes) }.read(4096).is_none());
        assert!(Stretch { key: Key([8; 32]), ..stretch(&bytes) }.read(4096).is_none());
    }

    #[test]
    fn a_frame_precedes_the_next_only_where_it_was_written() {
        let (bytes, second) = two_frames();
        let next = stretch(&bytes).read(second).expect("it was sealed just above");
        assert!(stretch(&bytes).precedes(4096, &next));
        assert!(!Stretch { base: 2048, ..stretch(&bytes) }.precedes(2048, &next));
    }

    #[test]
    fn a_search_finds_a_frame_after_any_run_of_zeros() {
        for zeros in [0, 8, 4088, 4096, 4104, 3 * 4096] {
            let mut bytes = vec![0; index(zeros)];
            let header = Header { seq: 5, synced: 4, life: 2, previous: Check::default() };
            seal(KEY, SegmentId(1), 4096 + zeros, header, b"payload", &mut bytes);
            bytes.extend([0; 2 * 4096]);
            let found: Vec<u64> = stretch(&bytes).search(4096).map(|frame| frame.offset).collect();
            assert_eq!(found, [4096 + zeros]);
        }
    }

    #[test]
    fn cut_short_bytes_are_no_frame() {
        let (bytes, _) = two_frames();
        for len in 0..73 {
            assert!(stretch(&bytes[..len]).read(4096).is_none());
            assert_eq!(stretch(&bytes[..len]).search(4096).count(), 0);
        }
    }
}
