//! How long a bucket's replicas keep their snapshots. From rules 28 on.

use std::time::Duration;

use bocage_base::{codec, time::Timestamp};
use minicbor::{Decode, Encode};

use super::{
    Description, TenantAction, Write,
    state::{RESPONSES_STORE, RULES_OF_INTEGRITY},
};

/// The longest that a bucket's snapshots can be kept.
pub const BUCKET_RETENTION_MAX: Duration = Duration::from_hours(90 * 24);

/// Only the tenant's own key changes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct BucketRetention {
    /// Rises by one with each change, so that a leader cannot reorder them.
    #[n(0)]
    pub serial: u64,
    /// How long a snapshot is kept once the bucket differs from it. Zero turns snapshots off.
    #[cbor(n(1), with = "codec::duration_ms")]
    pub period: Duration,
    /// Snapshots from before this time are deleted.
    #[n(2)]
    pub purged: Timestamp,
}

impl Default for BucketRetention {
    fn default() -> Self {
        Self { serial: 0, period: Duration::from_hours(7 * 24), purged: Timestamp(0) }
    }
}

impl BucketRetention {
    pub const KEY: &str = "bucket-retention/1";

    /// What the tenant signs to replace the record that this one was copied from. Older rules reject it.
    #[must_use]
    pub fn action(self) -> TenantAction {
        let value = codec::encode(&Self { serial: self.serial.saturating_add(1), ..self });
        TenantAction::Write(vec![Write::Set { store: RESPONSES_STORE.into(), key: Self::KEY.into(), value }])
    }

    pub(super) fn of(action: &TenantAction) -> Option<Self> {
        let TenantAction::Write(writes) = action else { return None };
        let [Write::Set { store, key, value }] = &writes[..] else { return None };
        (store == RESPONSES_STORE && key == Self::KEY).then(|| codec::decode(Self::KEY, value).ok())?
    }
}

impl Description {
    /// `None` unless it is a bucket, before rules 28, and for nodes outside the app.
    #[must_use]
    pub fn bucket_retention(&self) -> Option<BucketRetention> {
        let is_in_force = self.rules >= RULES_OF_INTEGRITY && self.policy.is_bucket();
        codec::decode(BucketRetention::KEY, &self.annotation(BucketRetention::KEY).filter(|_| is_in_force)?.value).ok()
    }
}
