//! Places the only instance of an app with volumes. A new lease ends the one before, and the volumes' own log fences
//! its holder, so a wrong suspicion costs a restart and no data.

use std::time::Duration;

use super::mend::{Seen, Step, end_lease};
use crate::cell::{Evidence, InstanceState, LeaseInfo, Member, Need, State};

/// An unreachable writer keeps its lease this long after its last renewal, so that its daemon can restart.
const SILENT_MAX: Duration = Duration::from_secs(8);
/// The same, counted from when the leader was elected or the cell woke.
const UNSEEN_MAX: Duration = Duration::from_secs(5);
/// Each voter in turn is asked for this many seconds.
const TURN_SECONDS: u64 = 3;

pub(super) fn mend(state: &State, seen: &Seen<'_>) -> Option<Step> {
    let lease = state.leases().next();
    if let Some(lease) = lease {
        if let Some(evidence) = seen.ends(state, lease) {
            return Some(end_lease(lease, evidence));
        }
        if state.policy().scale.max == 0 || lease.retired.is_some() || matches!(lease.state, InstanceState::Failed(_)) {
            return Some(end_lease(lease, Evidence::Policy));
        }
    }
    if !is_needed(state, seen) {
        return lease.filter(|lease| !seen.lives(lease)).map(|_| Step::StayAwake);
    }
    let is_up = |it: &Member| !seen.is_down(it.node) && !seen.is_unlinked(it.node) && !seen.is_wiped(it);
    let is_willing = |it: &Member| {
        state.policy().is_home(it.jurisdiction) && !state.evicts_member(it) && seen.drains(state, it.node).is_none()
    };
    let others = state.members().filter(|it| it.votes && lease.is_none_or(|lease| lease.node != it.node));
    let voters: Vec<_> = others.filter(|it| is_up(it) && is_willing(it)).collect();
    let turn = usize::try_from(seen.led_for.as_secs() / TURN_SECONDS).ok()?;
    let voter = voters[turn.checked_rem(voters.len())?];
    Some(Step::Seek(Need::beside(voter.jurisdiction, voter.node)))
}

/// Whether the app needs a new writer.
pub(super) fn is_needed(state: &State, seen: &Seen<'_>) -> bool {
    let must_move = |lease: &LeaseInfo| {
        (!seen.lives(lease) && seen.stamp > lease.renewed + SILENT_MAX && seen.led_for > UNSEEN_MAX)
            || seen.drains(state, lease.node).is_some()
            || state.is_misplaced(lease)
            || !state.members().any(|it| it.votes && it.node == lease.node && !seen.is_wiped(it))
    };
    state.removed().is_none() && state.policy().scale.max > 0 && state.leases().all(must_move)
}
