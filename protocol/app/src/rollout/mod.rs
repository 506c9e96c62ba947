//! Decides when a rollout has failed. The cell then restores the last healthy release and secrets.
//!
//! It runs on the leader and reads only replicated state, so a new leader reaches the same verdict. The cell notices
//! success by itself.

#[cfg(test)]
mod tests;

use std::{convert::Infallible, time::Duration};

use bocage_base::time::Instant;
use bocage_cell::cell::{
    Description, InstanceState, LeaseInfo,
    rollout::{Phase, Revision, Rollout},
};

use crate::{Action, Bug, Controller, Record as _, View, failure, record::record};

/// A rollout fails after this long, unless a node reports that it is still within the release's own start timeout.
const ROLLOUT_MAX: Duration = Duration::from_mins(20);
/// A rollout fails when the app has had no instance for this long.
const UNPLACED_MAX: Duration = Duration::from_secs(45);
/// For this long after a change of secrets, a lease may still report a failure with the previous ones.
const STALE_MAX: Duration = Duration::from_secs(10);
/// An older CLI gets this long to see the failure.
const OLD_CLIENT_GRACE: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_secs(1);

record!(Rollout, Rollout::KEY, cbor);

/// Its timers restart with each leader, which only delays a verdict.
#[derive(Debug, Default)]
pub struct Judge {
    watch: Option<Watch>,
}

#[derive(Debug)]
struct Watch {
    target: Revision,
    since: Instant,
    last_placed: Instant,
    /// Remembered, because the cell replaces a failed lease at once.
    failed: Option<(Instant, String)>,
}

impl Controller for Judge {
    type Facts = ();
    type Task = Infallible;
    type Outcome = Infallible;

    fn step(&mut self, view: &View<'_>, (): &()) -> Action<Infallible> {
        let (app, now) = (view.app, view.now.instant);
        let is_active = view.is_leader() && app.removed.is_none() && app.policy.scale.max > 0;
        let Some(mut rollout) = app.rollout().filter(|it| is_active && it.phase == Phase::Starting) else {
            self.watch = None;
            return Action::Idle;
        };
        let target = rollout.target;
        self.watch.take_if(|watch| watch.target != target);
        let watch = self.watch.get_or_insert(Watch { target, since: now, last_placed: now, failed: None });
        let is_overlooked = view.has(Bug::MissingRevert) && leases(app).any(|it| it.state == InstanceState::Running);
        let Some(verdict) = watch.verdict(app, &rollout, now).filter(|_| !is_overlooked) else {
            return Action::Wait(POLL);
        };
        rollout.phase = verdict;
        Action::Write(rollout.replacing(app))
    }

    fn finished(&mut self, outcome: Infallible) {
        match outcome {}
    }
}

impl Watch {
    fn verdict(&mut self, app: &Description, rollout: &Rollout, now: Instant) -> Option<Phase> {
        if leases(app).next().is_some() {
            self.last_placed = now;
        }
        let is_late = now.since(self.since) >= ROLLOUT_MAX;
        if is_late && is_unobservable(app, rollout) {
            return Some(Phase::Healthy);
        }
        if self.failed.is_none() {
            // Without a way back, the faults of nodes are no verdict: the cell keeps trying others.
            let of_nodes = || self.fault_of_nodes(app, rollout, now).filter(|_| rollout.can_revert);
            self.failed = failure::message(app).or_else(of_nodes).map(|error| (now, error));
        }
        let (since, error) = self.failed.as_ref()?;
        (!rollout.has_old_client || now.since(*since) >= OLD_CLIENT_GRACE)
            .then(|| Phase::Failed(error.lines().next().unwrap_or_default().into()))
    }

    fn fault_of_nodes(&self, app: &Description, rollout: &Rollout, now: Instant) -> Option<String> {
        let (age, observations) = (now.since(self.since), app.observations());
        let is_working = |lease: &LeaseInfo| {
            observations.of(lease.instance.number).is_some_and(|it| it.starting == Some(self.target))
        };
        if let Some(error) = leases(app).find_map(error) {
            let is_fresh = !rollout.needs_observation || age >= STALE_MAX;
            let is_final = (is_fresh && leases(app).all(|it| self::error(it).is_some())) || age >= ROLLOUT_MAX;
            is_final.then(|| error.into())
        } else if now.since(self.last_placed) >= UNPLACED_MAX {
            Some("no node has room for an instance within the app's placement and price limits".into())
        } else {
            (age >= ROLLOUT_MAX && !leases(app).any(is_working))
                .then(|| format!("no instance started it within {} minutes", ROLLOUT_MAX.as_secs() / 60))
        }
    }
}

/// Whether the app runs only on nodes that may be too old to report a restart with new secrets. Voters never are.
#[must_use]
pub fn is_unobservable(app: &Description, rollout: &Rollout) -> bool {
    let observations = app.observations();
    let is_silent = |lease: &LeaseInfo| {
        observations.of(lease.instance.number).is_none()
            && app.voters().all(|voter| voter != lease.node)
            && lease.served.as_ref().is_some_and(|it| it.release == app.current && it.stuck.is_none())
    };
    rollout.needs_observation && leases(app).next().is_some() && leases(app).all(is_silent)
}

/// Those that can still start the release.
fn leases(app: &Description) -> impl Iterator<Item = &LeaseInfo> {
    let is_lost = |lease: &LeaseInfo| app.history().is_some_and(|head| head.unreachable.contains(&lease.node));
    app.leases.iter().filter(move |lease| lease.retired.is_none() && !is_lost(lease))
}

fn error(lease: &LeaseInfo) -> Option<&str> {
    match &lease.state {
        InstanceState::Failed(error) => Some(error),
        InstanceState::Starting | InstanceState::Running => lease.served.as_ref()?.stuck.as_deref(),
    }
}
