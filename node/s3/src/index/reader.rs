//! Searches trees of pages, and caches the pages that were used last.

use std::sync::{Arc, Mutex};

use bocage_task::lock;
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use hashlink::LruCache;
use s3s::s3_error;

use super::page::{Entry, Link, Page};
use crate::{Cell, Error, Result, cell::PAGE_BYTES_MAX, model::Extent};

/// The decoded pages that a gateway keeps: all above the leaves for about four million objects.
pub(crate) const GATEWAY_CACHE_BYTES_MAX: usize = 16 << 20;
/// The same for a scan, which needs only the path to its place.
pub(crate) const SCAN_CACHE_BYTES_MAX: usize = 2 << 20;
/// The part of a cache that is for leaves: enough for those of one commit, flush and listing.
const LEAF_CACHE_BYTES_MAX: usize = 2 << 20;

/// Leaves that a range fetches together.
const READ_AHEAD_MAX: usize = 16;

type Fetch = dyn Fn(Extent) -> BoxFuture<'static, Result<Option<Bytes>>> + Send + Sync;

pub(crate) struct Reader {
    /// `None` if no node has the chunk.
    fetch: Box<Fetch>,
    /// For leaves, and for the pages above them, which a scan or reads of random keys must not displace.
    caches: Mutex<[Cache; 2]>,
}

struct Cache {
    pages: LruCache<Extent, Arc<Page>>,
    free_bytes: isize,
}

/// Where a search ends.
pub(crate) enum Found<T> {
    At(T),
    Nothing,
    /// In a page that no node has, or that is malformed. It held keys up to this one, or all keys.
    Lost(Option<Bytes>),
}

/// Consecutive rows.
#[derive(Default)]
pub(super) struct Range {
    pub(super) rows: Vec<Entry>,
    /// The last key that it covers, unless it reaches the end of the prefix.
    pub(super) end: Option<Bytes>,
}

impl Reader {
    pub(crate) fn new(
        cache_bytes: usize,
        fetch: impl Fn(Extent) -> BoxFuture<'static, Result<Option<Bytes>>> + Send + Sync + 'static,
    ) -> Self {
        let cache = |bytes: usize| Cache { pages: LruCache::new_unbounded(), free_bytes: bytes.cast_signed() };
        let leaves = LEAF_CACHE_BYTES_MAX.min(cache_bytes / 2);
        Self { fetch: Box::new(fetch), caches: [leaves, cache_bytes - leaves].map(cache).into() }
    }

    pub(crate) fn of_cell(cell: Arc<dyn Cell>, cache_bytes: usize) -> Self {
        Self::new(cache_bytes, move |extent| {
            let cell = cell.clone();
            Box::pin(async move { cell.fetch(extent).await })
        })
    }

    /// `None` if it is lost.
    pub(crate) async fn open(&self, link: &Link) -> Result<Option<Arc<Page>>> {
        let cache = usize::from(!link.is_leaf());
        let mut page = lock(&self.caches)[cache].pages.get(&link.extent).cloned();
        if page.is_none() {
            page = (self.fetch)(link.extent).await?.and_then(|data| Page::decode(&data)).map(Arc::new);
            if let Some(page) = &page {
                lock(&self.caches)[cache].insert(link.extent, page);
            }
        }
        Ok(page.filter(|page| link.fits(page)))
    }

    pub(super) fn forget_branches(&self, extents: &[Extent]) {
        let [_, cache] = &mut *lock(&self.caches);
        for page in extents.iter().filter_map(|extent| cache.pages.remove(extent)) {
            cache.free_bytes += page.memory_bytes().cast_signed();
        }
    }

    /// The link of this height that leads to the first key at or after `key`, or the root if that is no higher.
    pub(crate) async fn seek(&self, root: Extent, key: &[u8], height: u8) -> Result<Found<Link>> {
        let Some(mut link) = Link::root(root) else { return Ok(Found::Nothing) };
        while link.place.as_ref().is_none_or(|place| place.0 > height) {
            let Some(page) = self.open(&link).await? else { return Ok(Found::Lost(link.place.map(|it| it.1))) };
            let Some(entry) = page.from(key).next() else { return Ok(Found::Nothing) };
            if page.height <= height {
                break;
            }
            link = page.link(entry);
        }
        Ok(Found::At(link))
    }

    async fn leaf(&self, root: Extent, key: &[u8]) -> Result<Found<Arc<Page>>> {
        Ok(match self.seek(root, key, 0).await? {
            Found::At(link) => self.open(&link).await?.map_or(Found::Lost(link.place.map(|it| it.1)), Found::At),
            Found::Nothing => Found::Nothing,
            Found::Lost(last) => Found::Lost(last),
        })
    }

    pub(crate) async fn get(&self, root: Extent, key: &[u8]) -> Result<Found<Bytes>> {
        Ok(match self.leaf(root, key).await? {
            Found::At(page) => match page.from(key).next() {
                Some((found, value)) if found == key => Found::At(value),
                _ => Found::Nothing,
            },
            Found::Nothing => Found::Nothing,
            Found::Lost(last) => Found::Lost(last),
        })
    }

    /// Up to `limit` rows under `prefix`. It ends before a lost page, unless that comes first.
    pub(super) async fn range(
        &self,
        root: Extent,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Found<Range>> {
        let next = |key: &[u8]| [key, b"\0"].concat();
        let (mut from, mut rows, mut bytes) = (after.map(next).unwrap_or_default().max(prefix.into()), Vec::new(), 0);
        let mut ahead = 0_usize;
        loop {
            let page = match self.leaf(root, &from).await? {
                Found::At(page) => page,
                Found::Nothing => return Ok(Found::At(Range { rows, end: None })),
                Found::Lost(last) if rows.is_empty() => return Ok(Found::Lost(last)),
                Found::Lost(_) => return Ok(Found::At(Range { end: rows.last().map(|it| it.0.clone()), rows })),
            };
            for (key, value) in page.from(&from) {
                if !key.starts_with(prefix) {
                    return Ok(Found::At(Range { rows, end: None }));
                }
                bytes += value.len();
                rows.push((key.clone(), value));
                if rows.len() >= limit || bytes > PAGE_BYTES_MAX {
                    return Ok(Found::At(Range { rows, end: Some(key) }));
                }
            }
            from = next(page.last_key());
            ahead = ahead.saturating_sub(1);
            if ahead == 0 {
                let leaves = (limit - rows.len()).div_ceil(page.entries().len()).min(READ_AHEAD_MAX);
                ahead = self.read_ahead(root, prefix, &from, leaves).await.unwrap_or(0);
            }
        }
    }

    /// Caches up to `count` leaves of one parent, from the one that has `from`. Returns how many it asked for.
    async fn read_ahead(&self, root: Extent, prefix: &[u8], from: &[u8], count: usize) -> Option<usize> {
        let Found::At(link) = self.seek(root, from, 1).await.ok()? else { return None };
        let parent = self.open(&link).await.ok()?.filter(|it| it.height == 1)?;
        let within = parent.from(from).take(count).take_while(|(last, _)| last.starts_with(prefix)).count();
        let links: Vec<_> = parent.from(from).take(count.min(within + 1)).map(|it| parent.link(it)).collect();
        Some(join_all(links.iter().map(|link| self.open(link)).collect::<Vec<_>>()).await.len())
    }
}

impl Cache {
    fn insert(&mut self, extent: Extent, page: &Arc<Page>) {
        if self.pages.insert(extent, page.clone()).is_none() {
            self.free_bytes -= page.memory_bytes().cast_signed();
        }
        while self.free_bytes < 0
            && let Some((_, page)) = self.pages.remove_lru()
        {
            self.free_bytes += page.memory_bytes().cast_signed();
        }
    }
}

pub(crate) fn lost() -> Error {
    s3_error!(
        InternalError,
        "No reachable node has an intact copy of this part of the bucket's index. See `bocage bucket status`."
    )
}
