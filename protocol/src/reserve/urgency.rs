//! Tells a failover from new work. A host judges by its own replica and links, never by what the asker says.

use crate::{
    cell::{Cause, Description, InstanceState, LeaseInfo, Placement, data::DataState},
    id::NodeId,
    internal::{Promise, RULES_OF_RECORDED_RUNS, Successor, pause::Pauses},
};

/// Whether a new instance would replace one that is lost or must leave. `is_gone` is true of a node that is
/// unreachable or drains. `was_stopped`: this node has seen the tenant stop the app, and no instance since.
pub(super) fn is_failover(app: &Description, is_gone: impl Fn(NodeId) -> bool, was_stopped: bool) -> bool {
    let data = app.data().filter(|_| app.policy.has_volumes()).unwrap_or_default();
    let pauses = Pauses::of(app);
    let must_leave = |lease: &LeaseInfo| {
        let replica = app.members.iter().rfind(|member| member.node == lease.node);
        let copy = replica.and_then(|member| data.of(member.replica));
        let eviction = app.hosting.as_ref().and_then(|hosting| hosting.evictions.get(&lease.node));
        let placement = Placement::Instance(lease.instance.number);
        is_gone(lease.node)
            || pauses.moves(lease, &app.policy, app.leases.iter())
            || matches!(lease.state, InstanceState::Failed(_))
            || copy.is_some_and(|report| report.state != DataState::Current)
            || (app.policy.has_volumes() && replica.is_none_or(|member| !member.votes))
            || eviction.is_some_and(|eviction| eviction.instance == Some(lease.instance.number))
            || app.moves().any(|(objection, _)| objection.placement == placement && objection.cause == Cause::Claim)
    };
    let at_home = app.leases.iter().filter(|lease| lease.retired.is_none() && !app.policy.is_away(lease.jurisdiction));
    let (leaving, staying): (Vec<_>, Vec<_>) = at_home.partition(|lease| must_leave(lease));
    // Once the lost lease has ended, these tell the app from one that its tenant has just started.
    let may_lack_records = app.rules < RULES_OF_RECORDED_RUNS && Successor::is_needed_by(app);
    let was_running = Promise::has_been_wanted(app) || (may_lack_records && !was_stopped);
    let has_lost_one = !leaving.is_empty() || app.voters().any(&is_gone) || was_running;
    let is_short = app.policy.scale.max > 0 && staying.len() < app.policy.scale.min.max(1) as usize;
    app.removed.is_none() && is_short && has_lost_one
}
