//! Places the only instance of an app with volumes. A new lease ends the one before, and the volumes' own log fences
//! its holder, so a wrong suspicion costs a restart and no data.

use std::time::Duration;

use super::{
    data::{Copies, runs_while_full},
    mend::{Seen, Step, end_lease},
};
use crate::cell::{
    Evidence, InstanceState, LeaseInfo, Member, Need, State,
    data::{DataReport, DataState, Reported},
};

/// An unreachable writer keeps its lease this long after its last renewal, so that its daemon can restart.
const SILENT_MAX: Duration = Duration::from_secs(8);
/// The same, counted from when the leader was elected or the cell woke.
const UNSEEN_MAX: Duration = Duration::from_secs(5);
/// Each voter in turn is asked for this many seconds, beginning with the successor.
const TURN_SECONDS: u64 = 3;
/// After an outage links return one by one. Once another node is back, the writer has this long to follow.
const RETURN_MAX: Duration = Duration::from_secs(15);
/// The longest that a silent writer is excused by that, or by a voter that still hears it.
const EXCUSED_MAX: Duration = Duration::from_mins(1);
/// The writer moves if its copy lags for this long while another is current.
const LAG_MAX: Duration = Duration::from_secs(10);

pub(super) fn mend(state: &State, seen: &Seen<'_>) -> Option<Step> {
    let (lease, copies) = (state.leases().next(), Copies { state, seen });
    if let Some(lease) = lease {
        if let Some(evidence) =
            seen.ends(state, lease).filter(|it| *it != Evidence::Silent || !is_excused(copies, lease))
        {
            return Some(end_lease(lease, evidence));
        }
        if state.policy().scale.max == 0 || lease.retired.is_some() || matches!(lease.state, InstanceState::Failed(_)) {
            return Some(end_lease(lease, Evidence::Policy));
        }
    }
    if !is_needed(state, seen) {
        return lease.filter(|lease| !seen.lives(lease)).map(|_| Step::StayAwake);
    }
    let (mut voters, successor) = (candidates(copies, lease), state.successor());
    voters.sort_by_key(|voter| Some(voter.node) != successor);
    let turn = usize::try_from(seen.writer_needed_for.as_secs() / TURN_SECONDS).ok()?;
    let voter = voters[turn.checked_rem(voters.len())?];
    Some(Step::Seek(Need::beside(voter.jurisdiction, voter.node)))
}

/// Whether the app needs a new writer.
pub(super) fn is_needed(state: &State, seen: &Seen<'_>) -> bool {
    let must_move = |lease: &LeaseInfo| {
        let report = state.replica_of(lease.node).and_then(|it| state.reported(it));
        has_stopped(Copies { state, seen }, lease)
            || seen.drains(state, lease.node).is_some()
            || state.is_misplaced(lease)
            || report.is_some_and(|it| it.report.state == DataState::Full)
    };
    state.removed().is_none() && state.policy().scale.max > 0 && state.leases().all(must_move)
}

/// Whether the writer cannot serve at all.
fn has_stopped(copies @ Copies { state, seen }: Copies<'_>, lease: &LeaseInfo) -> bool {
    let is_lost = !seen.lives(lease) && seen.stamp > lease.renewed + SILENT_MAX && seen.led_for > UNSEEN_MAX;
    let voter = state.members().find(|it| it.votes && it.node == lease.node && !copies.is_wiped(it));
    (is_lost && !is_excused(copies, lease)) || voter.is_none_or(|voter| has_unusable_copy(copies, voter))
}

/// The voters to ask. One that is leaving, pauses or has a full disk is only better than no writer.
fn candidates<'a>(copies @ Copies { state, seen }: Copies<'a>, lease: Option<&LeaseInfo>) -> Vec<&'a Member> {
    let report = |voter: &Member| state.reported(voter.replica).map(|it| &it.report);
    let others = state.members().filter(|it| it.votes && lease.is_none_or(|lease| lease.node != it.node));
    let able = others.filter(|it| copies.is_up(it) && state.policy().is_home(it.jurisdiction));
    let (mut fit, mut unfit): (Vec<_>, Vec<_>) = able.partition(|it| {
        !state.evicts_member(it)
            && !state.is_pausing(it.node)
            && seen.drains(state, it.node).is_none()
            && report(it).is_none_or(DataReport::is_in_service)
    });
    unfit.retain(|it| report(it).is_some_and(|report| report.is_in_service() || runs_while_full(report)));
    let is_down = lease.is_none_or(|lease| has_stopped(copies, lease));
    if let Some(home) = state.returns_to().filter(|_| !is_down) {
        fit.retain(|voter| voter.node == home.node);
    }
    if fit.is_empty() && is_down { unfit } else { fit }
}

fn has_unusable_copy(copies: Copies<'_>, writer: &Member) -> bool {
    let Some(own) = copies.state.reported(writer.replica) else { return false };
    let lags_behind = |other: &Reported| copies.seen.stamp > own.changed.max(other.changed) + LAG_MAX;
    match own.report.state {
        DataState::Current => false,
        DataState::Failed => true,
        DataState::Full => !runs_while_full(&own.report),
        // Its daemon has waited for the runner already, and the app cannot serve without it.
        DataState::Unavailable => copies.current().next().is_some(),
        DataState::Behind | DataState::Copying => copies.current().any(|it| lags_behind(it.1)),
    }
}

/// Whether a silent writer is probably alive, so that a move would restart the app for nothing.
fn is_excused(copies @ Copies { seen, .. }: Copies<'_>, lease: &LeaseInfo) -> bool {
    let is_heard = copies.current().any(|(voter, it)| voter.node != lease.node && it.report.writer_leads);
    (is_heard || seen.since_return.is_some_and(|time| time < RETURN_MAX))
        && seen.stamp.since(lease.renewed).min(seen.led_for) < EXCUSED_MAX
}
