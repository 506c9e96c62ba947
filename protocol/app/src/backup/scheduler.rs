//! Starts a backup when one is due, and records how it ended.

use std::time::Duration;

use bocage_base::time::{Instant, Timestamp};
use bocage_cell::cell::{Description, rollout::Phase};

use super::{Archive, Attempt, Made, Plan, Progress, Restoring, rank, shorten, unless_ahead};
use crate::{Action, Controller, Record as _, View};

/// Each voter's head start over the next.
const TURN: Duration = Duration::from_secs(5);
/// An uploading node confirms its claim this often.
const HEARTBEAT: Duration = Duration::from_secs(20);
/// Another voter takes a backup over after this long without a confirmation.
const SILENCE_MAX: Duration = Duration::from_secs(50);
/// The pause after a failed backup doubles from a minute up to this.
const RETRY_MAX: Duration = Duration::from_hours(1);

/// One voter's part in one app's backups.
#[derive(Debug, Default)]
pub struct Scheduler {
    upload: Option<Upload>,
    due_since: Option<Instant>,
}

#[derive(Debug)]
struct Upload {
    plan: Timestamp,
    attempt: Attempt,
    result: Option<Result<Made, String>>,
}

impl Controller for Scheduler {
    /// Whether this node expects to succeed. If not, it tries last, so that the tenant learns the reason.
    type Facts = bool;
    type Task = Attempt;
    type Outcome = Result<Made, String>;

    fn step(&mut self, view: &View<'_>, is_fit: &bool) -> Action<Attempt> {
        let (app, now, due_since) = (view.app, view.now.wall, self.due_since.take());
        let plan = Plan::of(app).filter(|_| app.voters().any(|voter| voter == view.me));
        if let Some(action) = self.upload.as_ref().and_then(|upload| upload.follow(view, plan.as_ref())) {
            return action;
        }
        self.upload = None;
        let Some(plan) = plan.filter(|_| Restoring::source_of(app).is_none()) else { return Action::Idle };
        let progress = Progress::of(app, &plan);
        let write = |new: Progress| view.if_current(|| Action::Write(new.replacing(app)));
        if !progress.is_overdue && progress.is_overdue(&plan, now) {
            return write(Progress { is_overdue: true, ..progress });
        }
        let due = match progress.running {
            Some((node, _)) if node == view.me => return view.if_current(|| self.begin(view, &plan, &progress)),
            Some((_, confirmed)) => unless_ahead(confirmed, now) + SILENCE_MAX,
            None => progress.due(app, &plan, now),
        };
        if now < due {
            return Action::Wait(due.since(now).min(RETRY_MAX));
        }
        let last = progress.running.map(|it| it.0).or(progress.newest().map(|it| it.node));
        let rank = rank(app, view.me, last, progress.running.is_some() || progress.failure.is_some()).unwrap_or(0);
        let place = if *is_fit { rank } else { rank + app.policy.voters };
        let turn = *self.due_since.insert(due_since.unwrap_or(view.now.instant)) + TURN * place;
        if view.now.instant < turn {
            return Action::Wait(turn.since(view.now.instant));
        }
        write(Progress { running: Some((view.me, now)), ..progress })
    }

    fn finished(&mut self, result: Result<Made, String>) {
        if let Some(upload) = &mut self.upload {
            upload.result = Some(result);
        }
    }
}

impl Scheduler {
    fn begin(&mut self, view: &View<'_>, plan: &Plan, progress: &Progress) -> Action<Attempt> {
        let attempt = Attempt {
            node: view.me,
            began: view.now.wall,
            ended: view.now.wall,
            request: plan.requested,
            revision: revision(view.app),
            is_full: plan.requested_full > progress.last.as_ref().map_or(Timestamp(0), |it| it.0.request),
        };
        self.upload = Some(Upload { plan: plan.set, attempt, result: None });
        Action::Run(attempt)
    }
}

impl Upload {
    /// `None` once it has ended, and its result is recorded or no longer wanted.
    fn follow(&self, view: &View<'_>, plan: Option<&Plan>) -> Option<Action<Attempt>> {
        let now = view.now.wall;
        let progress = plan.filter(|plan| plan.set == self.plan).map(|plan| Progress::of(view.app, plan));
        let claimed = progress.filter(|it| it.running.is_some_and(|(node, _)| node == view.me));
        let attempt = Attempt { ended: now, ..self.attempt };
        let is_stale = |(_, confirmed)| now.since(unless_ahead(confirmed, now)) >= HEARTBEAT;
        let new = match (&self.result, claimed) {
            (None, Some(old)) if old.running.is_some_and(is_stale) => Progress { running: Some((view.me, now)), ..old },
            (None, _) => return Some(Action::Wait(TURN)),
            // This node's own copy may be older than its claim.
            (Some(_), None) => return (!view.is_current && plan.is_some()).then_some(Action::Read),
            (Some(Ok(made)), Some(_)) => {
                Progress { plan: self.plan, last: Some((attempt, made.clone())), ..Progress::default() }
            }
            (Some(Err(error)), Some(old)) => Progress {
                running: None,
                failure: Some((attempt, shorten(error))),
                failures: old.failures.saturating_add(1),
                ..old
            },
        };
        Some(view.if_current(|| Action::Write(new.replacing(view.app))))
    }
}

impl Progress {
    /// When the next backup should begin.
    #[must_use]
    pub fn due(&self, app: &Description, plan: &Plan, now: Timestamp) -> Timestamp {
        let Some(newest) = self.newest().filter(|it| it.request >= plan.requested) else { return now };
        let (began, ended) = (unless_ahead(newest.began, now), unless_ahead(newest.ended, now));
        if self.failure.is_some() {
            return ended + Duration::from_secs(30 << self.failures.min(8)).min(RETRY_MAX).min(plan.every);
        }
        // Data that a new release has migrated must not be restored under the old one.
        let is_deployed = newest.revision != revision(app) && app.rollout().is_none_or(|it| it.phase == Phase::Healthy);
        let is_early = is_deployed || Archive::of(app, plan).is_some_and(|it| it.is_broken());
        // Early backups take at most a fifth of the time.
        let rested = ended + Duration::from_secs(10) + newest.ended.since(newest.began).min(plan.every) * 4;
        if is_early { rested.min(began + plan.every) } else { began + plan.every }
    }
}

const fn revision(app: &Description) -> (u64, u64) {
    (app.current, app.secrets.key_generation)
}
