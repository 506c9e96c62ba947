//! Chooses a new container app's voters so that one of them can reserve room for its failover.
//!
//! The offers that these functions read have their reserves [deducted](Reserve::deduct_from).

use std::cmp::Reverse;

use bocage_base::{id::NodeId, resources::Resources};

use super::{
    Plan, Policy, Request, Unplaceable,
    plan::is_within_price,
    rank::{self, Score},
};
use crate::capacity::{
    Capabilities, Capacity, Health, Offer,
    reserve::{Domains, Reserve},
};

/// Without `max_price`, an instance may cost this many times the quote for the app's replicas and one instance.
pub const CEILING_FACTOR: u64 = 3;
/// Nodes that are tried as the writer, beside that of the plain plan.
const WRITERS_MAX: usize = 8;
/// Nodes that are tried as the successor of each writer.
const SUCCESSORS_MAX: usize = 3;

/// Nodes that a plan takes as voters if its rules allow. Only the writer may get the instance at home.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pinned {
    pub(super) writer: NodeId,
    pub(super) successor: Option<NodeId>,
}

impl Pinned {
    pub(super) fn vote_in(self, plan: &Plan) -> bool {
        [self.writer].into_iter().chain(self.successor).all(|node| plan.voters.iter().any(|voter| voter.node == node))
    }
}

/// Whether the app runs containers in one instance, and has another voter to take it over.
#[must_use]
pub fn needs_successor(policy: &Policy) -> bool {
    let needs = policy.instance_needs();
    let runners = [Capabilities::AMD64, Capabilities::ARM64, Capabilities::VOLUME];
    let runs_containers = runners.into_iter().any(|runner| needs.contains(runner));
    runs_containers && policy.scale.min == 1 && policy.scale.max > 0 && policy.voters > 1
}

/// What `reserve` would grow by if its node took a replica and succeeded a writer in `domains`. `None`: it cannot.
#[must_use]
pub fn growth_as_successor(offer: &Offer, reserve: &Reserve, policy: &Policy, domains: Domains) -> Option<Resources> {
    let growth = reserve.growth(domains, &policy.instance);
    let is_able = offer.supports(policy.instance_needs() | Capabilities::RESERVES);
    (is_able && offer.free().covers(&policy.replica.plus(&growth))).then_some(growth)
}

/// The successor of a new app, and the domains of its writer: the affordable voter whose reserve grows least.
#[must_use]
pub fn successor_in(plan: &Plan, policy: &Policy, nodes: &[&Capacity]) -> Option<(NodeId, Domains)> {
    let (_, successor) = best_voter(plan, policy, nodes)?;
    Some((successor, Domains::of(writer_of(plan, policy, nodes)?)))
}

/// Improves on the `plain` plan of a new app, which ignores what its voters have reserved already.
pub(super) fn improve(
    request: &Request,
    nodes: &[&Capacity],
    plain: Result<Plan, Unplaceable>,
    plan_with: impl Fn(Pinned) -> Option<Plan>,
) -> Result<Plan, Unplaceable> {
    let policy = &request.policy;
    let usable = |node: &&Capacity| {
        node.health != Health::Down
            && !request.exclude.contains(&node.offer.node)
            && policy.is_home(node.by.standing.jurisdiction)
    };
    let usable: Vec<_> = nodes.iter().copied().filter(usable).collect();
    let plans_around = |writer: &Capacity, below: Option<Growth>| {
        let successors = successors_of(writer, &usable, request, below).into_iter().take(SUCCESSORS_MAX);
        let (writer, plan_with) = (writer.offer.node, &plan_with);
        successors.filter_map(move |successor| plan_with(Pinned { writer, successor: Some(successor) }))
    };
    let growth = |plan: &Plan| best_voter(plan, policy, nodes).map(|(growth, _)| growth);
    match plain {
        Ok(plain) if plain.voters.len() > 1 => {
            let (writer, least) = (writer_of(&plain, policy, nodes), growth(&plain));
            let Some(writer) = writer.filter(|_| least != Some(Growth::default())) else { return Ok(plain) };
            // Only a tenant that would otherwise have no successor pays more for one.
            let is_better = |plan: &Plan| match (growth(plan), least) {
                (Some(new), Some(old)) => new < old && plan.price_per_hour <= plain.price_per_hour,
                (new, _) => new.is_some(),
            };
            let is_as_safe = |plan: &Plan| plan.grade >= plain.grade && plan.voters.len() >= plain.voters.len();
            let better = plans_around(writer, least).find(|plan| is_as_safe(plan) && is_better(plan));
            Ok(better.unwrap_or(plain))
        }
        // Too few nodes have room for the whole instance, but a standby needs only what its reserve lacks.
        plain => {
            let writers = writers(&usable, request);
            let plans = writers.iter().flat_map(|writer| plans_around(writer, None));
            let reserved = plans.filter(|plan| growth(plan).is_some()).min_by_key(|plan| Reverse(plan.grade));
            let unreserved = || {
                let alone = |writer: &&Capacity| plan_with(Pinned { writer: writer.offer.node, successor: None });
                writers.iter().filter(|_| policy.allow_degraded).find_map(alone)
            };
            reserved.or_else(unreserved).map_or(plain, Ok)
        }
    }
}

/// Memory first, because it is what a mesh runs out of.
type Growth = (u64, u64);

fn writer_of<'a>(plan: &Plan, policy: &Policy, nodes: &[&'a Capacity]) -> Option<&'a Capacity> {
    let writer = plan.instances.iter().find(|placed| policy.is_home(placed.standing.jurisdiction))?;
    nodes.iter().copied().find(|node| node.offer.node == writer.node)
}

fn best_voter(plan: &Plan, policy: &Policy, nodes: &[&Capacity]) -> Option<(Growth, NodeId)> {
    let writer = writer_of(plan, policy, nodes).filter(|_| needs_successor(policy))?;
    let is_standby = |node: NodeId| node != writer.offer.node && plan.voters.iter().any(|voter| voter.node == node);
    let instance_price = |node: &Capacity| node.offer.price.per_hour(&policy.instance);
    let is_affordable = |node: &Capacity| match policy.max_price {
        Some(_) => {
            let rest = plan.price_per_hour.saturating_sub(instance_price(writer));
            is_within_price(policy, rest.saturating_add(instance_price(node)))
        }
        None => instance_price(node) <= plan.price_per_hour.saturating_mul(CEILING_FACTOR),
    };
    let standbys = nodes.iter().filter(|node| is_standby(node.offer.node) && is_affordable(node));
    let ranked = standbys.filter_map(|node| Some((preference(node, policy, writer)?, node.offer.node)));
    ranked.min().map(|((growth, _), node)| (growth, node))
}

fn preference(node: &Capacity, policy: &Policy, writer: &Capacity) -> Option<(Growth, Score)> {
    let growth = growth_as_successor(&node.offer, &Reserve::published_in(&node.offered), policy, Domains::of(writer))?;
    Some(((growth.memory_bytes, growth.disk_bytes), rank::by_price_and_load(node, &policy.replica)))
}

/// Those whose reserve would grow by less than `below`, best first.
fn successors_of(writer: &Capacity, nodes: &[&Capacity], request: &Request, below: Option<Growth>) -> Vec<NodeId> {
    let others = nodes.iter().filter(|node| node.offer.node != writer.offer.node);
    let rank = |node: &&Capacity| {
        let shares_operator = node.by.standing.operator == writer.by.standing.operator;
        let preference = preference(node, &request.policy, writer)?;
        below
            .is_none_or(|below| preference.0 < below)
            .then(|| (shares_operator, preference, node.lot(request.salt), node.offer.node))
    };
    let mut ranked: Vec<_> = others.filter_map(rank).collect();
    ranked.sort_unstable();
    ranked.into_iter().map(|(.., node)| node).collect()
}

/// Best first.
fn writers<'a>(nodes: &[&'a Capacity], request: &Request) -> Vec<&'a Capacity> {
    let policy = &request.policy;
    let need = policy.instance.plus(&policy.replica);
    let is_able = |node: &&Capacity| node.offer.supports(policy.instance_needs()) && node.offer.free().covers(&need);
    let mut writers: Vec<_> = nodes.iter().copied().filter(is_able).collect();
    writers.sort_by_cached_key(|node| (rank::by_price_and_load(node, &need), node.lot(request.salt), node.offer.node));
    writers.truncate(WRITERS_MAX);
    writers
}
