//! Shows the planner the room that each kind of work may use, and says what was short when nothing fitted.
//!
//! The views only decide whom to ask. Each host judges for itself whether a request may use its reserve.

use std::{borrow::Cow, collections::BTreeSet, sync::Arc};

use super::{Goal, project::Project};
use crate::{
    birth::wire::Succession,
    capacity::{Capacity, Health, Offer},
    cell::{Description, InstanceState, LeaseInfo, Seeking, history::Location},
    id::NodeId,
    internal::{
        InstanceBudget, Obstacle, Promise, Reserve, Successor, Wait, Wanted, growth_as_successor, needs_successor,
        successor_in, without_cpu,
    },
    placement::{Plan, Policy, Request, Unplaceable},
    reserve::{kept_beside_move, makes_room},
    resources::Resources,
};

/// The room of a candidate that a plan may count on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum View {
    /// What is free outside its reserve.
    Bookable,
    /// The same, on the nodes that could also become the app's successor.
    Successor,
    /// For a replica that need not be able to run the instance.
    Replica,
    /// All that is free, and any amount of CPU.
    Urgent,
}

impl Project {
    /// Plans under each view in turn. A later one counts only if it makes the app safer.
    pub(super) fn plan_in_room(
        &self,
        request: &Request,
        candidates: &[&Capacity],
        plan: impl Fn(&Request, &[Cow<'_, Capacity>]) -> Result<Plan, Unplaceable>,
    ) -> Result<Plan, Unplaceable> {
        let seeks_replica = matches!(&self.goal, Goal::Seek { need, .. } if need.role == Seeking::Replica);
        let attempt = |view: View| {
            let nodes: Vec<_> = candidates.iter().filter_map(|node| self.seen_as(view, node)).collect();
            if !seeks_replica || view == View::Bookable {
                return plan(request, &nodes);
            }
            // Otherwise the planner wants room for the whole instance on every voter of an app with data.
            let policy = Policy { instance: Resources::default(), ..request.policy.clone() };
            plan(&Request { policy, ..request.clone() }, &nodes)
        };
        let safer = |best: Result<Plan, Unplaceable>, view: View| match best {
            Ok(best) if !seeks_replica => Ok(best),
            Ok(best) => Ok(attempt(view).ok().filter(|plan| plan.grade > best.grade).unwrap_or(best)),
            Err(_) => attempt(view),
        };
        let (first, others) = self.views();
        others.iter().copied().fold(attempt(first), safer)
    }

    fn views(&self) -> (View, &'static [View]) {
        let Goal::Seek { description: app, need, .. } = &self.goal else { return (View::Bookable, &[]) };
        let replaced = app.members.iter().find(|member| Some(member.replica) == need.replaces);
        let leaves_no_successor = Promise::wanted_by(app).is_some()
            && Successor::of(app).is_none_or(|successor| replaced.is_some_and(|member| member.node == successor.node));
        match need.role {
            Seeking::Instance if self.is_failover() => (View::Bookable, &[View::Urgent]),
            Seeking::Replica if self.rebalances().is_some() && leaves_no_successor => (View::Successor, &[]),
            Seeking::Replica if self.rebalances().is_some() => (View::Bookable, &[]),
            Seeking::Replica if replaced.is_some() && leaves_no_successor => {
                (View::Successor, &[View::Replica, View::Urgent])
            }
            Seeking::Replica if replaced.is_some() => (View::Bookable, &[View::Replica, View::Urgent]),
            Seeking::Instance | Seeking::Replica | Seeking::Copy => (View::Bookable, &[]),
        }
    }

    /// Whether the search is for an instance that takes over from another, and not for one more.
    pub(super) fn is_failover(&self) -> bool {
        let Goal::Seek { description: app, need, .. } = &self.goal else { return false };
        let is_growing = app.scaling.as_ref().is_some_and(|scaling| scaling.desired > app.policy.scale.min.max(1));
        let is_remote = need.law.is_some_and(|law| app.policy.is_away(law));
        need.role == Seeking::Instance
            && !is_remote
            && self.rebalances().is_none()
            && (!is_growing || self.has_lost_one())
    }

    /// Whether the search is for a move that restores a reserve. The cap is only a preference for it.
    pub(super) fn makes_room(&self) -> bool {
        matches!(&self.goal, Goal::Seek { description: app, .. } if makes_room(app))
    }

    /// What the plan must leave free at a node.
    fn kept_at(&self, node: &Capacity) -> Reserve {
        let reserve = Reserve::published_in(&node.offered);
        match &self.goal {
            Goal::Seek { description: app, .. } if makes_room(app) => kept_beside_move(&reserve, node.offer.node, app),
            _ => reserve,
        }
    }

    fn has_lost_one(&self) -> bool {
        matches!(&self.goal, Goal::Seek { description, brief, .. } if has_lost_instance(description, &brief.unlinked))
    }

    fn seen_as<'a>(&self, view: View, node: &'a Capacity) -> Option<Cow<'a, Capacity>> {
        let kept = self.kept_at(node);
        let bookable = outside(&kept, node);
        let Goal::Seek { description: app, need, .. } = &self.goal else { return Some(bookable) };
        match view {
            View::Bookable | View::Replica => Some(bookable),
            View::Successor => {
                let limit = InstanceBudget::limit_of(app);
                let is_affordable = limit.is_none_or(|limit| limit.allows(&node.offer.price, &self.policy.instance));
                growth_as_successor(&bookable.offer, &kept, &self.policy, Promise::wanted_by(app)?.domains)?;
                is_affordable.then_some(bookable)
            }
            // Without a replica, a host cannot recognise a failover.
            View::Urgent if need.role == Seeking::Instance && !is_voter(app, node.offer.node) => Some(bookable),
            View::Urgent => {
                // The one node that was named knows its room better than its last offer does.
                let is_named = self.only() == Some(node.offer.node);
                let used = if is_named { Resources::default() } else { without_cpu(&node.offer.used) };
                let cpu_millis = if node.offer.total == Resources::default() { 0 } else { u64::MAX };
                let total = Resources { cpu_millis, ..node.offer.total };
                Some(with_offer(node, Offer { total, used, ..*node.offer }))
            }
        }
    }

    /// The voter of a new app that is asked to reserve room, and for what.
    pub(super) fn succession(&self, plan: &Plan) -> Option<(NodeId, Succession)> {
        if !matches!(self.goal, Goal::Deploy { .. } | Goal::Plan { .. }) || !needs_successor(&self.policy) {
            return None;
        }
        let nodes: Vec<_> = self.candidates().map(|node| outside(&self.kept_at(node), node)).collect();
        let (node, domains) = successor_in(plan, &self.policy, &nodes.iter().map(AsRef::as_ref).collect::<Vec<_>>())?;
        Some((node, Succession { domains, size: without_cpu(&self.policy.instance) }))
    }

    /// What kept each candidate from a plan that has failed.
    pub(super) fn waits(&self) -> Vec<Wait> {
        let (app, wanted) = match &self.goal {
            Goal::Seek { description, need, .. } => (Some(description), Wanted::by(need)),
            Goal::Deploy { .. } | Goal::Plan { .. } => (None, Some(Wanted::Instance)),
            Goal::Release { .. } => (None, None),
        };
        let Some(wanted) = wanted else { return Vec::new() };
        let (policy, view) = (&self.policy, self.views().1.last().copied().unwrap_or(View::Bookable));
        let (size, needs) = match (wanted, app) {
            (Wanted::Replica, _) => (policy.replica, policy.replica_needs()),
            (_, Some(_)) => (policy.instance, policy.instance_needs()),
            (_, None) => (policy.instance.plus(&policy.replica), policy.instance_needs()),
        };
        let has_it = |node: NodeId| match wanted {
            Wanted::Replica => app.is_some_and(|app| app.members.iter().any(|member| member.node == node)),
            Wanted::Instance | Wanted::Successor => app.is_some_and(|app| app.leases.iter().any(|it| it.node == node)),
        };
        let limit = app.and_then(|app| InstanceBudget::limit_of(app)).filter(|_| wanted == Wanted::Instance);
        let obstacle = |node: &Capacity| {
            let refusal = self.exclude.get(&node.offer.node).and_then(|why| Obstacle::named_in(why));
            let price = limit.filter(|limit| !limit.allows(&node.offer.price, &size)).map(|_| Obstacle::Price);
            refusal.or(price).or_else(|| Obstacle::of_room(&self.seen_as(view, node)?.offer.free(), &size))
        };
        let could_take = |node: &&Capacity| {
            node.health != Health::Down
                && node.offer.total != Resources::default()
                && node.offer.supports(needs)
                && policy.is_home(node.by.standing.jurisdiction)
                && !has_it(node.offer.node)
        };
        let wait = |node: &Capacity| Some(Wait { wanted, at: location(node), obstacle: obstacle(node)? });
        self.candidates().filter(could_take).filter_map(wait).collect()
    }
}

/// The successor, if the app has lost the instance that it was to take over.
pub(super) fn successor_to_ask(app: &Description, unlinked: &BTreeSet<NodeId>) -> Option<NodeId> {
    Successor::of(app).map(|successor| successor.node).filter(|_| has_lost_instance(app, unlinked))
}

fn has_lost_instance(app: &Description, unlinked: &BTreeSet<NodeId>) -> bool {
    let is_lost = |lease: &LeaseInfo| unlinked.contains(&lease.node) || matches!(lease.state, InstanceState::Failed(_));
    app.leases.is_empty() || app.leases.iter().any(is_lost)
}

fn is_voter(app: &Description, node: NodeId) -> bool {
    app.voters().any(|voter| voter == node)
}

fn outside<'a>(reserve: &Reserve, node: &'a Capacity) -> Cow<'a, Capacity> {
    if reserve.total() == Resources::default() {
        return Cow::Borrowed(node);
    }
    with_offer(node, reserve.deduct_from(&node.offer))
}

fn with_offer(node: &Capacity, offer: Offer) -> Cow<'_, Capacity> {
    Cow::Owned(Capacity { offer: Arc::new(offer), ..node.clone() })
}

fn location(node: &Capacity) -> Location {
    let certificate = &node.by.certificate;
    Location {
        node: certificate.node,
        operator_id: node.by.operator,
        operator: certificate.operator.name.clone(),
        site: certificate.site.clone(),
        jurisdiction: certificate.jurisdiction,
    }
}
