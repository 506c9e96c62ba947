//! Watches the cell roll out a change. The CLI decides nothing, so it may be interrupted at any point.

use std::time::{Duration, Instant};

use bocage_node::control::{
    api::{AppStatus, Instance},
    rollout::{FullStatus, Revert, Version},
};
use bocage_protocol::id::CellId;

use crate::{
    changes::Changes,
    control::Control,
    failure::{Exit, Failure},
    say,
    startup::{self, Goal, Outcome, Watch},
};

/// Nodes that have not reported on a restart by then are taken to be too old to.
const UNOBSERVED_MAX: Duration = Duration::from_secs(8);
/// The wait for the previous release after a revert.
const RESTORE_MAX: Duration = Duration::from_mins(3);
const TICK: Duration = Duration::from_secs(1);

/// A change that has been committed.
#[derive(Clone, Copy)]
pub(crate) enum Change {
    Release(u64),
    /// With their generation.
    Secrets(u64),
    Restart(u64),
}

impl Change {
    const fn is_in(self, version: Version) -> bool {
        match self {
            Self::Release(number) => version.release >= number,
            Self::Secrets(generation) | Self::Restart(generation) => version.secrets >= generation,
        }
    }

    const fn goal(self, release: u64) -> Goal {
        match self {
            Self::Release(number) => Goal::Release(number),
            Self::Secrets(_) | Self::Restart(_) => Goal::Restart(release),
        }
    }
}

/// Waits until an instance runs the change. After a change of secrets, it waits for all containers.
pub(crate) async fn until_live(control: &Control, cell: CellId, change: Change) -> Result<AppStatus, Failure> {
    let Outcome { status, failure } = follow(control, cell, change).await?;
    if let Some(why) = failure {
        let mut failure = not_running(&status, change, &why);
        let is_first = |it: FullStatus| it.rollout.is_some_and(|rollout| rollout.is_first);
        if !status.volumes.is_empty() && control.full_status(cell).await.is_ok_and(is_first) {
            failure.what =
                format!("{}\n{}", failure.what.trim_end(), crate::copies::after_failed_first_start(&status.app));
        }
        return Err(failure);
    }
    if !matches!(change, Change::Release(_)) {
        startup::until_restarted(control, cell).await?;
    }
    Ok(status)
}

async fn follow(control: &Control, cell: CellId, change: Change) -> Result<Outcome, Failure> {
    let (began, mut changes, mut watch) = (Instant::now(), Changes::of_app(cell), Watch::default());
    let (mut is_first_look, mut reported) = (true, began);
    loop {
        let FullStatus { status, rollout, .. } = startup::poll(control, cell).await?;
        let (goal, is_secrets) = (change.goal(current(&status)), matches!(change, Change::Secrets(_)));
        let Some(rollout) = rollout else {
            return if is_secrets {
                Ok(Outcome { status, failure: None })
            } else {
                startup::wait(control, cell, goal).await
            };
        };
        if let Some(revert) = rollout.reverts.iter().find(|it| change.is_in(it.failed) && !change.is_in(it.restored)) {
            return Err(reverted(control, cell, change, &status, revert).await);
        }
        if let Change::Release(number) = change
            && rollout.target.release > number
        {
            let what =
                format!("release {number} was replaced by release {} before it was live", rollout.target.release);
            return Err(Failure::new(Exit::Partial, "superseded", what)
                .next(format!("see who deployed it: bocage releases {}", status.app)));
        }
        // An app that needs several secrets gets them one command at a time.
        let is_down = !rollout.can_revert && !status.instances.iter().any(Instance::serves);
        if std::mem::take(&mut is_first_look) && is_secrets && is_down {
            say::warning(format!("{0} is not running, so the change is untested: see bocage status {0}", status.app));
            return Ok(Outcome { status, failure: None });
        }
        if rollout.is_unobserved && began.elapsed() > UNOBSERVED_MAX {
            return Ok(Outcome { status, failure: None });
        }
        let mut shown = status.clone();
        if rollout.phase != "healthy" {
            // An instance on the same release may still have the previous secrets.
            shown.instances.iter_mut().for_each(|it| it.release = Some(0));
        }
        match watch.observe(goal, &shown, began.elapsed(), |line| control.say.step(line)) {
            Some(Err(_)) if rollout.can_revert && rollout.phase == "starting" && status.removed_ms.is_none() => {
                report(control, &status, &mut reported);
            }
            Some(result) => return Ok(Outcome { status, failure: result.err() }),
            None => {}
        }
        changes.wait(control, watch.next_timer.saturating_sub(began.elapsed()).max(TICK)).await;
    }
}

async fn reverted(control: &Control, cell: CellId, change: Change, status: &AppStatus, revert: &Revert) -> Failure {
    let (app, to, (why, log)) = (&status.app, revert.restored.release, first_line(&revert.error));
    control.say.step(format!("it did not start; returning to release {to} and its secrets"));
    let now = match tokio::time::timeout(RESTORE_MAX, is_restored(control, cell, revert)).await.ok().flatten() {
        Some(true) if status.volumes.is_empty() => "is still serving",
        Some(true) => "is still serving, after a restart",
        Some(false) => "does not start any more either",
        None => "is current again, but is not serving yet",
    };
    let (what, next) = match change {
        Change::Release(number) => (
            format!("release {number} is committed, but did not start and was undone"),
            format!("fix it and deploy again; release {} is a rollback to {to}", revert.current.release),
        ),
        Change::Secrets(_) => (
            format!("{app} did not restart with the new secrets"),
            format!("the previous secrets are back; to change several at once, use: bocage secrets import {app}"),
        ),
        Change::Restart(_) => (
            format!("{app} did not restart"),
            format!("a failover would fail in the same way, so find the cause: bocage logs {app}"),
        ),
    };
    Failure::new(Exit::Partial, "not-running", say::printable(&format!("{what}: {why}; release {to} {now}{log}")))
        .next(next)
}

/// `None`: it is not known, or another change has followed.
async fn is_restored(control: &Control, cell: CellId, revert: &Revert) -> Option<bool> {
    let (mut changes, mut placed, mut reported) = (Changes::of_app(cell), Instant::now(), Instant::now());
    loop {
        let FullStatus { status, rollout, .. } = control.full_status(cell).await.ok()?;
        let rollout = rollout.filter(|it| it.target == revert.current && !it.is_unobserved)?;
        match &rollout.phase[..] {
            "healthy" if status.instances.iter().any(Instance::serves) => return Some(true),
            "failed" => return Some(false),
            _ if !status.instances.is_empty() => placed = Instant::now(),
            _ if placed.elapsed() > startup::PLACE_MAX => return None,
            _ => {}
        }
        report(control, &status, &mut reported);
        changes.wait(control, TICK).await;
    }
}

/// A progress line, if one is due.
fn report(control: &Control, status: &AppStatus, last: &mut Instant) {
    if last.elapsed() >= startup::REPORT_EVERY {
        *last = Instant::now();
        control.say.step(crate::verb::status::verdict(status));
    }
}

fn not_running(status: &AppStatus, change: Change, why: &str) -> Failure {
    let release = if let Change::Release(number) = change { number } else { current(status) };
    let (app, (why, log)) = (&status.app, first_line(why));
    let before = status.instances.iter().filter(|it| it.serves()).find_map(|it| it.release);
    let before = before.map(|number| format!("; release {number} is still serving")).unwrap_or_default();
    let what = format!("release {release} is committed, but no instance of {app} runs it: {why}{before}{log}");
    Failure::new(Exit::Partial, "not-running", say::printable(&what))
        .next(format!("check `bocage status {app}` and `bocage logs {app}`"))
}

fn current(status: &AppStatus) -> u64 {
    status.releases.iter().find(|it| it.current).map_or(0, |it| it.number)
}

fn first_line(text: &str) -> (&str, &str) {
    text.split_at(text.find('\n').unwrap_or(text.len()))
}
