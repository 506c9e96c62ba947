//! Each outage is within its bound, and the other apps keep serving.
use std::{
    ops::Range,
    time::{Duration, Instant},
};

use super::{Property, Violation};
use crate::pilot::{harness::status::Status, model::App, session::Session, settling::await_statuses};

/// For an app whose instance an operation does not touch.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(5);
/// For an app whose node dies.
pub(crate) const FAILOVER_MAX: Duration = Duration::from_secs(30);
/// For an app whose runner or volume service freezes or is killed.
pub(crate) const SERVICE_FAULT_MAX: Duration = Duration::from_secs(15);
/// For an app that is redeployed, or whose fault has just ended.
pub(crate) const RESTART_MAX: Duration = Duration::from_secs(30);
/// For an app whose instance is moved on purpose: [`PAUSE_MAX`], and as long again for its own stop and start.
pub(crate) const MOVE_MAX: Duration = Duration::from_secs(10);
/// A neighbour may multiply the p95 of commits by this.
const SLOWDOWN_MAX: u32 = 5;
const RESERVE_PATIENCE: Duration = Duration::from_mins(2);
/// After a failure, a node waits this long before it moves a writer to make room for a reserve.
const RELIEF_DELAY: Duration = Duration::from_mins(3);

#[derive(Clone, Debug)]
pub(crate) struct Allowance {
    pub(crate) outage: Duration,
    /// What the product said beforehand, which a longer outage makes untrue.
    pub(crate) promise: Option<&'static str>,
}

impl Allowance {
    pub(crate) fn of(outage: Duration) -> Self {
        Self { outage, promise: None }
    }
}

pub(super) fn check(session: &mut Session<'_>, window: &Range<Instant>) {
    let mut violations = Vec::new();
    let mut notes = Vec::new();
    let mut longest_other = Duration::ZERO;
    for app in session.model.serving() {
        let history = &app.writer.record().history;
        let pause = history.longest_pause(window);
        if session.has_allowance(app.name()) {
            notes.push(format!("{} {pause:.1?}", app.name()));
        } else {
            longest_other = longest_other.max(pause);
        }
        violations.extend(judge(app.name(), pause, &session.allowance(app.name()), history.last_error.as_deref()));
    }
    notes.push(format!("other apps at most {longest_other:.1?}"));
    session.cli().journal.comment(format!("pauses: {}", notes.join(", ")));
    session.step.violations.extend(violations);
}

/// A mesh that promised nothing would pass every failover check, so each database that it accepts needs a promise.
pub(crate) async fn require_reserves(session: &Session<'_>) -> anyhow::Result<()> {
    await_reserves(session, RESERVE_PATIENCE).await
}

/// The same for a mesh whose reserves may have been used.
pub(crate) async fn require_restored_reserves(session: &Session<'_>) -> anyhow::Result<()> {
    await_reserves(session, RELIEF_DELAY + RESERVE_PATIENCE).await
}

async fn await_reserves(session: &Session<'_>, patience: Duration) -> anyhow::Result<()> {
    let is_promised = |app: &App, status: &Status| match status.promise() {
        Err(reason) if app.project.kind.is_database() => anyhow::bail!("{reason}"),
        _ => Ok(()),
    };
    await_statuses(session, patience, Property::Availability, "is promised no failover", is_promised).await
}

/// Compares commits beside a noisy neighbour with those before it.
pub(crate) fn judge_slowdown(quiet: Duration, noisy: Duration, slack: u32) -> Option<Violation> {
    let factor = SLOWDOWN_MAX * slack;
    let message = format!("a neighbour raised the p95 of commits from {quiet:.0?} to {noisy:.0?}, over {factor} times");
    (noisy > quiet * factor).then(|| Property::Availability.violation(message))
}

fn judge(app: &str, pause: Duration, allowance: &Allowance, last_error: Option<&str>) -> Vec<Violation> {
    if pause <= allowance.outage {
        return Vec::new();
    }
    let message = format!(
        "{app} served no write for {pause:.1?}, and may pause for {:?} (last error: {})",
        allowance.outage,
        last_error.unwrap_or("none")
    );
    let broken_promise = allowance.promise.map(|promise| format!("{promise}, but {app} was down for {pause:.1?}"));
    let broken_promise = broken_promise.map(|message| Property::Truth.violation(message));
    [Property::Availability.violation(message)].into_iter().chain(broken_promise).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_past_its_bound_is_also_untrue_if_it_breaks_a_promise() {
        let promised = Allowance { outage: FAILOVER_MAX, promise: Some("status promised a reserved failover") };
        for (pause_ms, allowance, expected) in [
            (5_000, &Allowance::of(PAUSE_MAX), &[][..]),
            (5_001, &Allowance::of(PAUSE_MAX), &[Property::Availability]),
            (30_000, &promised, &[]),
            (30_001, &promised, &[Property::Availability, Property::Truth]),
        ] {
            let violations = judge("shop", Duration::from_millis(pause_ms), allowance, None);
            let properties: Vec<_> = violations.iter().map(|violation| violation.property).collect();
            assert_eq!(properties, expected, "{pause_ms} ms");
        }
    }

    #[test]
    fn a_neighbour_may_slow_commits_five_times() {
        for (noisy_ms, slack, is_violation) in [(40, 1, false), (41, 1, true), (80, 2, false), (252, 2, true)] {
            let violation = judge_slowdown(Duration::from_millis(8), Duration::from_millis(noisy_ms), slack);
            assert_eq!(violation.is_some(), is_violation, "{noisy_ms} ms");
        }
    }
}
