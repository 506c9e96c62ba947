//! Until it expires, a pin protects from pruning the packs that it lists and the packs that its owner writes.
use crate::{
    EntryId, Error, Result,
    archive::Archive,
    error::ALTERED,
    name::{PackName, PinName},
};

const HOUR_MS: u64 = 3_600_000;
pub(crate) const UPLOAD_PIN_MS: u64 = 24 * HOUR_MS;
/// Lets a put-only writer build on its last backup, on a weekly schedule too.
pub(crate) const CACHE_PIN_MS: u64 = 8 * 24 * HOUR_MS;
/// Covers the difference between a writer's and a pruner's clocks, and the time that a last request takes.
const MARGIN_MS: u64 = 4 * HOUR_MS;

impl PinName {
    /// Whether a writer may still rely on it.
    pub(crate) fn holds(&self, now_ms: u64) -> bool {
        now_ms + MARGIN_MS < self.expires_ms
    }
}

impl Archive {
    pub(crate) async fn pin(&self, owner: EntryId, packs: Vec<PackName>, lifetime_ms: u64) -> Result<PinName> {
        let name = PinName { expires_ms: self.store.now_ms() + lifetime_ms, owner };
        let object = name.to_string();
        self.store.put(&object, self.key.metadata().encrypt(&object, &packs).into()).await?;
        Ok(name)
    }

    pub(crate) async fn pinned(&self, name: PinName, size: u64) -> Result<Vec<PackName>> {
        let bytes = self.store.read(&name.to_string(), 0..size, size).await?;
        self.key.metadata().decrypt(name.to_string(), bytes).ok_or_else(|| Error::damaged(name, ALTERED))
    }

    pub(crate) async fn unpin(&self, name: PinName) {
        if let Err(error) = self.store.delete(&name.to_string()).await {
            tracing::debug!(%error, "a pin stays until it expires");
        }
    }
}
