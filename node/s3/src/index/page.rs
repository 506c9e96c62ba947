//! One immutable page of the index's B+tree, stored as a chunk.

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
    /// Not empty, and in ascending order.
    pub(crate) entries: Vec<Entry>,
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
    pub(super) fn encode(&self) -> Bytes {
        let entries = self.entries.iter().map(|(key, value)| (key[..].into(), value[..].into())).collect();
        wire::encode(&EncodedPage { height: self.height, entries })
    }

    /// The entries share `data`.
    pub(crate) fn decode(data: &Bytes) -> Option<Self> {
        let EncodedPage { height, entries } = minicbor::decode(data).ok()?;
        let is_sound = height <= HEIGHT_MAX && !entries.is_empty() && entries.is_sorted_by(|a, b| a.0[..] < b.0[..]);
        let entries = entries.into_iter().map(|(key, value)| (data.slice_ref(key), data.slice_ref(value)));
        is_sound.then(|| Self { height, entries: entries.collect() })
    }

    pub(crate) fn last_key(&self) -> &Bytes {
        &self.entries[self.entries.len() - 1].0
    }

    /// The entries from this key on.
    pub(super) fn from(&self, key: &[u8]) -> &[Entry] {
        &self.entries[self.entries.partition_point(|entry| entry.0 < key)..]
    }

    /// For an entry of a page above the leaves. An extent that does not decode leads to a page that is lost.
    pub(crate) fn link(&self, (last, extent): &Entry) -> Link {
        let extent = Extent { depth: 0, ..wire::decode(extent).unwrap_or_default() };
        Link { extent, place: Some((self.height - 1, last.clone())) }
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
