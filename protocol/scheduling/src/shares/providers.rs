//! Which work the cap applies to: that which at least four owners in its jurisdiction could take.

use std::collections::{BTreeMap, BTreeSet};

use bocage_base::{
    id::OperatorId,
    resources::{Jurisdiction, VoterPlace},
};
use bocage_membership::claims::Claims;

use crate::{
    capacity::Offer,
    placement::{HOURS_A_MONTH, MICRO, Policy},
};

/// With fewer eligible owners the cap does not apply, so that a small mesh works.
pub const OPERATORS_MIN: usize = 4;

/// Offers by jurisdiction and owner group.
#[derive(Debug)]
pub struct Providers<'a> {
    offers: BTreeMap<Jurisdiction, BTreeMap<OperatorId, Vec<Provider<'a>>>>,
    claims: &'a Claims,
}

type Provider<'a> = (&'a VoterPlace, &'a Offer);

impl<'a> Providers<'a> {
    pub fn new(nodes: impl IntoIterator<Item = Provider<'a>>, claims: &'a Claims) -> Self {
        let mut this = Self { offers: BTreeMap::new(), claims };
        for (place, offer) in nodes {
            let owners = this.offers.entry(place.jurisdiction).or_default();
            owners.entry(claims.owner(None, place.operator)).or_default().push((place, offer));
        }
        this
    }

    /// Whether the cap applies to an app's placements in a jurisdiction. Its `hosts` count even if they are full.
    #[must_use]
    pub fn is_capped(&self, policy: &Policy, jurisdiction: Jurisdiction, hosts: &BTreeSet<OperatorId>) -> bool {
        let could_take = |(place, offer): &Provider<'_>| {
            hosts.contains(&place.operator)
                || (fits(policy, offer) && self.claims.objection(policy.requires.as_deref(), place).is_none())
        };
        let owners = self.offers.get(&jurisdiction).into_iter().flat_map(BTreeMap::values);
        owners.filter(|nodes| nodes.iter().any(could_take)).nth(OPERATORS_MIN - 1).is_some()
    }
}

fn fits(policy: &Policy, offer: &Offer) -> bool {
    let need = policy.replica.plus(&policy.instance);
    let is_affordable = policy.max_price.is_none_or(|limit| {
        let month = offer.price.per_hour(&need).saturating_mul(HOURS_A_MONTH);
        limit.currency == offer.price.currency && month <= limit.minor.saturating_mul(MICRO)
    });
    is_affordable && offer.supports(policy.instance_needs()) && offer.free().covers(&need)
}
