//! Judges each status during a wait for instances, and words its progress as plain lines that also suit CI logs.
//!
//! Nodes report one state for downloading and compiling. During an update they report the old release as running.
use std::{collections::BTreeSet, time::Duration};

use bocage_api::{
    app::{AppStatus, Instance},
    words::{AppKind, InstanceState, Phase},
};

use crate::old_nodes;

/// Nodes allow a compilation 15 minutes. The rest covers downloading and queueing.
pub(super) const START_MAX: Duration = Duration::from_mins(20);
/// A container app's own start timeout, which grows along its dependencies, usually ends the wait before this.
const CONTAINER_START_MAX: Duration = Duration::from_hours(2);
/// Time for the cell to place an instance when none is starting. It searches every ten seconds.
pub(super) const PLACE_MAX: Duration = Duration::from_secs(15);
/// Replacements to wait for per required instance. The cell itself never stops replacing failed instances.
const REPLACEMENTS_MAX: usize = 3;
/// The delay before the first progress line.
const REPORT_AFTER: Duration = Duration::from_secs(1);
/// The longest interval between progress lines.
pub(super) const REPORT_EVERY: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
pub(super) enum Goal {
    /// One instance serves this release or a later one.
    Release(u64),
    /// Like `Release`, but instances may still report failures from before the restart.
    Restart(u64),
    /// This many instances run in the home jurisdictions.
    AtHome(usize),
}

impl Goal {
    fn includes(self, instance: &Instance) -> bool {
        instance.state() != InstanceState::Stopping
            && !(matches!(self, Self::AtHome(_)) && (instance.away || instance.misplaced))
    }

    fn is_ready(self, instance: &Instance) -> bool {
        instance.serves()
            && match self {
                Self::Release(number) | Self::Restart(number) => instance.release.is_none_or(|it| it >= number),
                Self::AtHome(_) => instance.state() == InstanceState::Running,
            }
    }
}

/// The history of one wait. Times are measured from its start.
#[derive(Default)]
pub(super) struct Watch {
    most_ready: usize,
    last_ready: Duration,
    last_compiling: Duration,
    /// An instance that was starting at the last observation counts as starting until the next.
    was_compiling: bool,
    last_report: Duration,
    /// When to observe again even if nothing has changed.
    pub(super) next_timer: Duration,
    /// Numbers of the instances that have been seen starting or failed.
    attempts: BTreeSet<u64>,
    /// Remembered because the cell removes a failed instance as soon as it has a replacement.
    last_failure: Option<String>,
}

impl Watch {
    /// Returns `None` to keep waiting. `phase` is that of the rollout, if the goal has one and the node shows it.
    pub(super) fn observe(
        &mut self,
        goal: Goal,
        status: &AppStatus,
        phase: Option<Phase>,
        now: Duration,
        mut report: impl FnMut(String),
    ) -> Option<Result<(), String>> {
        if let Goal::Release(number) = goal
            && let Some(undo) = old_nodes::reverted_by(status, number)
        {
            return Some(Err(self.last_failure.take().unwrap_or_else(|| format!("release {undo} rolled it back"))));
        }
        // Until the rollout is healthy, an instance on the right release may still have the previous secrets.
        let is_ready =
            |instance: &&Instance| phase.is_none_or(|phase| phase == Phase::Healthy) && goal.is_ready(instance);
        let (ready, unready): (Vec<_>, Vec<_>) =
            status.instances.iter().filter(|it| goal.includes(it)).partition(is_ready);
        self.attempts.extend(unready.iter().map(|it| it.number));
        let (failed, compiling): (Vec<_>, Vec<_>) = unready.into_iter().partition(|it| it.reason.is_some());
        if let Some(instance) = failed.first() {
            self.last_failure.clone_from(&instance.reason);
        }
        if self.was_compiling || !compiling.is_empty() {
            self.last_compiling = now;
        }
        self.was_compiling = !compiling.is_empty();

        let (wanted, progress) = match goal {
            Goal::AtHome(wanted) => (wanted, format!("{} of {wanted} running", ready.len())),
            Goal::Release(_) | Goal::Restart(_) => {
                (usize::from(status.is_started()), format!("running at {}", operators(&ready)))
            }
        };
        if ready.len() > self.most_ready {
            (self.most_ready, self.last_ready) = (ready.len(), now);
            report(progress);
        }
        if ready.len() >= wanted {
            return Some(Ok(()));
        }

        // A host records a failure first, and then reports whether the previous release still serves.
        let is_reported = !failed.is_empty() || !compiling.iter().any(|it| it.serves());
        if let Some(failure) = status.last_failure.as_ref().filter(|_| is_reported && !matches!(goal, Goal::AtHome(_)))
        {
            return Some(Err(failure.clone()));
        }
        let (is_rejected, place_max) = match goal {
            // An instance that still serves the previous release is not replaced, so its failure is final.
            Goal::Release(_) if !failed.is_empty() => {
                (compiling.is_empty() && failed.iter().all(|it| it.state() == InstanceState::Running), PLACE_MAX)
            }
            // The lease of a lost instance may have to expire first.
            Goal::Release(_) => (false, PLACE_MAX * 4),
            Goal::Restart(_) | Goal::AtHome(_) => (false, PLACE_MAX),
        };
        let idle_at = self.last_compiling.max(self.last_ready) + place_max;
        let keeps_failing = self.last_failure.is_some()
            && self.attempts.len() >= status.instances.len() + REPLACEMENTS_MAX * status.scale_min.max(1) as usize;
        if is_rejected || now > idle_at || keeps_failing {
            let unplaced = "each needs a separate node with free capacity, within max_price or the price ceiling";
            let unplaced = crate::status::shortage(status).unwrap_or(unplaced);
            return Some(Err(self.last_failure.take().unwrap_or_else(|| unplaced.to_owned())));
        }
        if now > self.last_ready + if status.kind() == AppKind::Container { CONTAINER_START_MAX } else { START_MAX } {
            let late = format!("still starting after {} minutes", now.as_secs() / 60);
            return Some(Err(self.last_failure.take().unwrap_or(late)));
        }

        if now >= self.next_report() {
            self.last_report = now;
            let activity = if compiling.is_empty() {
                "waiting for a node to start an instance".to_owned()
            } else {
                let verb =
                    if matches!(status.kind(), AppKind::Site | AppKind::Container) { "starting" } else { "compiling" };
                format!("{verb} at {}", operators(&compiling))
            };
            report(format!("{activity} ({} s elapsed)", now.as_secs()));
        }
        self.next_timer = self.next_report().min(idle_at);
        None
    }

    fn next_report(&self) -> Duration {
        self.last_report + self.last_report.clamp(REPORT_AFTER, REPORT_EVERY)
    }
}

fn operators(instances: &[&Instance]) -> String {
    instances.iter().map(|it| it.operator.as_str()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn instance(number: u64, state: &str, release: Option<u64>, reason: Option<&str>) -> Value {
        json!([{"number": number, "state": state, "release": release, "reason": reason,
            "node_id": "", "operator": "alder", "jurisdiction": "FR", "site": "", "generation": 1, "why": ""}])
    }

    fn status(instances: &Value) -> AppStatus {
        let status = json!({"app": "shop", "cells": [], "instances": instances, "releases": [],
            "secrets": [], "scale_min": 1, "scale_max": 20});
        serde_json::from_value(status).unwrap()
    }

    /// Polls once per simulated second. Returns the last second, the result and the progress lines.
    fn run(goal: Goal, instances: impl Fn(u64) -> Value) -> (u64, Result<(), String>, Vec<String>) {
        let (mut watch, mut lines) = (Watch::default(), Vec::new());
        for second in 0..3_600 {
            let status = status(&instances(second));
            if let Some(result) =
                watch.observe(goal, &status, None, Duration::from_secs(second), |line| lines.push(line))
            {
                return (second, result, lines);
            }
        }
        panic!("the wait never ends");
    }

    #[test]
    fn a_fifteen_minute_compilation_shows_progress_and_succeeds() {
        for (goal, state, release) in [
            (Goal::Release(2), "starting", None),
            (Goal::Release(2), "running", Some(1)),
            (Goal::Restart(2), "starting", None),
            (Goal::AtHome(1), "starting", None),
        ] {
            let (end, result, lines) = run(goal, |second| match second {
                0..900 => instance(1, state, release, None),
                _ => instance(1, "running", Some(2), None),
            });
            assert_eq!((end, result, lines.len()), (900, Ok(()), 94));
            assert_eq!(lines[0], "compiling at alder (1 s elapsed)");
        }
    }

    #[test]
    fn a_failure_on_one_node_waits_for_the_replacement() {
        let outcome = run(Goal::Release(1), |second| match second {
            0..10 => instance(1, "failed", None, Some("disk full")),
            10..300 => instance(2, "starting", None, None),
            _ => instance(2, "running", Some(1), None),
        });
        assert_eq!(outcome.1, Ok(()));
    }

    #[test]
    fn repeated_failures_end_the_wait_with_their_reason() {
        let (end, result, _) = run(Goal::Release(1), |second| match second {
            1 => instance(1, "failed", None, Some("trap")),
            _ => instance(second, "starting", None, None),
        });
        assert_eq!((end, result), (3, Err("trap".to_owned())));
    }

    #[test]
    fn a_failed_update_is_final_except_just_after_a_restart() {
        let instances = |second| match second {
            0..5 => instance(1, "running", Some(1), Some("trap")),
            _ => instance(1, "running", Some(2), None),
        };
        assert_eq!(run(Goal::Release(2), instances).1, Err("trap".to_owned()));
        assert_eq!(run(Goal::Restart(2), instances).1, Ok(()));
    }

    #[test]
    fn a_recorded_failure_ends_the_wait_once_the_host_has_reported_what_serves() {
        for (state, release, reason, ends) in [
            ("parked", Some(1), None, false),
            ("running", Some(1), None, false),
            ("running", Some(1), Some("exited"), true),
            ("failed", None, Some("exited"), true),
            ("starting", None, None, true),
        ] {
            let mut status = status(&instance(1, state, release, reason));
            status.last_failure = Some("exited\nlog".to_owned());
            let result = Watch::default().observe(Goal::Release(2), &status, None, Duration::ZERO, drop);
            assert_eq!(result, status.last_failure.filter(|_| ends).map(Err), "{state}, {reason:?}");
        }
    }

    #[test]
    fn time_in_a_long_poll_does_not_shorten_the_wait_for_a_replacement() {
        let mut watch = Watch::default();
        for (second, state, reason, next) in
            [(20, "starting", None, 30), (29, "failed", Some("disk full"), 30), (40, "failed", Some("disk full"), 44)]
        {
            let status = status(&instance(1, state, None, reason));
            assert_eq!(watch.observe(Goal::Release(1), &status, None, Duration::from_secs(second), drop), None);
            assert_eq!(watch.next_timer.as_secs(), next);
        }
    }

    #[test]
    fn a_running_instance_counts_only_once_the_rollout_is_healthy() {
        let status = status(&instance(1, "running", Some(2), None));
        let observe = |phase| Watch::default().observe(Goal::Restart(2), &status, phase, Duration::ZERO, drop);
        assert_eq!(
            [Some(Phase::Starting), Some(Phase::Healthy), None].map(observe),
            [None, Some(Ok(())), Some(Ok(()))]
        );
    }

    #[test]
    fn every_wait_is_bounded() {
        assert_eq!(run(Goal::AtHome(1), |_| json!([])).0, 16);
        let outcome = run(Goal::Release(1), |_| instance(1, "starting", None, None));
        assert_eq!(outcome.1, Err("still starting after 20 minutes".to_owned()));
    }
}
