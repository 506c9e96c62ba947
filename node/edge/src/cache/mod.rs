//! A shared HTTP cache (RFC 9111) for each app that asks for one. See `docs/design/cache.md`.
//!
//! ```text
//!   request ─ rules ─┬─ bypass ───────────────────────────────► instance
//!                    └─ store ─┬─ fresh ─► page
//!                              └─ lookup ─► one fill ─────────► instance
//!                                              └─ rules ─► store
//! ```
//!
//! An [`AppCache`] holds the pages of one generation. A purge replaces it, so a fill that began earlier stores its
//! page where nothing looks any more.

mod directives;
mod rules;
mod page;
mod render;
mod room;
mod store;
mod lookup;
mod fill;
mod status;
mod saved;
mod layer;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError, RwLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Instant,
};

use bocage_protocol::{id::CellId, internal::cache::Settings, route::AppRoute};
use bocage_task::lock;
use futures::future::BoxFuture;
use http::{Request, Response, request::Parts};

pub(crate) use self::layer::CACHED;
pub use self::{directives::fuzz, saved::Saved};
use self::{room::Room, rules::Rules, store::Store};
use crate::{Body, compress::Compressor};

/// The caches on one node.
#[derive(Default)]
pub struct Caches(RwLock<BTreeMap<CellId, Arc<AppCache>>>);

/// What an app's cache on this node is made from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub settings: Settings,
    pub generation: u64,
    /// An earlier release may still answer, so pages last only a moment.
    pub is_changing: bool,
    /// Of a remote cache: the route that it uses while the node has none, as after a restart in a partition.
    pub remote: Option<Arc<AppRoute>>,
}

/// Counts, throttles and logs a response from the cache, as the node does one from an instance.
pub trait Accounts: Send + Sync {
    fn served(&self, request: Request<Body>, response: Response<Body>, began: Instant)
    -> BoxFuture<'_, Response<Body>>;
}

/// Requests by what the cache did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub hits: u64,
    pub stale: u64,
    pub misses: u64,
    pub bypassed: u64,
}

pub struct AppCache {
    rules: Rules,
    generation: u64,
    store: Mutex<Store>,
    compressor: Compressor,
    shared: Arc<Shared>,
    remote: RwLock<Option<Arc<AppRoute>>>,
    #[cfg(test)]
    skipped: Mutex<std::time::Duration>,
}

/// What outlasts a purge.
struct Shared {
    room: Arc<Room>,
    accounts: Box<dyn Accounts>,
    hits: AtomicU64,
    stale: AtomicU64,
    misses: AtomicU64,
    bypassed: AtomicU64,
}

/// The way to the app's instances.
trait Origin: Send + Sync {
    /// A failure is a response with a 5xx status.
    fn fetch(self: Arc<Self>, request: Parts) -> BoxFuture<'static, Response<Body>>;

    /// Whether an instance could take a request without a wait.
    fn is_reachable(&self) -> bool;
}

impl Caches {
    #[must_use]
    pub fn get(&self, cell: CellId) -> Option<Arc<AppCache>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).get(&cell).cloned()
    }

    /// Makes the app's cache follow `plan`. It is emptied unless only its route has changed.
    pub fn put(&self, cell: CellId, plan: Plan, accounts: impl FnOnce() -> Box<dyn Accounts>) -> Arc<AppCache> {
        let Plan { settings, generation, is_changing, remote } = plan;
        let rules = Rules::new(settings, is_changing);
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let cache = match all.remove(&cell) {
            Some(current) if current.generation == generation && current.rules == rules => current,
            Some(earlier) => {
                lock(&earlier.store).close();
                AppCache::new(rules, generation, earlier.shared.clone())
            }
            None => AppCache::new(rules, generation, Arc::new(Shared::new(accounts()))),
        };
        *cache.remote.write().unwrap_or_else(PoisonError::into_inner) = remote;
        all.insert(cell, cache.clone());
        cache
    }

    pub fn remove(&self, cell: CellId) -> Option<Arc<AppCache>> {
        let removed = self.0.write().unwrap_or_else(PoisonError::into_inner).remove(&cell)?;
        lock(&removed.store).close();
        Some(removed)
    }

    /// The route of the remote cache that has this hostname.
    #[must_use]
    pub fn remote_route(&self, host: &str) -> Option<Arc<AppRoute>> {
        let all = self.0.read().unwrap_or_else(PoisonError::into_inner);
        all.values().filter_map(|cache| cache.remote()).find(|route| route.hosts.iter().any(|own| **own == *host))
    }
}

impl AppCache {
    fn new(rules: Rules, generation: u64, shared: Arc<Shared>) -> Arc<Self> {
        Arc::new(Self {
            store: Mutex::new(Store::new(rules.stored_bytes_max(), shared.room.clone())),
            compressor: Compressor::new(),
            remote: RwLock::default(),
            rules,
            generation,
            shared,
            #[cfg(test)]
            skipped: Mutex::default(),
        })
    }

    #[must_use]
    pub const fn generation(&self) -> u64 {
        self.generation
    }

    /// Since the last call.
    pub fn take_counts(&self) -> Counts {
        let Shared { hits, stale, misses, bypassed, .. } = &*self.shared;
        Counts {
            hits: hits.swap(0, Relaxed),
            stale: stale.swap(0, Relaxed),
            misses: misses.swap(0, Relaxed),
            bypassed: bypassed.swap(0, Relaxed),
        }
    }

    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        lock(&self.store).bytes() as u64
    }

    fn remote(&self) -> Option<Arc<AppRoute>> {
        self.remote.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Ages are on the monotonic clock, so a wrong wall clock changes no lifetime.
    #[cfg_attr(not(test), expect(clippy::unused_self, reason = "tests move this clock"))]
    fn now(&self) -> Instant {
        let now = Instant::now();
        #[cfg(test)]
        let now = now + *lock(&self.skipped);
        now
    }
}

impl Shared {
    fn new(accounts: Box<dyn Accounts>) -> Self {
        let [hits, stale, misses, bypassed] = Default::default();
        Self { room: Arc::default(), accounts, hits, stale, misses, bypassed }
    }
}
