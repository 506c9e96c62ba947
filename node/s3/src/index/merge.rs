//! Makes a new tree from an old one and sorted edits. It shares every page that the edits leave alone.
//!
//! The old tree is read from left to right, and the new one is built from the leaves up, so only a few pages of each
//! level are in memory. A small remainder takes in its right neighbour, which keeps pages from shrinking without end.

use std::collections::VecDeque;

use bocage_blob::Owner;
use bytes::Bytes;
use futures::future::join_all;

use super::{
    page::{Entry, Link, Page},
    reader::{Reader, lost},
};
use crate::{
    Result,
    model::{Extent, Pages},
    wire,
};

/// A page is split beyond this. Changing one row rewrites its leaf, so leaves are small.
const LEAF_BYTES_MAX: usize = if cfg!(test) { 512 } else { 8 << 10 };
/// The same above the leaves.
const BRANCH_BYTES_MAX: usize = if cfg!(test) { 256 } else { 16 << 10 };
/// Edits whose leaves are fetched together.
const PREFETCH_EDITS: usize = 32;

pub(crate) struct Merge<'a> {
    reader: &'a Reader,
    owner: Owner,
    /// The old root until the end, and the totals so far.
    pages: Pages,
    /// An empty value deletes its key.
    edits: VecDeque<Entry>,
    /// The edits that were left after those of the last prefetch.
    unfetched: usize,
    /// The rest of the old tree, as a stack.
    unread: Vec<Link>,
    /// By height, the entries that are in no new page yet.
    levels: Vec<Level>,
    last_key: Option<Bytes>,
    written: Vec<(Extent, Bytes)>,
    /// The old pages above the leaves that the new tree does not share.
    replaced: Vec<Extent>,
    is_finished: bool,
}

#[derive(Default)]
struct Level {
    entries: VecDeque<Entry>,
    bytes: usize,
}

impl<'a> Merge<'a> {
    pub(crate) fn new(reader: &'a Reader, owner: Owner, pages: Pages, edits: Vec<Entry>) -> Self {
        Self {
            reader,
            owner,
            pages,
            unfetched: edits.len(),
            edits: edits.into(),
            unread: Vec::from_iter(Link::root(pages.root)),
            levels: Vec::new(),
            last_key: None,
            written: Vec::new(),
            replaced: Vec::new(),
            is_finished: false,
        }
    }

    /// About `count` more of the new pages, or none at the end.
    pub(crate) async fn next_pages(&mut self, count: usize) -> Result<Vec<(Extent, Bytes)>> {
        while self.written.len() < count && !self.is_finished {
            match self.unread.pop() {
                Some(link) => self.take(link).await?,
                None => self.finish()?,
            }
        }
        Ok(self.written.drain(..count.min(self.written.len())).collect())
    }

    /// Also drops the pages that it has replaced from the reader's cache.
    pub(crate) fn into_pages(self) -> Pages {
        assert!(self.is_finished && self.written.is_empty(), "a tree is used only after all its pages are taken");
        self.reader.forget_branches(&self.replaced);
        self.pages
    }

    async fn take(&mut self, link: Link) -> Result {
        if let Some((height, last)) = link.place.clone()
            && !self.edits.front().is_some_and(|(key, _)| self.reaches(&last, key))
            && (0..=height).all(|below| self.close_unless_small(below))
        {
            self.advance(&last)?;
            self.push(height + 1, (last, wire::encode(&link.extent)));
            return Ok(());
        }
        self.prefetch().await;
        let page = self.reader.open(&link).await?.ok_or_else(lost)?;
        if page.height > 0 {
            self.replaced.push(link.extent);
            self.unread.extend(page.links().rev());
            return Ok(());
        }
        for (key, value) in page.entries() {
            self.insert_while(|new| *new < key)?;
            if self.edits.front().is_some_and(|(new, _)| *new == key) {
                self.pages.rows = self.pages.rows.saturating_sub(1);
                self.pages.bytes = self.pages.bytes.saturating_sub((key.len() + value.len()) as u64);
                self.insert_while(|new| *new == key)?;
            } else {
                self.advance(&key)?;
                self.push(0, (key, value));
            }
        }
        Ok(())
    }

    /// Whether an edit belongs below the link that was just taken. The last link gets the keys beyond the tree.
    fn reaches(&self, last: &Bytes, key: &Bytes) -> bool {
        key <= last || self.unread.is_empty()
    }

    async fn prefetch(&mut self) {
        if self.edits.len() <= self.unfetched {
            self.unfetched = self.edits.len().saturating_sub(PREFETCH_EDITS);
            let (reader, root) = (self.reader, self.pages.root);
            let reads: Vec<_> = self.edits.iter().take(PREFETCH_EDITS).map(|(key, _)| reader.get(root, key)).collect();
            join_all(reads).await;
        }
    }

    fn insert_while(&mut self, is_due: impl Fn(&Bytes) -> bool) -> Result {
        while let Some((key, value)) = self.edits.pop_front_if(|(key, _)| is_due(key)) {
            if !value.is_empty() {
                self.pages.rows = self.pages.rows.saturating_add(1);
                self.pages.bytes = self.pages.bytes.saturating_add((key.len() + value.len()) as u64);
                self.advance(&key)?;
                self.push(0, (key, value));
            }
        }
        Ok(())
    }

    /// Keys out of order come from a malformed tree, which must not be continued.
    fn advance(&mut self, key: &Bytes) -> Result {
        if self.last_key.replace(key.clone()).is_some_and(|last| last >= key) { Err(lost()) } else { Ok(()) }
    }

    fn finish(&mut self) -> Result {
        self.insert_while(|_| true)?;
        let mut height = 0;
        self.pages.root = loop {
            let is_top = self.levels.iter().skip(usize::from(height) + 1).all(|level| level.entries.is_empty());
            match (is_top, self.level(height).entries.make_contiguous()) {
                (true, []) => break Extent::default(),
                (true, [(_, root)]) if height > 0 => break wire::decode(root)?,
                _ => self.close(height),
            }
            height += 1;
        };
        self.is_finished = true;
        Ok(())
    }

    fn level(&mut self, height: u8) -> &mut Level {
        let height = usize::from(height);
        self.levels.resize_with(self.levels.len().max(height + 1), Level::default);
        &mut self.levels[height]
    }

    fn push(&mut self, height: u8, entry: Entry) {
        let level = self.level(height);
        level.bytes += size(&entry);
        level.entries.push_back(entry);
        if level.bytes > 2 * bytes_max(height) && level.entries.len() > 2 {
            self.write(height, bytes_max(height) * 7 / 8);
        }
    }

    fn close_unless_small(&mut self, height: u8) -> bool {
        let is_small = (1..bytes_max(height) / 4).contains(&self.level(height).bytes);
        if !is_small {
            self.close(height);
        }
        !is_small
    }

    /// Writes the whole level as pages of equal size.
    fn close(&mut self, height: u8) {
        while let bytes @ 1.. = self.level(height).bytes {
            self.write(height, bytes / bytes.div_ceil(bytes_max(height)));
        }
    }

    fn write(&mut self, height: u8, bytes: usize) {
        let (level, mut entries) = (self.level(height), Vec::new());
        let left = level.bytes.saturating_sub(bytes);
        // With one link in each page, the levels would never narrow to a root.
        while (level.bytes > left || (height > 0 && entries.len() < 2))
            && let Some(entry) = level.entries.pop_front()
        {
            level.bytes -= size(&entry);
            entries.push(entry);
        }
        let data = Page::encode(height, &entries);
        let extent = Extent::of(self.owner, &data);
        self.written.push((extent, data));
        // A copy, so that the key does not keep the old page that it came from in memory.
        self.push(height + 1, (Bytes::copy_from_slice(&entries[entries.len() - 1].0), wire::encode(&extent)));
    }
}

const fn bytes_max(height: u8) -> usize {
    if height == 0 { LEAF_BYTES_MAX } else { BRANCH_BYTES_MAX }
}

fn size((key, value): &Entry) -> usize {
    key.len() + value.len()
}
