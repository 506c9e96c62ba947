//! Finds the chunks that the index and the snapshots refer to, for a pass. Its memory does not grow with the bucket.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use bytes::Bytes;

use super::{history::Page, pass::Pass};
use crate::{
    Result, Row,
    client::Client,
    error::ensure,
    index::{self, Found, Index, Link, Reader},
    model::{Bucket, Content, Extent, Head, Object, Pages, Root},
    planted::Bug,
    wire::{self, Stored},
};

/// Contents that a pass remembers. Beyond it, it forgets them and may visit some twice.
const VISITED_MAX: usize = 25_000;

impl Pass<'_> {
    /// Content only ever moves from parts to heads to versions, so a scan in that order cannot miss it.
    pub(super) async fn visit_index(&mut self) -> Result {
        let rows = Arc::new(Index::new(self.replica.cell.clone(), self.replica.page_reader()).skipping_lost_pages());
        let index = Client::new(rows.clone(), "");
        index.get::<Root>(Row::root()).await?.unwrap_or_default().check()?;
        self.visit_pages(&index, &rows.reader).await?;
        // The part of an open upload is never cold.
        self.visit_table(&index, Row::parts(0), |part: Content| Content { modified_ms: u64::MAX, ..part }).await?;
        let mut buckets = index.scan(Row::bucket(""), None);
        while let Some((name, _)) = buckets.next::<Bucket>().await? {
            self.visit_table(&index, Row::head(&name, ""), |head: Head| head.object.content).await?;
            if !Bug::UnmarkedVersions.is_planted() {
                self.visit_table(&index, Row::versions(&name, ""), |object: Object| object.content).await?;
            }
        }
        if rows.has_skipped() {
            (self.unmarked, self.lost) = (Some(index::lost()), self.lost.max(1));
        }
        Ok(())
    }

    /// A later tree has only these pages, and those that were pinned or written since the pass began.
    async fn visit_pages(&mut self, index: &Client, reader: &Reader) -> Result {
        let pages: Pages = index.get(Row::pages()).await?.unwrap_or_default();
        let (mut pending, mut is_whole) = (Vec::from_iter(Link::root(pages.root)), true);
        let mut order = Order::default();
        while let Some(link) = pending.pop() {
            self.visit(vec![link.extent]).await?;
            if !order.admits(&link) {
                is_whole = false;
            } else if !link.is_leaf() {
                let page = reader.open(&link).await?;
                is_whole &= page.is_some();
                if let Some(page) = page.filter(|page| page.height > 0) {
                    pending.extend(page.links().rev());
                }
            }
        }
        self.repair().await?;
        if !is_whole || self.lost > 0 {
            let current = Client::of_index(self.replica.cell.clone()).get(Row::pages()).await?;
            ensure!(current == Some(pages), ServiceUnavailable, "Pages were replaced and collected meanwhile.");
            self.unmarked = Some(index::lost());
        }
        Ok(())
    }

    async fn visit_table<T: Stored>(&mut self, index: &Client, table: Row, content: fn(T) -> Content) -> Result {
        let mut rows = index.scan(table.all(), None);
        while let Some((_, row)) = rows.next().await? {
            let content = content(row);
            if self.is_new(content.extent) {
                self.cold.enter(Some(&content));
                self.visit(vec![content.extent]).await?;
            }
        }
        self.cold.enter(None);
        Ok(())
    }

    /// A snapshot's chunk that no node has must not make the replica incomplete, or stop collection until it expires.
    pub(super) async fn visit_history(&mut self) -> Result {
        let (lost, roots, mut pages) = (self.lost, self.replica.history.lock().await.roots(), HashSet::new());
        let (reader, tree, mut newer) = (self.replica.page_reader(), Row::pages(), Extent::default());
        for root in roots.into_iter().rev() {
            for page in self.open::<Vec<Extent>>(root).await? {
                if !pages.insert(page) {
                    continue;
                }
                for (row, value) in self.open::<Page>(page).await? {
                    if let Some(object) = row.object_in(&value.0) {
                        self.visit_kept(object.content.extent).await?;
                    } else if let Some(Pages { root, .. }) = wire::decode(&value.0).ok().filter(|_| row == tree) {
                        let is_whole = self.visit_kept_tree(&reader, root, newer).await?;
                        newer = if is_whole { root } else { newer };
                    }
                }
            }
        }
        self.repair().await?;
        self.lost = lost;
        Ok(())
    }

    /// Skips what the tree shares with `visited`, all of which is marked. Returns false if a page was lost.
    async fn visit_kept_tree(&mut self, reader: &Reader, root: Extent, visited: Extent) -> Result<bool> {
        let (mut pending, mut is_whole) = (Vec::from_iter(Link::root(root).filter(|_| root != visited)), true);
        let mut order = Order::default();
        while let Some(link) = pending.pop() {
            if let Some((height, last)) = &link.place
                && matches!(reader.seek(visited, last, *height).await?, Found::At(it) if it.extent == link.extent)
            {
                continue;
            }
            self.visit(vec![link.extent]).await?;
            let Some(page) = reader.open(&link).await?.filter(|_| order.admits(&link)) else {
                is_whole = false;
                continue;
            };
            if page.height > 0 {
                pending.extend(page.links().rev());
                continue;
            }
            for (key, value) in page.entries() {
                if let Some(object) = index::row_of(&key).and_then(|row| row.object_in(&value))
                    && !matches!(reader.get(visited, &key).await?, Found::At(it) if it == value)
                {
                    self.visit_kept(object.content.extent).await?;
                }
            }
        }
        Ok(is_whole)
    }

    async fn visit_kept(&mut self, content: Extent) -> Result {
        let mut pending = Vec::from_iter(self.is_new(content).then_some(content));
        while let Some(extent) = pending.pop() {
            if extent.depth == 0 {
                self.visit(vec![extent]).await?;
            } else if let Some(list) = self.read(extent).await? {
                pending.extend(extent.children(&list).unwrap_or_default());
            }
        }
        Ok(())
    }

    fn is_new(&mut self, content: Extent) -> bool {
        if self.visited.len() == VISITED_MAX {
            self.visited.clear();
        }
        self.visited.insert(content)
    }

    async fn open<T: Stored + Default>(&mut self, extent: Extent) -> Result<T> {
        self.read(extent).await?.map_or_else(|| Ok(T::default()), |bytes| wire::decode(&bytes))
    }

    /// Marks a chunk and reads it.
    async fn read(&mut self, extent: Extent) -> Result<Option<Bytes>> {
        self.visit(vec![Extent { depth: 0, ..extent }]).await?;
        self.replica.find(extent).await
    }
}

/// The last key at each height. Pages that link to each other's children would otherwise make a walk exponential.
#[derive(Default)]
struct Order(BTreeMap<u8, Bytes>);

impl Order {
    fn admits(&mut self, link: &Link) -> bool {
        let Some((height, last)) = &link.place else { return true };
        let is_next = self.0.get(height).is_none_or(|before| before < last);
        if is_next {
            self.0.insert(*height, last.clone());
        }
        is_next
    }
}
