//! The rules for a cell that indexes a bucket. Its gateways write the index as ordinary keys.

use bocage_base::refusal::Code;

use super::{RULES_OF_BUCKETS, Refusal, State, keys, no};
use crate::cell::TenantAction;

/// The store with a bucket's totals.
pub const BUCKET_STORE: &str = "bucket";

/// The key in [`BUCKET_STORE`] with the size of all objects and parts, in decimal.
pub const BUCKET_BYTES_KEY: &str = "bytes";

/// Smaller changes of size wait for the next host report, at the latest the hourly meter reading.
const DRIFT_BYTES_MIN: u64 = 1 << 20;

impl State {
    fn is_bucket(&self) -> bool {
        self.rules >= RULES_OF_BUCKETS && self.policy.is_bucket()
    }

    /// Protects a bucket's index from commands that are meant for apps.
    pub(super) fn check_bucket(&self, action: &TenantAction) -> Result<(), Refusal> {
        let changes_kind = || self.policy_after(action).is_some_and(|new| new.is_bucket() != self.is_bucket());
        if self.rules >= RULES_OF_BUCKETS && changes_kind() {
            let kind = if self.is_bucket() { "a bucket" } else { "an app" };
            return Err(no(Code::Conflict, format!("{} is {kind}: choose another name", self.app())));
        }
        if self.is_bucket() && matches!(action, TenantAction::Write(_)) {
            return Err(no(Code::Invalid, format!("{} is a bucket: write to it with an S3 client", self.app())));
        }
        Ok(())
    }

    /// What each replica reserves beyond the release's own request.
    pub(super) fn reserved_object_bytes(&self) -> u64 {
        let requested = self.releases.current().release.policy.replica.disk_bytes;
        if self.is_bucket() { self.policy.replica.disk_bytes.saturating_sub(requested) } else { 0 }
    }

    /// Makes the replicas' reservation follow the bucket's size, and with it quotas, placement and the bill. Each change
    /// starts new meters, so unless `exactly`, a drift of up to a quarter is left. Returns whether it changed.
    pub(super) fn reserve_objects(&mut self, exactly: bool) -> bool {
        if !self.is_bucket() {
            return false;
        }
        let stored = self.keys.get(BUCKET_STORE, BUCKET_BYTES_KEY).and_then(|it| keys::integer(&it.value));
        let (stored, reserved) = (stored.unwrap_or(0).max(0).unsigned_abs(), self.reserved_object_bytes());
        if !exactly && stored.abs_diff(reserved) < DRIFT_BYTES_MIN.max(reserved / 4) {
            return false;
        }
        let wanted = self.releases.current().release.policy.replica.disk_bytes.saturating_add(stored);
        std::mem::replace(&mut self.policy.replica.disk_bytes, wanted) != wanted
    }
}
