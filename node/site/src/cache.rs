//! Verified chunks in memory, evicted by the CLOCK algorithm so that a hit needs only a shared lock.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use bocage_blob::Hash;
use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Charged for each entry's bookkeeping, so that tiny files cannot exceed the bound.
const ENTRY_BYTES: usize = 192;
/// Bounds the threads that cache misses occupy.
const READS_MAX: usize = 8;

/// Shared by all sites of a node, and cheap to clone. Unchanged files stay cached across releases.
///
/// Hashes are keyed by owner, and only committed trees are served, so a tenant cannot name another's entry.
#[derive(Clone)]
pub struct Cache {
    clock: Arc<RwLock<Clock>>,
    reads: Arc<Semaphore>,
    capacity_bytes: usize,
}

#[derive(Default)]
struct Clock {
    entries: HashMap<Hash, Entry>,
    order: VecDeque<Hash>,
    bytes: usize,
}

struct Entry {
    data: Bytes,
    referenced: AtomicBool,
}

impl Cache {
    /// Memory is allocated as the cache fills.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        Self { clock: Arc::default(), reads: Arc::new(Semaphore::new(READS_MAX)), capacity_bytes: bytes }
    }

    #[must_use]
    pub fn used_bytes(&self) -> usize {
        self.clock.read().unwrap_or_else(PoisonError::into_inner).bytes
    }

    pub(crate) fn get(&self, hash: &Hash) -> Option<Bytes> {
        let clock = self.clock.read().unwrap_or_else(PoisonError::into_inner);
        let entry = clock.entries.get(hash)?;
        entry.referenced.store(true, Ordering::Relaxed);
        Some(entry.data.clone())
    }

    pub(crate) fn insert(&self, hash: Hash, data: Bytes) {
        let mut clock = self.clock.write().unwrap_or_else(PoisonError::into_inner);
        let bytes = data.len() + ENTRY_BYTES;
        if bytes > self.capacity_bytes / 4 || clock.entries.contains_key(&hash) {
            return;
        }
        clock.shrink_to(self.capacity_bytes - bytes);
        // Unreferenced at first, so that one large download does not displace the pages in use.
        clock.entries.insert(hash, Entry { data, referenced: AtomicBool::new(false) });
        clock.order.push_back(hash);
        clock.bytes += bytes;
    }

    pub(crate) async fn read_permit(&self) -> OwnedSemaphorePermit {
        self.reads.clone().acquire_owned().await.expect("the semaphore is never closed")
    }
}

impl Clock {
    fn shrink_to(&mut self, bytes: usize) {
        while self.bytes > bytes
            && let Some(hash) = self.order.pop_front()
        {
            if self.entries[&hash].referenced.swap(false, Ordering::Relaxed) {
                self.order.push_back(hash);
            } else if let Some(entry) = self.entries.remove(&hash) {
                self.bytes -= entry.data.len() + ENTRY_BYTES;
            }
        }
    }
}
