//! An extent row maps 32 consecutive blocks of a file to their slots and checksums.
use std::ops::Range;

use crate::{
    batch::{Key, table},
    codec::{Data, Sum, number, small},
};

pub(crate) const EXTENT_BLOCKS: u64 = 32;
const POINTER_BYTES: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pointer {
    /// Slots count from 1, and 0 stands for a hole in a row.
    pub slot: u64,
    pub sum: Sum,
}

impl Pointer {
    /// A block of zeros counts towards the volume's size but takes no slot.
    pub(super) const ZEROS: Self = Self { slot: u64::MAX, sum: [0; 16] };

    fn parse(bytes: &[u8]) -> Option<Self> {
        let slot = number(bytes);
        (slot != 0).then_some(Self { slot, sum: *bytes.last_chunk()? })
    }
}

/// The key of the row that covers a block.
pub(super) fn key_of(block: Key) -> Key {
    Key { table: table::EXTENT, index: block.index / EXTENT_BLOCKS, ..block }
}

/// The keys of the rows that cover the blocks from `first` up to `end`.
pub(crate) fn keys_of(first: Key, end: u64) -> Range<Key> {
    key_of(first)..key_of(first).at(end.div_ceil(EXTENT_BLOCKS))
}

/// The allocated blocks of a row whose numbers are `within` the range. Other kinds of row have none.
pub(crate) fn pointers(key: Key, row: &Data, within: Range<u64>) -> impl Iterator<Item = (Key, Pointer)> {
    let count = if key.table == table::EXTENT { row.0.len() / POINTER_BYTES } else { 0 };
    let first = key.index.saturating_mul(EXTENT_BLOCKS);
    (first.max(within.start)..(first + count as u64).min(within.end)).filter_map(move |index| {
        Some((Key { table: table::BLOCK, index, ..key }, Pointer::parse(&row.0[place(index)])?))
    })
}

pub(crate) const ALL: Range<u64> = 0..u64::MAX;

fn place(block: u64) -> Range<usize> {
    let start = small(block % EXTENT_BLOCKS) * POINTER_BYTES;
    start..start + POINTER_BYTES
}

/// A row that is being changed.
pub(super) struct Extent(Vec<u8>);

impl Extent {
    pub(super) fn new(row: Option<&Data>) -> Self {
        let row = row.map_or(&[][..], |row| &row.0);
        let mut bytes = vec![0; row.len().max(place(EXTENT_BLOCKS - 1).end)];
        bytes[..row.len()].copy_from_slice(row);
        Self(bytes)
    }

    pub(super) fn replace(&mut self, block: u64, pointer: Option<Pointer>) -> Option<Pointer> {
        let bytes = &mut self.0[place(block)];
        let old = Pointer::parse(bytes);
        let Pointer { slot, sum } = pointer.unwrap_or(Pointer { slot: 0, sum: [0; 16] });
        bytes[..8].copy_from_slice(&slot.to_le_bytes());
        bytes[8..].copy_from_slice(&sum);
        old
    }

    /// The row without its trailing holes.
    pub(super) fn finish(self) -> Option<Data> {
        let last = self.0.chunks_exact(POINTER_BYTES).rposition(|bytes| number(bytes) != 0)?;
        Some(Data::copy(&self.0[..(last + 1) * POINTER_BYTES]))
    }
}
