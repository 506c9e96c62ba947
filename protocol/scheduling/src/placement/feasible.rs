//! First stage: who may serve at all. One pass; whoever is left out is left out for one named reason.
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use bocage_base::{
    id::{NodeId, OperatorId},
    resources::{Currency, Jurisdiction, Resources},
};

use super::{Policy, Request, Want, successor::Pinned};
use crate::capacity::{Capabilities, Capacity, Health};

/// A node that may serve, with what it asks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Feasible<'a> {
    pub(super) capacity: &'a Capacity,
    /// It stands where the quorum may be.
    pub(super) home: bool,
    /// It is at home and has room for a replica.
    pub(super) votes: bool,
    /// It is away and has room for a replica.
    pub(super) copies: bool,
    /// It has room for an instance.
    pub(super) hosts: bool,
    pub(super) replica_price: u64,
    pub(super) instance_price: u64,
    /// How far it is from the app that this one should be near. Lower is closer.
    pub(super) band: usize,
    /// It ranks before all others, whatever it asks.
    pub(super) is_pinned: bool,
}

impl Feasible<'_> {
    pub(super) fn location(&self) -> super::Location {
        (self.capacity.offer.node, self.capacity.by.standing.jurisdiction)
    }
}

/// What the first stage leaves.
#[derive(Debug)]
pub(super) struct Sifted<'a> {
    pub(super) feasible: Vec<Feasible<'a>>,
    pub(super) rejected: Vec<(NodeId, Reason)>,
    /// The one currency that the plan is made in.
    pub(super) currency: Option<Currency>,
}

/// Why a node was left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// Its jurisdiction is neither home nor away.
    Elsewhere(Jurisdiction),
    /// Asked to be left out: it said no, or is the one to be replaced.
    Excluded,
    /// Its observers agree that it is down.
    Down,
    /// Its certificate or offer has expired.
    Expired,
    /// Too little is free, even for the smaller of replica and instance.
    TooSmall {
        /// What is free.
        free: Resources,
    },
    /// It asks in another currency than the plan is made in.
    OtherCurrency {
        /// Its own.
        asks: Currency,
        /// The plan's.
        plan: Currency,
    },
    /// It has a replica of this app.
    HasReplica,
    /// Its operator has a vote in this app.
    SameOperator,
    /// A voter of this app stands at its site.
    SameSite,
    /// Its operator would hold more than the charter lets one hold.
    Dominant,
    /// It could serve; those that were chosen are better placed, cheaper or nearer.
    NotNeeded,
    /// It does not offer these.
    Lacks(Capabilities),
}

/// Sorts the inventory into who may serve and who may not.
pub(super) fn sift<'a>(request: &Request, inventory: &[&'a Capacity], pinned: Option<Pinned>) -> Sifted<'a> {
    let policy = &request.policy;
    let (mut feasible, mut rejected, mut known) = (Vec::new(), Vec::new(), BTreeSet::new());
    for capacity in inventory {
        match examine(request, capacity, pinned) {
            Ok(candidate) => feasible.push(candidate),
            Err(reason) => rejected.push((capacity.offer.node, reason)),
        }
        known.insert(capacity.offer.node);
    }
    let withheld = request.withheld.iter().filter(|node| !known.contains(node));
    rejected.extend(withheld.map(|node| (*node, Reason::Dominant)));
    let currency = policy.max_price.map(|price| price.currency).or_else(|| commonest_currency(request.want, &feasible));
    feasible.retain(|candidate| {
        let asks = candidate.capacity.offer.price.currency;
        let Some(plan) = currency.filter(|plan| *plan != asks) else { return true };
        rejected.push((candidate.capacity.offer.node, Reason::OtherCurrency { asks, plan }));
        false
    });
    Sifted { feasible, rejected, currency }
}

/// Whether the quorum may stand there. An empty home is everywhere but away.
pub(super) fn is_home(policy: &Policy, jurisdiction: Jurisdiction) -> bool {
    policy.is_home(jurisdiction)
}

fn examine<'a>(request: &Request, capacity: &'a Capacity, pinned: Option<Pinned>) -> Result<Feasible<'a>, Reason> {
    let policy = &request.policy;
    let jurisdiction = capacity.by.standing.jurisdiction;
    let home = is_home(policy, jurisdiction);
    if !home && !policy.away.contains(&jurisdiction) {
        return Err(Reason::Elsewhere(jurisdiction));
    }
    if request.exclude.contains(&capacity.offer.node) {
        return Err(Reason::Excluded);
    }
    if capacity.health == Health::Down {
        return Err(Reason::Down);
    }
    if capacity.expires <= request.at {
        return Err(Reason::Expired);
    }
    let free = capacity.offer.free();
    if !capacity.offer.supports(policy.replica_needs()) {
        return Err(Reason::Lacks(policy.replica_needs().without(capacity.offer.capabilities.unwrap_or_default())));
    }
    // Without a chosen successor, any voter of an app with data may have to run it.
    let is_standby = pinned.is_none() && (policy.has_volumes() || policy.is_bucket());
    let standby = if is_standby { policy.instance } else { Resources::default() };
    let node = capacity.offer.node;
    let votes = home && free.covers(&policy.replica.plus(&standby));
    let copies = !home && free.covers(&policy.replica);
    let hosts = free.covers(&policy.instance) && capacity.offer.supports(policy.instance_needs());
    // Nothing on offer is no capacity, even for a policy that asks for nothing.
    if !(votes || copies || hosts) || free == Resources::default() {
        return Err(Reason::TooSmall { free });
    }
    let hosts = hosts && pinned.is_none_or(|pinned| pinned.writer == node || !home);
    let is_pinned = pinned.is_some_and(|pinned| pinned.writer == node || pinned.successor == Some(node));
    let replica_price = capacity.offer.price.per_hour(&policy.replica);
    let instance_price = capacity.offer.price.per_hour(&policy.instance);
    Ok(Feasible { capacity, home, votes, copies, hosts, replica_price, instance_price, band: 0, is_pinned })
}

/// Prices in two currencies cannot be compared or added. Where the tenant names none, the plan is made in the one in
/// which most operators ask: those at home, unless something is wanted away. Ties go to the first in the alphabet.
fn commonest_currency(want: Want, feasible: &[Feasible<'_>]) -> Option<Currency> {
    let for_home = matches!(want, Want::All | Want::Replica { .. } | Want::Instance);
    let feasible = feasible.iter().filter(|candidate| candidate.home || !for_home);
    let asks = |candidate: &Feasible<'_>| candidate.capacity.offer.price.currency;
    let first = asks(feasible.clone().next()?);
    if feasible.clone().all(|candidate| asks(candidate) == first) {
        return Some(first);
    }
    let mut operators = BTreeMap::<Currency, BTreeSet<OperatorId>>::new();
    for candidate in feasible {
        operators.entry(asks(candidate)).or_default().insert(candidate.capacity.by.standing.operator);
    }
    operators.into_iter().min_by_key(|(_, asking)| std::cmp::Reverse(asking.len())).map(|(currency, _)| currency)
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Elsewhere(jurisdiction) => write!(f, "{jurisdiction} is neither home nor away"),
            Self::Excluded => f.write_str("it declined or was excluded"),
            Self::Down => f.write_str("its observers report it down"),
            Self::Expired => f.write_str("its offer or certificate has expired"),
            Self::TooSmall { free } => write!(f, "not enough free capacity: {free}"),
            Self::OtherCurrency { asks, plan } => write!(f, "its prices are in {asks}, but the plan uses {plan}"),
            Self::Lacks(missing) => write!(f, "it does not offer {missing}"),
            Self::HasReplica => f.write_str("it has a replica already"),
            Self::SameOperator => f.write_str("its operator already has a voter"),
            Self::SameSite => f.write_str("its site already has a voter"),
            Self::Dominant => f.write_str("its operator would hold more than the charter's share: bocage mesh status"),
            Self::NotNeeded => f.write_str("not needed: the chosen ones are better placed, cheaper or nearer"),
        }
    }
}
