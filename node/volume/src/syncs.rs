//! Counts how long a group's writer waits for its `fsync` calls.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use serde::{Deserialize, Serialize};

#[derive(Default)]
pub(crate) struct Syncs {
    count: AtomicU64,
    micros: AtomicU64,
}

/// Since the service started.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SyncTotals {
    pub count: u64,
    pub micros: u64,
}

impl Syncs {
    #[cfg(feature = "fuse")]
    pub(crate) fn add(&self, took: std::time::Duration) {
        self.count.fetch_add(1, Relaxed);
        self.micros.fetch_add(u64::try_from(took.as_micros()).unwrap_or(0), Relaxed);
    }

    pub(crate) fn totals(&self) -> SyncTotals {
        SyncTotals { count: self.count.load(Relaxed), micros: self.micros.load(Relaxed) }
    }
}
