//! What an operator offers: resources, price and terms, until a time.
use bocage_base::{
    id::NodeId,
    resources::{Price, Resources},
};
use bocage_membership::record::{Content, Kind, Known};
use minicbor::{Decode, Encode};

use super::{Capabilities, reserve::Reserve};

/// The content of a record that the node signs under its certificate; its scope is the node's jurisdiction.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Offer {
    /// Which node.
    #[n(0)]
    pub node: NodeId,
    /// All that it offers; what is leased of it is in `used`.
    #[n(1)]
    pub total: Resources,
    /// What its leases and votes use of it.
    #[n(2)]
    pub used: Resources,
    /// What it asks.
    #[n(3)]
    pub price: Price,
    /// `None`: [`Capabilities::default`].
    #[n(4)]
    pub capabilities: Option<Capabilities>,
}

impl Content for Offer {
    const KIND: Kind = Kind::OFFER;
    const NAME: &'static str = "offer";
}

impl Offer {
    #[must_use]
    pub fn supports(&self, needs: Capabilities) -> bool {
        self.capabilities.unwrap_or_default().contains(needs)
    }

    /// What is left.
    #[must_use]
    pub const fn free(&self) -> Resources {
        self.total.less(&self.used)
    }

    /// Whether an offer differs from the one before by no more than a little of what is used: that changes all the time, and is told
    /// with the next renewal.
    #[must_use]
    pub fn is_like(before: &Known, record: &Known) -> bool {
        let reserve = Reserve::published_in(record);
        before.says::<Self>().zip(record.says::<Self>()).is_some_and(|(before, after)| {
            Self { used: after.used, ..*before } == *after && !before.is_outdated_by(&after.used, &reserve)
        }) && Reserve::published_in(before) == reserve
    }

    /// Whether planners should hear of this use before the next renewal. The last of a node's room counts most where
    /// it keeps reserves, because a refusal there costs a plan one of few possible successors.
    pub(super) fn is_outdated_by(&self, used: &Resources, reserve: &Reserve) -> bool {
        let left = if self.supports(Capabilities::RESERVES) { reserve.deduct_from(self).free() } else { self.total };
        material(&self.used, used, &left)
    }
}

/// Whether any dimension changed by more than a tenth of `total`: worth telling before the next renewal.
pub(super) fn material(before: &Resources, after: &Resources, total: &Resources) -> bool {
    let changed = |before: u64, after: u64, total: u64| u128::from(before.abs_diff(after)) * 10 > u128::from(total);
    changed(before.cpu_millis, after.cpu_millis, total.cpu_millis)
        || changed(before.memory_bytes, after.memory_bytes, total.memory_bytes)
        || changed(before.disk_bytes, after.disk_bytes, total.disk_bytes)
}

/// What an operator offers on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Terms {
    /// All of it.
    #[n(0)]
    pub total: Resources,
    /// What it asks.
    #[n(1)]
    pub price: Price,
}
