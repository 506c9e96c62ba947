//! The rules for a cell that indexes a bucket. Its gateways write the index as ordinary keys.

use bocage_base::refusal::Code;
use bocage_membership::identity::PublicKey;

use super::{Effects, RULES_OF_BUCKETS, RULES_OF_INDEX_2, RULES_OF_INTEGRITY, Refusal, State, keys, no};
use crate::cell::{
    Outcome, TenantAction,
    billing::vouched,
    bucket::{BUCKET_RETENTION_MAX, BucketRetention},
    data::DataBug,
    history::Incident,
};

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

    /// Whether it is a bucket whose replicas check the gateway.
    pub(super) fn guards_bucket(&self) -> bool {
        self.rules >= RULES_OF_INTEGRITY && self.policy.is_bucket()
    }

    pub(super) fn bucket_retention(&self) -> Option<BucketRetention> {
        self.guards_bucket().then(|| self.bucket_retention.as_deref().copied().unwrap_or_default())
    }

    /// `None` if the action is something else.
    pub(super) fn change_bucket_retention(
        &mut self,
        signer: PublicKey,
        action: &TenantAction,
    ) -> Option<Result<Effects, Refusal>> {
        let (old, new) = (self.bucket_retention()?, BucketRetention::of(action)?);
        Some(if signer != self.tenant_key {
            Err(no(Code::Unauthorised, "only the tenant's own key can change a bucket's retention"))
        } else if old.serial.checked_add(1) != Some(new.serial) {
            Err(no(Code::Conflict, "the bucket's retention has changed meanwhile: try again"))
        } else if new.period > BUCKET_RETENTION_MAX {
            Err(no(Code::Invalid, "a bucket's snapshots can be kept for at most 90 days"))
        } else {
            // A time in the future would delete snapshots that are yet to be taken.
            self.bucket_retention =
                Some(Box::new(BucketRetention { purged: new.purged.max(old.purged).min(self.time), ..new }));
            if self.rules >= RULES_OF_INDEX_2 {
                self.record_incident(&Incident::RetentionSet { period: new.period, purged: new.purged > old.purged });
            }
            Ok(Effects::head(Outcome::Done))
        })
    }

    /// The median of the voters' measurements, in which a voter without one stands for the present reservation.
    /// Older rules take the gateway's figure.
    fn object_bytes(&self) -> u64 {
        if !self.guards_bucket() || DataBug::GatewaySize.is_planted() {
            let stored = self.keys.get(BUCKET_STORE, BUCKET_BYTES_KEY).and_then(|it| keys::integer(&it.value));
            return stored.unwrap_or(0).max(0).unsigned_abs();
        }
        let measured = self.members.voters().map(|voter| self.reported(voter.replica)?.report.object_bytes);
        let sizes: Vec<_> = measured.map(|size| size.unwrap_or_else(|| self.reserved_object_bytes())).collect();
        let voters = if DataBug::LargestSize.is_planted() { 1 } else { sizes.len() };
        vouched(sizes, voters).unwrap_or(0)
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
        let (stored, reserved) = (self.object_bytes(), self.reserved_object_bytes());
        if !exactly && stored.abs_diff(reserved) < DRIFT_BYTES_MIN.max(reserved / 4) {
            return false;
        }
        let wanted = self.releases.current().release.policy.replica.disk_bytes.saturating_add(stored);
        std::mem::replace(&mut self.policy.replica.disk_bytes, wanted) != wanted
    }
}
