//! Puts an app's instances close to another app's. Closeness only orders the nodes that every other rule allows.

use std::sync::Arc;

use super::{
    Location, Request, RoundTrip, RoundTrips, Want,
    feasible::{Feasible, Sifted},
    plan::Draft,
    rank::Aim,
};

/// The upper ends of the bands, in milliseconds. Within a band, the price decides.
const BANDS: [u64; 6] = [2, 10, 20, 40, 80, 160];
/// Without `max_price`, closeness may multiply a new app's price by this much, which the default ceiling allows.
const PRICE_FACTOR_MAX: u64 = 3;

/// What a plan knows of distances.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Locality {
    pub round_trips: Arc<RoundTrips>,
    /// Where the app runs that this one should be close to.
    pub near: Vec<Location>,
}

impl Locality {
    /// To the closest node of the other app.
    #[must_use]
    pub fn distance(&self, from: Location) -> Option<RoundTrip> {
        self.near.iter().filter_map(|it| self.round_trips.between(from, *it)).min()
    }

    fn band(&self, node: &Feasible<'_>) -> usize {
        self.distance(node.location()).map_or(BANDS.len(), |it| BANDS.partition_point(|end| *end < it.ms))
    }
}

/// The closest draft that is as safe as `plain`, and affordable.
pub(super) fn closer<'a>(
    request: &'a Request,
    sifted: &Sifted<'a>,
    plain: &Draft<'a>,
    locality: &Locality,
) -> Option<Draft<'a>> {
    if locality.near.is_empty() || !matches!(request.want, Want::All | Want::Instance) {
        return None;
    }
    let (policy, is_new) = (&request.policy, request.want == Want::All);
    // An existing app's ceiling has already removed the nodes above it.
    let allows = |price: u64, usual: u64| {
        !is_new || policy.max_price.is_some() || price <= usual.saturating_mul(PRICE_FACTOR_MAX)
    };
    let usual = plain.instances.iter().map(|it| it.of.instance_price).max().unwrap_or(u64::MAX);
    let band = |it: &Feasible<'_>| if allows(it.instance_price, usual) { locality.band(it) } else { BANDS.len() };
    let banded: Vec<_> = sifted.feasible.iter().map(|it| Feasible { band: band(it), ..*it }).collect();
    // An instance with volumes runs on a voter, so the voters must be close too.
    let narrowest = if is_new && policy.has_volumes() { 0 } else { BANDS.len() };
    (narrowest..=BANDS.len()).find_map(|widest| {
        let feasible = banded.iter().map(|it| Feasible { votes: it.votes && it.band <= widest, ..*it }).collect();
        let sifted = Sifted { feasible, rejected: Vec::new(), currency: sifted.currency };
        let draft = Draft::make(request, &sifted, Aim::Best, &locality.round_trips).ok()?;
        let is_affordable = draft.within_price(request) && allows(draft.price_per_hour, plain.price_per_hour);
        let is_as_safe = draft.instances.len() >= plain.instances.len()
            && super::measured::is_as_safe(policy, &draft.voters, &plain.voters);
        (is_affordable && is_as_safe).then_some(draft)
    })
}
