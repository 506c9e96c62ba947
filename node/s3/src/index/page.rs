//! One immutable page of the index's B+tree, stored as a chunk.

use std::ops::Range;

use bytes::Bytes;
use minicbor::{Decode, Encode, bytes::ByteSlice};

use crate::{Row, model::Extent, wire};

/// Levels of pages above the leaves: enough for any bucket, even with two links in each page.
const HEIGHT_MAX: u8 = 48;

/// In a leaf, a row's [`key_of`] and value. In other pages, the last key below a child and the child's extent.
pub(crate) type Entry = (Bytes, Bytes);

pub(crate) struct Page {
    /// 0 for a leaf.
    pub(crate) height: u8,
    data: Bytes,
    /// Where each entry's key and value are in `data`. Not empty, and in the order of the keys.
    spans: Box<[[Span; 2]]>,
}

#[derive(Clone, Copy)]
struct Span {
    start: u32,
    length: u32,
}

/// A page, and what its parent requires of it.
#[derive(Clone)]
pub(crate) struct Link {
    pub(crate) extent: Extent,
    /// Its height and last key. `None` for the root.
    pub(crate) place: Option<(u8, Bytes)>,
}

#[derive(Encode, Decode)]
struct EncodedPage<'a> {
    #[n(0)]
    height: u8,
    #[b(1)]
    entries: Vec<(&'a ByteSlice, &'a ByteSlice)>,
}

impl Page {
    pub(super) fn encode(height: u8, entries: &[Entry]) -> Bytes {
        let entries = entries.iter().map(|(key, value)| (key[..].into(), value[..].into())).collect();
        wire::encode(&EncodedPage { height, entries })
    }

    pub(crate) fn decode(data: &Bytes) -> Option<Self> {
        let EncodedPage { height, entries } = minicbor::decode(data).ok()?;
        let is_sound = height <= HEIGHT_MAX && !entries.is_empty() && entries.is_sorted_by(|a, b| a.0[..] < b.0[..]);
        let mut spans = Vec::with_capacity(entries.len());
        for (key, value) in entries {
            spans.push([Span::of(key, data)?, Span::of(value, data)?]);
        }
        is_sound.then(|| Self { height, data: data.clone(), spans: spans.into() })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.data.len() + size_of_val(&*self.spans)
    }

    pub(super) fn last_key(&self) -> &[u8] {
        &self.data[self.spans[self.spans.len() - 1][0].range()]
    }

    pub(crate) fn entries(&self) -> impl DoubleEndedIterator<Item = Entry> + ExactSizeIterator {
        self.from(&[])
    }

    /// The entries from this key on. They share the page's memory.
    pub(super) fn from(&self, key: &[u8]) -> impl DoubleEndedIterator<Item = Entry> + ExactSizeIterator + use<'_> {
        let first = self.spans.partition_point(|[other, _]| &self.data[other.range()] < key);
        self.spans[first..].iter().map(|spans| spans.map(|it| self.data.slice(it.range())).into())
    }

    /// For an entry of a page above the leaves. An extent that does not decode leads to a page that is lost.
    pub(super) fn link(&self, (last, extent): Entry) -> Link {
        let extent = Extent { depth: 0, ..wire::decode(&extent).unwrap_or_default() };
        Link { extent, place: Some((self.height - 1, last)) }
    }

    /// For a page above the leaves.
    pub(crate) fn links(&self) -> impl DoubleEndedIterator<Item = Link> {
        self.entries().map(|entry| self.link(entry))
    }
}

impl Span {
    fn of(part: &[u8], whole: &[u8]) -> Option<Self> {
        let start = part.as_ptr().addr().checked_sub(whole.as_ptr().addr())?;
        Some(Self { start: start.try_into().ok()?, length: part.len().try_into().ok()? })
    }

    const fn range(self) -> Range<usize> {
        self.start as usize..self.start as usize + self.length as usize
    }
}

impl Link {
    /// `None` for an empty tree.
    pub(crate) fn root(extent: Extent) -> Option<Self> {
        (extent.chunk_bytes > 0).then_some(Self { extent: Extent { depth: 0, ..extent }, place: None })
    }

    pub(crate) fn is_leaf(&self) -> bool {
        matches!(self.place, Some((0, _)))
    }

    /// Heights fall and keys rise along every walk, so no set of pages can make one endless.
    pub(super) fn fits(&self, page: &Page) -> bool {
        self.place.as_ref().is_none_or(|(height, last)| *height == page.height && last == page.last_key())
    }
}

/// The rows of one table sort as they do in the cell.
pub(crate) fn key_of(table: &str, key: &str) -> Bytes {
    [table.as_bytes(), b"\0", key.as_bytes()].concat().into()
}

pub(crate) fn row_of(key: &[u8]) -> Option<Row> {
    let (table, key) = str::from_utf8(key).ok()?.split_once('\0')?;
    Some(Row { table: table.into(), key: key.into() })
}
