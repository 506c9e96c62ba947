//! Watches the cell roll out a change. The CLI decides nothing, so it may be interrupted at any point.

mod watch;

use std::time::{Duration, Instant};

use bocage_api::{
    app::{AppStatus, Instance},
    rollout::{FullStatus, Revert, Rollout, Version},
    words::{AppKind, Code, Phase},
};
use bocage_protocol::id::CellId;

use self::watch::{Goal, PLACE_MAX, REPORT_EVERY, START_MAX, Watch};
use crate::{
    changes::Changes,
    control::{Control, hosts},
    failure::{Exit, Failure},
    say,
};

/// A node that is busy compiling may fail status requests for this long.
const SILENCE_MAX: Duration = Duration::from_mins(2);

/// Nodes that have not reported on a restart by then are taken to be too old to.
const UNOBSERVED_MAX: Duration = Duration::from_secs(8);
/// The wait for the previous release after a revert.
const RESTORE_MAX: Duration = Duration::from_mins(3);
const TICK: Duration = Duration::from_secs(1);

/// A change that has been committed.
#[derive(Clone, Copy)]
pub enum Change {
    Release(u64),
    /// A release of one part of a group. Messages leave out its numbers, which are not those of the group.
    Step(u64),
    /// With their generation.
    Secrets(u64),
    Restart(u64),
    /// To this many instances at home. It is no rollout, so the cell never reverts it.
    Scale(usize),
}

impl Change {
    const fn is_in(self, version: Version) -> bool {
        match self {
            Self::Release(number) | Self::Step(number) => version.release >= number,
            Self::Secrets(generation) | Self::Restart(generation) => version.secrets >= generation,
            Self::Scale(_) => false,
        }
    }

    const fn release(self) -> Option<u64> {
        match self {
            Self::Release(number) | Self::Step(number) => Some(number),
            Self::Secrets(_) | Self::Restart(_) | Self::Scale(_) => None,
        }
    }

    /// What a message calls the release that served before it.
    fn earlier(self, number: u64) -> String {
        if matches!(self, Self::Step(_)) { "the previous release".into() } else { format!("release {number}") }
    }

    const fn goal(self, release: u64) -> Goal {
        match self {
            Self::Release(number) | Self::Step(number) => Goal::Release(number),
            Self::Secrets(_) | Self::Restart(_) => Goal::Restart(release),
            Self::Scale(instances) => Goal::AtHome(instances),
        }
    }
}

/// Waits until an instance runs the change. After a change of secrets, it waits for all containers.
pub async fn until_live(control: &Control, cell: CellId, change: Change) -> Result<AppStatus, Failure> {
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
    if change.release().is_none() {
        until_restarted(control, cell).await?;
    }
    Ok(status)
}

/// Waits until this many instances run in the app's home.
pub async fn until_scaled(control: &Control, cell: CellId, instances: usize) -> Result<Outcome, Failure> {
    follow(control, cell, Change::Scale(instances)).await
}

async fn follow(control: &Control, cell: CellId, change: Change) -> Result<Outcome, Failure> {
    let (began, mut changes, mut watch) = (Instant::now(), Changes::of_app(cell), Watch::default());
    let (mut is_first_look, mut reported) = (true, began);
    let is_secrets = matches!(change, Change::Secrets(_));
    loop {
        let FullStatus { status, rollout, .. } = poll(control, cell).await?;
        let rollout = rollout.filter(|_| !matches!(change, Change::Scale(_)));
        let is_unobserved = match &rollout {
            Some(rollout) => {
                check_not_undone(control, cell, change, &status, rollout).await?;
                // An app that needs several secrets gets them one command at a time.
                let is_down = !rollout.can_revert && !status.instances.iter().any(Instance::serves);
                if std::mem::take(&mut is_first_look) && is_secrets && is_down {
                    let app = &status.app;
                    say::warning(format!("{app} is not running, so the change is untested: see bocage status {app}"));
                    return Ok(Outcome { status, failure: None });
                }
                rollout.is_unobserved && began.elapsed() > UNOBSERVED_MAX
            }
            None => is_secrets,
        };
        if is_unobserved {
            return Ok(Outcome { status, failure: None });
        }
        let phase = rollout.as_ref().map(Rollout::phase);
        let will_be_undone =
            rollout.is_some_and(|it| it.can_revert) && phase == Some(Phase::Starting) && status.removed_ms.is_none();
        let goal = change.goal(current(&status));
        match watch.observe(goal, &status, phase, began.elapsed(), |line| control.say.step(line)) {
            Some(Err(_)) if will_be_undone => report(control, &status, &mut reported),
            Some(result) => return Ok(Outcome { status, failure: result.err() }),
            None => {}
        }
        changes.wait(control, watch.next_timer.saturating_sub(began.elapsed()).max(TICK)).await;
    }
}

/// Fails if the cell has reverted the change, or a later release has replaced it.
async fn check_not_undone(
    control: &Control,
    cell: CellId,
    change: Change,
    status: &AppStatus,
    rollout: &Rollout,
) -> Result<(), Failure> {
    if let Some(revert) = rollout.reverts.iter().find(|it| change.is_in(it.failed) && !change.is_in(it.restored)) {
        return Err(reverted(control, cell, change, status, revert).await);
    }
    if let Some(number) = change.release()
        && rollout.target.release > number
    {
        let what = format!("release {number} was replaced by release {} before it was live", rollout.target.release);
        return Err(Failure::new(Exit::Partial, Code::Superseded, what)
            .next(format!("see who deployed it: bocage releases {}", status.app)));
    }
    Ok(())
}

async fn reverted(control: &Control, cell: CellId, change: Change, status: &AppStatus, revert: &Revert) -> Failure {
    let (app, to, (why, log)) = (&status.app, revert.restored.release, first_line(&revert.error));
    let earlier = change.earlier(to);
    control.say.step(format!("it did not start; returning to {earlier} and its secrets"));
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
        Change::Step(_) => ("the new release did not start and was undone".into(), "fix it and deploy again".into()),
        Change::Secrets(_) => (
            format!("{app} did not restart with the new secrets"),
            format!("the previous secrets are back; to change several at once, use: bocage secrets import {app}"),
        ),
        Change::Restart(_) | Change::Scale(_) => (
            format!("{app} did not restart"),
            format!("a failover would fail in the same way, so find the cause: bocage logs {app}"),
        ),
    };
    Failure::new(Exit::Partial, Code::NotRunning, say::printable(&format!("{what}: {why}; {earlier} {now}{log}")))
        .next(next)
}

/// `None`: it is not known, or another change has followed.
async fn is_restored(control: &Control, cell: CellId, revert: &Revert) -> Option<bool> {
    let (mut changes, mut placed, mut reported) = (Changes::of_app(cell), Instant::now(), Instant::now());
    loop {
        let FullStatus { status, rollout, .. } = control.full_status(cell).await.ok()?;
        let rollout = rollout.filter(|it| it.target == revert.current && !it.is_unobserved)?;
        match rollout.phase() {
            Phase::Healthy if status.instances.iter().any(Instance::serves) => return Some(true),
            Phase::Failed => return Some(false),
            _ if !status.instances.is_empty() => placed = Instant::now(),
            _ if placed.elapsed() > PLACE_MAX => return None,
            _ => {}
        }
        report(control, &status, &mut reported);
        changes.wait(control, TICK).await;
    }
}

/// A progress line, if one is due.
fn report(control: &Control, status: &AppStatus, last: &mut Instant) {
    if last.elapsed() >= REPORT_EVERY {
        *last = Instant::now();
        control.say.step(crate::status::verdict(status));
    }
}

fn not_running(status: &AppStatus, change: Change, why: &str) -> Failure {
    let release = match change {
        Change::Step(_) => "the new release".into(),
        _ => format!("release {}", change.release().unwrap_or_else(|| current(status))),
    };
    let (app, (why, log)) = (&status.app, first_line(why));
    let before = status.instances.iter().filter(|it| it.serves()).find_map(|it| it.release);
    let before = before.map(|number| format!("; {} is still serving", change.earlier(number))).unwrap_or_default();
    let what = format!("{release} is committed, but no instance of {app} runs it: {why}{before}{log}");
    Failure::new(Exit::Partial, Code::NotRunning, say::printable(&what))
        .next(format!("check `bocage status {app}` and `bocage logs {app}`"))
}

fn current(status: &AppStatus) -> u64 {
    status.releases.iter().find(|it| it.current).map_or(0, |it| it.number)
}

fn first_line(text: &str) -> (&str, &str) {
    text.split_at(text.find('\n').unwrap_or(text.len()))
}

pub struct Outcome {
    pub status: AppStatus,
    /// The reason that the goal was not reached.
    pub failure: Option<String>,
}

/// It waits for a node that is busy, or a cell that elects a leader.
pub(crate) async fn poll(control: &Control, cell: CellId) -> Result<FullStatus, Failure> {
    let began = Instant::now();
    loop {
        match control.full_status(cell).await {
            Ok(status) => return Ok(status),
            Err(failure) if failure.is_passing() && began.elapsed() < SILENCE_MAX => {
                control.say.step(format!("{}; still waiting", failure.what));
            }
            Err(failure) => {
                let what = format!("the change is committed, but its progress is unknown: {}", failure.what);
                return Err(Failure::new(Exit::Partial, &failure.code, what).next("check with: bocage status APP"));
            }
        }
    }
}

/// After a change of secrets: waits until the running or parked containers, if any, have restarted with them.
async fn until_restarted(control: &Control, cell: CellId) -> Result<(), Failure> {
    let (began, mut changes) = (Instant::now(), Changes::of_app(cell));
    loop {
        let status = poll(control, cell).await?.status;
        let mut waiting = Vec::new();
        for it in status.instances.iter().filter(|it| status.kind() == AppKind::Container && it.serves()) {
            if control.probe(&format!("{}/settled", hosts::prefix(cell, &it.node_id))).await != Some(true) {
                waiting.push(it);
            }
        }
        if waiting.is_empty() && status.last_failure.is_none() {
            return Ok(());
        }
        // At first, a reason may be from before the change.
        let stuck = waiting.iter().find_map(|it| it.reason.as_deref()).filter(|_| began.elapsed() > PLACE_MAX);
        if let Some(why) =
            status.last_failure.as_deref().or(stuck).or((began.elapsed() > START_MAX).then_some("it timed out"))
        {
            let what = format!(
                "the change is committed, but {} did not restart with it: {}",
                status.app,
                crate::say::printable(why)
            );
            let next = if status.volumes.is_empty() {
                "the old containers still serve, but a failover would not: correct the secrets".into()
            } else {
                format!("see whether it serves: bocage status {}", status.app)
            };
            return Err(Failure::new(Exit::Partial, Code::NotRunning, what).next(next));
        }
        changes.wait_for_effect(control).await;
    }
}
