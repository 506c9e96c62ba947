//! A replica's own measurement of its bucket, by which the cell bills it.

use bocage_task::lock;

use super::Replica;

/// Growth by this much, and by an eighth, is announced and checked against the index.
const GROWTH_BYTES_MIN: u64 = 1 << 20;

#[derive(Default)]
pub(super) struct Size {
    /// The chunks that the index and the snapshots referred to in the last pass.
    referenced: Option<u64>,
    /// All that gateways have sent since the start.
    pub(super) received: u64,
    /// The part of that from before the last pass.
    checked: u64,
    announced: u64,
}

impl Replica {
    /// What the last pass found in use and what has arrived since, but no more than the disk holds. `None` before the
    /// first pass.
    pub fn object_bytes(&self) -> Option<u64> {
        let size = lock(&self.size);
        Some(size.referenced?.saturating_add(size.received - size.checked).min(self.chunks.stored_bytes()))
    }

    /// Waits for a notable change of [`Self::object_bytes`].
    pub async fn resized(&self) {
        self.resized.notified().await;
    }

    pub(super) fn count_received(&self, bytes: u64) {
        let mut size = lock(&self.size);
        size.received += bytes;
        if size.received - size.announced >= GROWTH_BYTES_MIN.max(self.chunks.stored_bytes() / 8) {
            size.announced = size.received;
            self.resized.notify_one();
            self.due.notify_one();
        }
    }

    /// `received` is as of the start of the pass.
    pub(super) fn count_referenced(&self, bytes: u64, received: u64) {
        let mut size = lock(&self.size);
        size.checked = received;
        if size.referenced.replace(bytes) != Some(bytes) {
            self.resized.notify_one();
        }
    }
}
