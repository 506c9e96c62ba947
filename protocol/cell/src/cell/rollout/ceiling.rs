//! The default limit on what an instance may cost.

use bocage_base::resources::{Currency, Jurisdiction, Resources};
use bocage_scheduling::placement::Policy;
use minicbor::{Decode, Encode};

/// Limits each new instance at home, unless the policy has a `max_price`. It never limits a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Ceiling {
    /// In millionths of the minor unit.
    #[n(0)]
    pub per_hour: u64,
    #[n(1)]
    pub currency: Currency,
    /// The size of instance that was quoted.
    #[n(2)]
    pub quoted: Resources,
}

impl Ceiling {
    #[must_use]
    pub const fn new(per_hour: u64, currency: Currency, quoted: Resources) -> Self {
        Self { per_hour, currency, quoted }
    }

    /// The limit in force. It grows with the resource that has grown most, so the quoted nodes stay within it.
    #[must_use]
    pub fn limit(&self, policy: &Policy) -> Option<u64> {
        let (now, then) = (policy.instance, self.quoted);
        let scaled = |(now, then): (u64, u64)| {
            let price = u128::from(self.per_hour) * u128::from(now) / u128::from(then.max(1));
            u64::try_from(price).unwrap_or(u64::MAX)
        };
        let sizes = [
            (now.cpu_millis, then.cpu_millis),
            (now.memory_bytes, then.memory_bytes),
            (now.disk_bytes, then.disk_bytes),
        ];
        policy.max_price.is_none().then(|| sizes.into_iter().map(scaled).fold(self.per_hour, u64::max))
    }

    #[must_use]
    pub fn allows(&self, policy: &Policy, jurisdiction: Jurisdiction, per_hour: u64, currency: Currency) -> bool {
        !policy.is_home(jurisdiction)
            || self.limit(policy).is_none_or(|limit| currency == self.currency && per_hour <= limit)
    }
}
