//! Runs an app's scheduled jobs, at most once per tick.
//!
//! Every host of an instance watches the clock. A tick belongs to the first that claims it with a compare-and-swap in
//! the app's cell, so a cell sleeps between ticks, and nothing runs without a quorum.

mod execute;
mod schedule;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_protocol::{
    cell::{Description, InstanceState},
    command::{Command, Reply},
    id::{CellId, InstanceId},
    placement::Job,
    time::Timestamp,
};
use bocage_task::lock;
use serde::{Deserialize, Serialize};

use self::execute::Execution;
use super::{Host, ledger};
use crate::{control::api::CronJob, settings::wall};

pub use schedule::Schedule;

const ANNOTATION: &str = "cron";
/// A tick that no instance could claim in this time is skipped.
const LATE_MAX: Duration = Duration::from_mins(10);
/// Other instances give the oldest this head start, because it is the last to be retired.
const STANDBY: Duration = Duration::from_secs(5);
/// The wall clock can jump, so it is read at least this often.
const SLEEP_MAX: Duration = Duration::from_mins(1);
/// A node whose clock is further from its peers' claims no tick, because one in the future would block all others.
const CLOCK_OFF_MS_MAX: u64 = 60_000;
const AGAIN: Duration = Duration::from_secs(1);

/// The last run of each job, by name.
type Runs = BTreeMap<String, Run>;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Run {
    tick: Timestamp,
    instance: u64,
    deadline: Timestamp,
    /// `None` while it runs.
    result: Option<String>,
}

impl Run {
    fn may_be_active(&self, app: &Description) -> bool {
        self.result.is_none()
            && wall() < self.deadline
            && app.leases.iter().any(|lease| lease.instance.number == self.instance)
    }
}

fn runs(app: &Description) -> Runs {
    ledger::read(app, ANNOTATION).unwrap_or_default()
}

pub(crate) fn status(app: &Description) -> Vec<CronJob> {
    let runs = runs(app);
    let result = |run: &Run| {
        run.result.as_deref().unwrap_or(if run.may_be_active(app) { "running" } else { "interrupted" }).to_owned()
    };
    let job = |job: &Job| {
        let (last, schedule) = (runs.get(&job.name), Schedule::of(job));
        CronJob {
            name: job.name.clone(),
            schedule: job.schedule.clone(),
            next_ms: schedule.as_ref().ok().and_then(|it| it.after(wall())).map(|tick| tick.0),
            last_ms: last.map(|run| run.tick.0),
            result: last.map(result).or(schedule.err()),
        }
    };
    app.policy.cron.iter().map(job).collect()
}

pub(super) async fn run(host: &Arc<Host>) {
    let cron = Arc::new(Cron { host: host.clone(), active: Mutex::default() });
    host.apps.reconcile(|cell| cron.step(cell)).await;
}

struct Cron {
    host: Arc<Host>,
    /// The jobs that this process is running.
    active: Mutex<BTreeSet<(CellId, String)>>,
}

impl Cron {
    async fn step(self: &Arc<Self>, cell: CellId) -> Option<Duration> {
        let app = self.host.apps.get(cell).await.filter(|app| !app.policy.cron.is_empty())?;
        let (instance, delay) = self.turn(&app)?;
        let now = wall() - delay;
        let readable = |job: &Job| {
            Schedule::of(job).inspect_err(|error| tracing::warn!(app = app.app, "cannot schedule a job: {error}")).ok()
        };
        let next = app.policy.cron.iter().filter_map(readable).filter_map(|it| it.after(now)).min();
        if !self.due(&app, instance, now).is_empty() {
            let Some(mut claimed) = self.claim(&app, instance, now).await else { return Some(AGAIN) };
            for job in &app.policy.cron {
                let Some(run) = claimed.remove(&job.name) else { continue };
                lock(&self.active).insert((cell, job.name.clone()));
                tokio::spawn(self.clone().execute(app.clone(), instance, job.clone(), run));
            }
        }
        Some((next? + delay).since(wall()).min(SLEEP_MAX))
    }

    /// This node's instance, if it may run jobs, and how long it waits for others.
    fn turn(&self, app: &Description) -> Option<(InstanceId, Duration)> {
        let serving =
            app.leases.iter().filter(|it| it.state == InstanceState::Running && !app.policy.is_away(it.jurisdiction));
        let (rank, lease) = serving.enumerate().find(|(_, lease)| lease.node == self.host.apps.me)?;
        // A new release's job may not exist in the code that still serves.
        let is_ready = lease.served.as_ref().is_some_and(|it| it.release == app.current || it.stuck.is_some());
        is_ready.then_some((lease.instance, if rank == 0 { Duration::ZERO } else { STANDBY }))
    }

    /// The runs that this instance would start.
    fn due(&self, app: &Description, instance: InstanceId, now: Timestamp) -> Runs {
        let (runs, active) = (runs(app), lock(&self.active));
        let due = |job: &Job| {
            let last = runs.get(&job.name);
            if active.contains(&(app.cell, job.name.clone()))
                || last.is_some_and(|run| run.instance != instance.number && run.may_be_active(app))
            {
                return None;
            }
            let from = last.map_or(app.release()?.deployed, |run| run.tick).max(now - LATE_MAX);
            let tick = Schedule::of(job).ok()?.latest(from, now)?;
            Some((
                job.name.clone(),
                Run { tick, instance: instance.number, deadline: wall() + job.timeout, result: None },
            ))
        };
        app.policy.cron.iter().filter_map(due).collect()
    }

    /// `None`: try again.
    async fn claim(&self, known: &Description, instance: InstanceId, now: Timestamp) -> Option<Runs> {
        let apps = &self.host.apps;
        let Ok(Reply::Status(node)) = apps.ask(Command::Status).await else { return None };
        if node.clock_off_ms.unsigned_abs() > CLOCK_OFF_MS_MAX {
            return None;
        }
        let app =
            apps.current(known.cell).await.filter(|app| app.current == known.current && self.turn(app).is_some())?;
        let (mut due, mut all) = (self.due(&app, instance, now), runs(&app));
        all.retain(|name, _| app.policy.cron.iter().any(|job| job.name == *name));
        all.extend(due.clone());
        if due.is_empty() || apps.write(&app, ANNOTATION, all).await {
            return Some(due);
        }
        // The write may have been committed although its answer was lost.
        let committed = runs(&apps.current(app.cell).await?);
        due.retain(|name, run| committed.get(name) == Some(run));
        (!due.is_empty()).then_some(due)
    }

    async fn execute(self: Arc<Self>, app: Arc<Description>, instance: InstanceId, job: Job, run: Run) {
        let result = Some(Execution { host: &self.host, app: &app, instance, job: &job }.run().await);
        let apps = &self.host.apps;
        while wall() < run.deadline + LATE_MAX {
            if let Some(app) = apps.current(app.cell).await {
                let mut all = runs(&app);
                let Some(own) = all.get_mut(&job.name).filter(|it| **it == run) else { break };
                own.result.clone_from(&result);
                if apps.write(&app, ANNOTATION, all).await {
                    break;
                }
            }
            tokio::time::sleep(AGAIN / 4).await;
        }
        lock(&self.active).remove(&(app.cell, job.name));
        apps.changed(Some(app.cell));
    }
}
