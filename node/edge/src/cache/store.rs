//! One app's pages, evicted by least recent use, and the fills that are under way.

use std::{
    collections::HashMap,
    hash::RandomState,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use hashlink::LinkedHashMap;
use http::HeaderMap;
use tokio::sync::watch;

use super::{
    page::Page,
    room::Room,
    rules::{self, Variant},
};

/// Pages of one URL that differ by `Vary`. The oldest is dropped.
const VARIANTS_MAX: usize = 16;
/// Fills of one app at once. A further miss goes to the app, and is not stored.
const FILLS_MAX: usize = 1_024;
/// After a response that no other request could use, requests for its URL wait for no fill for this long.
const UNSHARED_FOR: Duration = Duration::from_mins(2);
/// Charged for a URL's bookkeeping.
const SLOT_OVERHEAD_BYTES: usize = 256;

pub(super) struct Store {
    /// Least recently used first.
    slots: LinkedHashMap<String, Slot, RandomState>,
    bytes: usize,
    bytes_max: usize,
    room: Arc<Room>,
    fills: HashMap<String, Vec<Fill>>,
    fill_count: usize,
    last_fill: u64,
    /// Rises whenever a page comes or goes.
    pub(super) changes: u64,
}

#[derive(Default)]
struct Slot {
    /// Newest first.
    pages: Vec<Arc<Page>>,
    unshared_until: Option<Instant>,
}

/// A request to the app that other requests may wait for.
#[derive(Clone)]
pub(super) struct Fill {
    pub(super) id: u64,
    pub(super) began: Instant,
    /// By the fields that the URL was known to vary by.
    variant: Variant,
    /// It closes when the fill has ended, and is true if the app failed.
    pub(super) has_failed: watch::Receiver<bool>,
}

impl Store {
    pub(super) fn new(bytes_max: usize, room: Arc<Room>) -> Self {
        let (slots, fills) = (LinkedHashMap::default(), HashMap::new());
        Self { slots, bytes: 0, bytes_max, room, fills, fill_count: 0, last_fill: 0, changes: 0 }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The newest page that fits the request, however stale.
    pub(super) fn find(&mut self, key: &str, request: &HeaderMap, accepts_gzip: bool) -> Option<&Arc<Page>> {
        self.slots.to_back(key)?.pages.iter().find(|page| page.fits(request, accepts_gzip))
    }

    pub(super) fn pages(&self) -> impl Iterator<Item = (&String, &Arc<Page>)> {
        self.slots.iter().flat_map(|(key, slot)| slot.pages.iter().map(move |page| (key, page)))
    }

    /// Whether the last response for this URL was of no use to other requests.
    pub(super) fn is_unshared(&self, key: &str, now: Instant) -> bool {
        self.slots.get(key).and_then(|slot| slot.unshared_until).is_some_and(|until| now < until)
    }

    pub(super) fn fill_for(&self, key: &str, request: &HeaderMap) -> Option<&Fill> {
        let variant = self.variant_of(key, request);
        self.fills.get(key)?.iter().find(|fill| fill.variant == variant && !*fill.has_failed.borrow())
    }

    fn variant_of(&self, key: &str, request: &HeaderMap) -> Variant {
        let known = self.slots.get(key).and_then(|slot| slot.pages.first());
        let names = known.into_iter().flat_map(|page| &page.variant).map(|(name, _)| name);
        names.map(|name| (name.clone(), rules::selecting(request, name).map(Into::into))).collect()
    }

    /// `None` at the limit. Each fill must be ended.
    pub(super) fn begin_fill(
        &mut self,
        key: &str,
        request: &HeaderMap,
        now: Instant,
    ) -> Option<(Fill, watch::Sender<bool>)> {
        if self.fill_count >= FILLS_MAX {
            return None;
        }
        self.fill_count += 1;
        self.last_fill += 1;
        let (failure, has_failed) = watch::channel(false);
        let fill = Fill { id: self.last_fill, began: now, variant: self.variant_of(key, request), has_failed };
        self.fills.entry(key.to_owned()).or_default().push(fill.clone());
        Some((fill, failure))
    }

    /// Whether no write to the URL has succeeded since the fill began.
    pub(super) fn is_current(&self, key: &str, fill: u64) -> bool {
        self.fills.get(key).is_some_and(|fills| fills.iter().any(|it| it.id == fill))
    }

    pub(super) fn end_fill(&mut self, key: &str, fill: u64) {
        self.fill_count -= 1;
        if let Some(fills) = self.fills.get_mut(key) {
            fills.retain(|it| it.id != fill);
            if fills.is_empty() {
                self.fills.remove(key);
            }
        }
    }

    /// Replaces the pages that `request` would have found.
    pub(super) fn insert(&mut self, key: &str, request: Option<&HeaderMap>, page: Arc<Page>, now: Instant) {
        self.change(key, |slot| {
            let is_replaced =
                |old: &Page| request.is_some_and(|it| old.has_variant_of(it)) || old.variant == page.variant;
            slot.pages.retain(|old| !is_replaced(old));
            slot.unshared_until = (!page.serves_while_revalidating(now)).then(|| now + UNSHARED_FOR);
            slot.pages.insert(0, page);
            slot.pages.truncate(VARIANTS_MAX);
        });
    }

    /// The app's newest response to `request` cannot be stored, so no older one may be served in its place.
    pub(super) fn supersede(&mut self, key: &str, request: &HeaderMap, now: Instant) {
        self.change(key, |slot| {
            slot.pages.retain(|old| !old.has_variant_of(request));
            slot.unshared_until = Some(now + UNSHARED_FOR);
        });
    }

    /// After a write to the URL (RFC 9111, 4.4).
    pub(super) fn invalidate(&mut self, key: &str) {
        self.fills.remove(key);
        self.take(key);
    }

    /// Frees the pages, and stores no more.
    pub(super) fn close(&mut self) {
        self.bytes_max = 0;
        self.evict();
    }

    fn change(&mut self, key: &str, change: impl FnOnce(&mut Slot)) {
        let mut slot = self.take(key).unwrap_or_default();
        change(&mut slot);
        self.bytes += slot.bytes(key);
        self.room.stored_bytes.fetch_add(slot.body_bytes(), Relaxed);
        self.changes += u64::from(!slot.pages.is_empty());
        self.slots.insert(key.to_owned(), slot);
        self.evict();
    }

    fn take(&mut self, key: &str) -> Option<Slot> {
        let slot = self.slots.remove(key)?;
        self.release(key, &slot);
        Some(slot)
    }

    fn evict(&mut self) {
        while self.bytes > self.bytes_max
            && let Some((key, slot)) = self.slots.pop_front()
        {
            self.release(&key, &slot);
        }
    }

    fn release(&mut self, key: &str, slot: &Slot) {
        self.bytes -= slot.bytes(key);
        self.room.stored_bytes.fetch_sub(slot.body_bytes(), Relaxed);
        self.changes += u64::from(!slot.pages.is_empty());
    }
}

impl Slot {
    fn bytes(&self, key: &str) -> usize {
        key.len() + SLOT_OVERHEAD_BYTES + self.pages.iter().map(|page| page.bytes()).sum::<usize>()
    }

    fn body_bytes(&self) -> usize {
        self.pages.iter().map(|page| page.body_bytes()).sum()
    }
}
