//! Runs an app's scheduled jobs, at most once per tick.
//!
//! Every host of an instance watches the clock. A tick belongs to the first that claims it in the app's cell, so a cell
//! sleeps between ticks, and nothing runs without a quorum.

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, time::Duration};

use bocage_base::{
    id::InstanceId,
    time::{Instant, Timestamp},
};
use bocage_cell::cell::{Description, InstanceState};
use bocage_scheduling::placement::Job;
use serde::{Deserialize, Serialize};

use crate::{Action, Bug, Controller, RETRY, Record as _, View, controller::has_lease, record::record};

/// A tick that no instance could claim in this time is skipped.
const LATE_MAX: Duration = Duration::from_mins(10);
/// A claim that its node cannot confirm in this time does not run, because it could overlap the next run.
const CONFIRM_MAX: Duration = Duration::from_secs(30);
/// Other instances give the oldest this head start, because it is the last to be retired.
const STANDBY: Duration = Duration::from_secs(5);
/// The wall clock can jump, so it is read at least this often.
const SLEEP_MAX: Duration = Duration::from_mins(1);
/// A node whose clock is further from its peers' claims no tick, because one in the future would block all others.
const CLOCK_OFF_MS_MAX: u64 = 60_000;
/// A run's result, as the cell keeps it.
const RESULT_BYTES_MAX: usize = 200;
/// The stored result of a run that succeeded.
const OK: &str = "ok";

/// The last run of each job, by name.
type Runs = BTreeMap<String, Run>;

record!(Runs, "cron", json);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Run {
    tick: Timestamp,
    instance: u64,
    deadline: Timestamp,
    /// `None` while it runs.
    result: Option<String>,
}

/// One node's part in one app's jobs.
#[derive(Debug, Default)]
pub struct Cron {
    /// By job.
    own: BTreeMap<String, (Run, Stage)>,
}

#[derive(Debug)]
enum Stage {
    /// The claim was sent at this time, and may or may not be committed.
    Claiming(Instant),
    Running,
    /// The result has yet to be committed.
    Ended(String),
}

/// A job's first tick after a time. The executor supplies it, because time zones are read from files.
pub type NextTick = fn(&Job, Timestamp) -> Option<Timestamp>;

#[derive(Debug)]
pub struct Facts {
    next_tick: NextTick,
    clock_off_ms: Option<i64>,
}

impl Facts {
    /// `clock_off_ms` is the node's distance from its peers' clocks, if known.
    #[must_use]
    pub const fn new(next_tick: NextTick, clock_off_ms: Option<i64>) -> Self {
        Self { next_tick, clock_off_ms }
    }
}

/// A tick that this node has claimed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tick {
    pub job: Job,
    pub instance: InstanceId,
    pub time: Timestamp,
}

impl Controller for Cron {
    type Facts = Facts;
    type Task = Tick;
    type Outcome = (Tick, Result<(), String>);

    fn step(&mut self, view: &View<'_>, facts: &Facts) -> Action<Tick> {
        let (app, stored) = (view.app, Runs::read(view.app).unwrap_or_default());
        self.forget(view, &stored);
        if !view.is_current && self.own.values().any(|(_, stage)| !matches!(stage, Stage::Running)) {
            return Action::Read;
        }
        if let Some(action) = self.start(app, &stored).or_else(|| self.store_result(app, &stored)) {
            return action;
        }
        let Some((instance, delay)) = turn(view) else {
            return if self.own.is_empty() { Action::Idle } else { Action::Wait(SLEEP_MAX) };
        };
        let until = view.now.wall - delay;
        let due = app.policy.cron.iter().filter_map(|job| {
            let from = self.free_since(view, job, stored.get(&job.name), instance)?.max(until - LATE_MAX);
            let ticks = std::iter::successors((facts.next_tick)(job, from), |tick| (facts.next_tick)(job, *tick));
            let tick = ticks.take_while(|tick| *tick <= until).last()?;
            Some((job.name.clone(), Run { tick, instance, deadline: view.now.wall + job.timeout, result: None }))
        });
        let due: Runs = due.collect();
        if due.is_empty() {
            let next = app.policy.cron.iter().filter_map(|job| (facts.next_tick)(job, until)).min();
            return Action::Wait(next.map_or(SLEEP_MAX, |tick| tick.since(until).min(SLEEP_MAX)));
        }
        if facts.clock_off_ms.is_none_or(|off| off.unsigned_abs() > CLOCK_OFF_MS_MAX) {
            return Action::Wait(RETRY);
        }
        view.if_current(|| self.claim(view, stored, due))
    }

    fn finished(&mut self, (tick, result): Self::Outcome) {
        let mut result = result.map_or_else(|error| format!("failed: {error}"), |()| OK.into());
        result.truncate(result.floor_char_boundary(RESULT_BYTES_MAX));
        if let Some((_, stage)) = self.own.get_mut(&tick.job.name) {
            *stage = Stage::Ended(result);
        }
    }
}

impl Cron {
    /// Drops claims that were lost, and results that are stored or outdated.
    fn forget(&mut self, view: &View<'_>, stored: &Runs) {
        self.own.retain(|name, (run, stage)| {
            let may_be_stored = !view.is_current || stored.get(name) == Some(run);
            match stage {
                Stage::Claiming(sent) => may_be_stored && view.now.instant.since(*sent) < CONFIRM_MAX,
                Stage::Running => true,
                Stage::Ended(_) => may_be_stored && view.now.wall < run.deadline + LATE_MAX,
            }
        });
    }

    fn start(&mut self, app: &Description, stored: &Runs) -> Option<Action<Tick>> {
        app.policy.cron.iter().find_map(|job| {
            let (run, stage @ Stage::Claiming(_)) = self.own.get_mut(&job.name)? else { return None };
            (stored.get(&job.name) == Some(run) && has_lease(app, run.instance)).then(|| {
                *stage = Stage::Running;
                let instance = InstanceId { cell: app.cell, number: run.instance };
                Action::Run(Tick { job: job.clone(), instance, time: run.tick })
            })
        })
    }

    fn store_result(&self, app: &Description, stored: &Runs) -> Option<Action<Tick>> {
        self.own.iter().find_map(|(name, (_, stage))| {
            let Stage::Ended(result) = stage else { return None };
            let mut runs = stored.clone();
            runs.get_mut(name)?.result = Some(result.clone());
            Some(Action::Write(runs.replacing(app)))
        })
    }

    /// The time after which the job's ticks are unclaimed. `None` while it may be running anywhere.
    fn free_since(&self, view: &View<'_>, job: &Job, last: Option<&Run>, instance: u64) -> Option<Timestamp> {
        match last {
            _ if self.own.contains_key(&job.name) => None,
            Some(run) if run.instance != instance && run.may_be_active(view.app, view.now.wall) => None,
            Some(run) if run.result.is_none() && view.has(Bug::RepeatedTick) => Some(run.tick - RETRY),
            Some(run) => Some(run.tick),
            None => Some(view.app.release()?.deployed),
        }
    }

    fn claim(&mut self, view: &View<'_>, mut stored: Runs, due: Runs) -> Action<Tick> {
        stored.retain(|name, _| view.app.policy.cron.iter().any(|job| job.name == *name));
        stored.extend(due.clone());
        self.own.extend(due.into_iter().map(|(name, run)| (name, (run, Stage::Claiming(view.now.instant)))));
        Action::Write(stored.replacing(view.app))
    }
}

/// This node's instance, if it may run jobs, and how long it waits for others.
fn turn(view: &View<'_>) -> Option<(u64, Duration)> {
    let app = Some(view.app).filter(|app| !app.policy.cron.is_empty())?;
    let serving =
        app.leases.iter().filter(|it| it.state == InstanceState::Running && !app.policy.is_away(it.jurisdiction));
    let (rank, lease) = serving.enumerate().find(|(_, lease)| lease.node == view.me)?;
    // A new release's job may not exist in the code that still serves.
    let is_ready = lease.served.as_ref().is_some_and(|it| it.release == app.current || it.stuck.is_some());
    is_ready.then_some((lease.instance.number, if rank == 0 { Duration::ZERO } else { STANDBY }))
}

impl Run {
    fn may_be_active(&self, app: &Description, now: Timestamp) -> bool {
        self.result.is_none() && now < self.deadline && has_lease(app, self.instance)
    }
}

/// A job's latest run.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LastRun {
    pub tick: Timestamp,
    /// `ok`, `running`, `interrupted`, or what went wrong.
    pub result: String,
    pub has_failed: bool,
}

/// By name, for those of the current release's jobs that have run.
#[must_use]
pub fn last_runs(app: &Description, now: Timestamp) -> BTreeMap<String, LastRun> {
    let mut stored = Runs::read(app).unwrap_or_default();
    let runs = app.policy.cron.iter().filter_map(|job| stored.remove_entry(&job.name)).map(|(name, run)| {
        let (has_failed, result) = match run.result {
            Some(result) => (result != OK, result),
            None if run.may_be_active(app, now) => (false, "running".into()),
            None => (true, "interrupted".into()),
        };
        (name, LastRun { tick: run.tick, result, has_failed })
    });
    runs.collect()
}
