//! Bounds the memory of bodies that are outside the store: those that are arriving, and those that were evicted while a
//! slow visitor is still reading them.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use bytes::Bytes;

use super::AppCache;

#[derive(Default)]
pub(super) struct Room {
    /// All bodies that exist.
    live_bytes: AtomicUsize,
    /// Those of them in the store.
    pub(super) stored_bytes: AtomicUsize,
}

/// A body that counts for as long as any part of it is referenced.
pub(super) struct Buffer {
    bytes: Vec<u8>,
    room: Arc<Room>,
    passing_max: usize,
}

impl AppCache {
    pub(super) fn buffer(&self) -> Buffer {
        Buffer { bytes: Vec::new(), room: self.shared.room.clone(), passing_max: self.rules.passing_bytes_max() }
    }

    /// A copy that counts. `None` without room.
    pub(super) fn counted(&self, data: &[u8]) -> Option<Bytes> {
        let mut buffer = self.buffer();
        buffer.push(data).then(|| buffer.freeze())
    }
}

impl Buffer {
    pub(super) const fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns whether there was room.
    #[must_use]
    pub(super) fn push(&mut self, data: &[u8]) -> bool {
        let live = self.room.live_bytes.fetch_add(data.len(), Relaxed) + data.len();
        let fits = live.saturating_sub(self.room.stored_bytes.load(Relaxed)) <= self.passing_max;
        if fits {
            self.bytes.extend_from_slice(data);
        } else {
            self.room.live_bytes.fetch_sub(data.len(), Relaxed);
        }
        fits
    }

    pub(super) fn freeze(mut self) -> Bytes {
        self.bytes.shrink_to_fit();
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.room.live_bytes.fetch_sub(self.bytes.len(), Relaxed);
    }
}
