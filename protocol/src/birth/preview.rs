//! The round trips and the successor of a previewed plan.
//!
//! `Command::Plan` and its reply can gain no field. The question therefore travels in the policy's webhook, which no plan
//! reads, and the answer in further rows. Neither leaves the node.

use crate::{
    command::{Command, PlacedShown, PlanShown},
    id::{NodeId, TenantId},
    placement::{Locality, Policy, RoundTrip},
};

const QUESTION: &str = "distances:";
/// The roles of a row that is estimated, and of one that is measured.
const FSYNC: [&str; 2] = ["fsync, estimated", "fsync, measured"];
const NEAR: [&str; 2] = ["near, estimated", "near, measured"];
/// The role of a row that repeats the voter that would reserve room for a failover.
const SUCCESSOR: &str = "successor";

/// How far a plan's instances are from what they wait for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Distances {
    /// From the writer of an app with volumes to a quorum.
    pub fsync: Option<RoundTrip>,
    /// From the farthest instance at home to the app that it should be near.
    pub near: Option<RoundTrip>,
    /// The voter that would reserve room for a failover. For Bocage's own crates.
    #[doc(hidden)]
    pub successor: Option<NodeId>,
}

impl Distances {
    /// Asks for a plan, optionally near a tenant's app. Pass the reply to [`Self::take`].
    #[must_use]
    pub fn ask(policy: Policy, near: Option<(TenantId, &str)>) -> Command {
        let near = near.map(|(tenant, app)| format!("{tenant}/{app}")).unwrap_or_default();
        Command::Plan { policy: Box::new(Policy { webhook: Some(format!("{QUESTION}{near}")), ..policy }) }
    }

    /// Removes them from the reply.
    pub fn take(plan: &mut PlanShown) -> Self {
        let [fsync, near] = [FSYNC, NEAR].map(|roles| {
            let row = plan.placed.remove(plan.placed.iter().position(|it| roles.contains(&it.role))?);
            Some(RoundTrip::new(row.why.parse().ok()?, row.role == roles[1]))
        });
        let successor = plan.placed.iter().position(|row| row.role == SUCCESSOR);
        Self { fsync, near, successor: successor.map(|row| plan.placed.remove(row).node) }
    }
}

fn question(policy: &Policy) -> Option<&str> {
    policy.webhook.as_ref()?.strip_prefix(QUESTION)
}

pub(super) fn near(policy: &Policy) -> Option<(TenantId, String)> {
    let (tenant, app) = question(policy)?.split_once('/')?;
    Some((tenant.parse().ok()?, app.into()))
}

/// Adds the distances, if they were asked for.
pub(super) fn answer(policy: &Policy, locality: &Locality, successor: Option<NodeId>, plan: &mut PlanShown) {
    let Some(any) = question(policy).and(plan.placed.first()).cloned() else { return };
    let [voters, instances] = ["voter", "instance"].map(|role| {
        let rows = plan.placed.iter().filter(|it| it.role == role && policy.is_home(it.jurisdiction));
        rows.map(|it| (it.node, it.jurisdiction)).collect::<Vec<_>>()
    });
    let writer = instances.first().filter(|_| policy.has_volumes());
    let fsync = writer.and_then(|it| locality.round_trips.to_quorum(*it, &voters));
    let near = instances.iter().map(|it| locality.distance(*it)).reduce(|a, b| Some(a?.max(b?))).flatten();
    plan.placed.extend(successor.map(|node| PlacedShown { role: SUCCESSOR, node, ..any.clone() }));
    for (roles, round_trip) in [(FSYNC, fsync), (NEAR, near)] {
        let row = |it: RoundTrip| PlacedShown {
            role: roles[usize::from(it.is_measured)],
            why: it.ms.to_string(),
            ..any.clone()
        };
        plan.placed.extend(round_trip.map(row));
    }
}
