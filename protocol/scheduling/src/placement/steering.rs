//! Planning under claims, owner groups, the dominance cap and operators' recent refusals.
//!
//! Claims and owner groups are constraints. The other two are preferences, which are dropped if they would cost a
//! replica, an instance or a level of fault tolerance.

use std::{borrow::Cow, collections::BTreeSet, sync::Arc};

use bocage_base::{
    id::{NodeId, OperatorId},
    resources::VoterPlace,
};
use bocage_membership::identity::Certified;

use super::{Locality, Placing, Plan, Policy, Reason, Request, Unplaceable, Want, plan::planned, plan_by, rank::Aim};
use crate::{
    capacity::Capacity,
    shares::{Measure, Shares},
};

/// The measures on which a plan should keep the cap, from most to least desirable.
const ATTEMPTS: [&[Measure]; 5] = [
    &[Measure::Votes, Measure::Instances, Measure::Storage],
    &[Measure::Votes, Measure::Instances],
    &[Measure::Instances],
    &[Measure::Votes],
    &[],
];
/// An error gives the reason for this many operators and sites that do not qualify.
const REASONS_MAX: usize = 4;

/// What a coordinator knows beside the offers.
#[derive(Clone, Copy, Debug)]
pub struct Steering<'a> {
    pub shares: &'a Shares,
    /// Operators that recently declined work for which they advertised room.
    pub unreliable: &'a BTreeSet<OperatorId>,
    /// The search only moves work off this operator for the cap. It fails unless another owner has room.
    pub rebalances: Option<OperatorId>,
}

/// Nodes that may not get a role.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Barred {
    pub(super) votes: BTreeSet<NodeId>,
    pub(super) instances: BTreeSet<NodeId>,
}

impl Barred {
    fn contains(&self, node: NodeId) -> bool {
        self.votes.contains(&node) || self.instances.contains(&node)
    }
}

impl Steering<'_> {
    /// As [`plan_by`].
    pub fn plan<'a>(
        &self,
        placing: Option<&dyn Placing>,
        request: &Request,
        inventory: impl IntoIterator<Item = &'a Capacity>,
    ) -> Result<Plan, Unplaceable> {
        self.plan_in(&Locality::default(), placing, request, inventory)
    }

    /// As [`Self::plan`], by measured round trips and close to another app.
    pub fn plan_in<'a>(
        &self,
        locality: &Locality,
        placing: Option<&dyn Placing>,
        request: &Request,
        inventory: impl IntoIterator<Item = &'a Capacity>,
    ) -> Result<Plan, Unplaceable> {
        let policy = &request.policy;
        let (qualified, unqualified): (Vec<_>, Vec<_>) =
            inventory.into_iter().partition(|node| self.objection(policy, node).is_none());
        // The planner keeps operators apart, so it is given each node under its owner's id.
        let nodes: Vec<_> = qualified.iter().map(|node| self.under_owner(policy, node)).collect();
        let mut request = request.clone();
        for current in &mut request.current {
            current.standing.operator = self.owner(policy, current.standing.operator);
        }
        let mut plan = self
            .best(locality, placing, &request, &nodes)
            .map_err(|error| self.explain(error, policy, &nodes, &unqualified))?;
        for placed in plan.voters.iter_mut().chain(&mut plan.instances) {
            if let Some(node) = qualified.iter().find(|node| node.offer.node == placed.node) {
                placed.standing.operator = node.by.operator;
            }
        }
        // The first voter becomes the leader.
        plan.voters.sort_by_key(|it| {
            !self.shares.has_room(it.standing.jurisdiction, it.standing.operator, Measure::Leaders, true)
        });
        Ok(plan)
    }

    /// Why a node does not meet the app's requirements.
    #[must_use]
    pub fn objection(&self, policy: &Policy, node: &Capacity) -> Option<String> {
        let reason = self.shares.claims().objection(policy.requires.as_deref(), &node.by.standing)?;
        Some(format!("{} at {}: {reason}", node.by.certificate.operator.name, node.by.standing.site))
    }

    fn best(
        &self,
        locality: &Locality,
        placing: Option<&dyn Placing>,
        request: &Request,
        nodes: &[Cow<'_, Capacity>],
    ) -> Result<Plan, Unplaceable> {
        let attempt = |request: &Request, barred: &Barred| {
            let nodes = nodes.iter().map(AsRef::as_ref);
            let mut plan = match placing {
                None => planned(request, nodes, Aim::Best, barred, locality)?,
                Some(_) => plan_by(placing, request, nodes.filter(|node| !barred.contains(node.offer.node)))?,
            };
            for (node, reason) in &mut plan.rejected {
                if barred.contains(*node) && *reason == Reason::NotNeeded {
                    *reason = Reason::Dominant;
                }
            }
            Ok(plan)
        };
        let mut wary = request.clone();
        wary.exclude
            .extend(nodes.iter().filter(|it| self.unreliable.contains(&it.by.operator)).map(|it| it.offer.node));
        if self.rebalances.is_some() {
            wary.policy.allow_degraded = false;
            return attempt(&wary, &self.barred(request, nodes, ATTEMPTS[1]));
        }
        let plain = attempt(request, &Barred::default())?;
        let mut attempts = Vec::from(ATTEMPTS.map(|measures| self.barred(request, nodes, measures)));
        attempts.dedup();
        if wary.exclude == request.exclude {
            // It would repeat the plain one.
            attempts.pop();
        }
        // A level that only distances brought about is no reason to exceed the cap.
        let by_countries =
            || planned(request, nodes.iter().map(AsRef::as_ref), Aim::Best, &Barred::default(), &Locality::default());
        let is_as_safe = |plan: &Plan| {
            (plan.grade >= plain.grade || (placing.is_none() && by_countries().is_ok_and(|it| plan.grade >= it.grade)))
                && plan.voters.len() >= plain.voters.len()
                && plan.instances.len() >= plain.instances.len()
        };
        let steered = attempts.iter().find_map(|barred| attempt(&wary, barred).ok().filter(is_as_safe));
        Ok(steered.unwrap_or(plain))
    }

    fn barred(&self, request: &Request, nodes: &[Cow<'_, Capacity>], measures: &[Measure]) -> Barred {
        let mut barred = Barred::default();
        let owner = |operator| self.shares.claims().owner(None, operator);
        for node in nodes {
            let is_full = |measure| {
                self.rebalances.map(owner) == Some(owner(node.by.operator))
                    || !self.shares.has_room(
                        node.by.standing.jurisdiction,
                        node.by.operator,
                        measure,
                        self.rebalances.is_none(),
                    )
            };
            let exceeds = |measure| measures.contains(&measure) && is_full(measure);
            let would_lead = request.policy.voters == 1 && measures.contains(&Measure::Votes);
            if matches!(request.want, Want::All | Want::Replica { .. })
                && (exceeds(Measure::Votes) || exceeds(Measure::Storage) || (would_lead && is_full(Measure::Leaders)))
            {
                barred.votes.insert(node.offer.node);
            }
            if matches!(request.want, Want::All | Want::Instance) && exceeds(Measure::Instances) {
                barred.instances.insert(node.offer.node);
            }
        }
        barred
    }

    fn owner(&self, policy: &Policy, operator: OperatorId) -> OperatorId {
        self.shares.claims().owner(policy.requires.as_deref(), operator)
    }

    fn under_owner<'a>(&self, policy: &Policy, node: &'a Capacity) -> Cow<'a, Capacity> {
        let Certified { signed, certificate, operator, standing } = &*node.by;
        let owner = self.owner(policy, *operator);
        if owner == *operator {
            return Cow::Borrowed(node);
        }
        let standing = VoterPlace { operator: owner, ..standing.clone() };
        let by = Certified { signed: signed.clone(), certificate: certificate.clone(), operator: *operator, standing };
        Cow::Owned(Capacity { by: Arc::new(by), ..node.clone() })
    }

    fn explain(
        &self,
        mut error: Unplaceable,
        policy: &Policy,
        nodes: &[Cow<'_, Capacity>],
        unqualified: &[&Capacity],
    ) -> Unplaceable {
        let distinct =
            |id: fn(&Certified) -> OperatorId| nodes.iter().map(|it| id(&it.by)).collect::<BTreeSet<_>>().len();
        if distinct(|it| it.standing.operator) < distinct(|it| it.operator) {
            error.message.push_str(". Operators with the same owner count as one");
        }
        let reasons: BTreeSet<_> = unqualified.iter().filter_map(|node| self.objection(policy, node)).collect();
        if !reasons.is_empty() {
            let first: Vec<_> = reasons.iter().take(REASONS_MAX).map(String::as_str).collect();
            let more = reasons.len() - first.len();
            let more = if more > 0 { format!("; and {more} more") } else { String::new() };
            error.message = format!(
                "some operators do not meet [require] ({}{more}). Without them, {}",
                first.join("; "),
                error.message
            );
        }
        error
    }
}
