//! `healthy` means serving, and an app that is well again says so. `availability` holds outages against promises.
use std::{
    ops::Range,
    time::{Duration, Instant},
};

use anyhow::ensure;

use super::Property;
use crate::pilot::{
    harness::{retry, status::Status},
    model::App,
    session::Session,
    settling::await_statuses,
    workload::history::History,
};

/// An app is not healthy once its writes have failed for this long.
pub(crate) const HEALTHY_OUTAGE_MAX: Duration = Duration::from_secs(15);
/// `status` may be right about a recovery this long before the writer sees it.
const RECOVERY_LEAD_MAX: Duration = Duration::from_secs(3);
/// It includes bringing the copies of a node that has returned up to date.
const HEALTH_PATIENCE: Duration = Duration::from_mins(3);

pub(super) fn check(session: &mut Session<'_>, window: &Range<Instant>) {
    for app in &session.model.apps {
        if let Some(outage) = false_healthy(&app.writer.record().history, window) {
            let message = format!("status called {} healthy after {outage:.1?} without a write", app.name());
            session.step.violations.push(Property::Truth.violation(message));
        }
    }
}

pub(crate) async fn await_health(session: &Session<'_>) -> anyhow::Result<()> {
    let is_healthy = |app: &App, status: &Status| {
        ensure!(status.is_healthy(), "it is {}. {}", status.health.state, status.health.summary);
        ensure!(status.has_three_copies(app.project.kind.has_data(), None), "it lacks a third current copy");
        Ok(())
    };
    await_statuses(session, HEALTH_PATIENCE, Property::Truth, "serves, but is not well", is_healthy).await
}

/// Waits until `status` stops calling an app healthy, and names one of the operators whose disks are full.
pub(crate) async fn await_full_disks(session: &Session<'_>, app: &App, operators: &[String]) -> anyhow::Result<()> {
    let is_reported = async || {
        let status = session.status(app).await?;
        ensure!(names_full_disk(&status.health.state, &status.health.summary, operators), "{:?}", status.health);
        Ok(())
    };
    let reported = retry(2 * HEALTHY_OUTAGE_MAX, is_reported).await;
    reported.map_err(|error| {
        let message = format!("{} refuses writes, but status names no full disk of {operators:?}: {error}", app.name());
        Property::Truth.violation(message).into()
    })
}

fn names_full_disk(state: &str, summary: &str, operators: &[String]) -> bool {
    state != "healthy" && summary.contains("full") && operators.iter().any(|operator| summary.contains(operator))
}

/// How long the app had been down when it was wrongly called healthy.
fn false_healthy(history: &History, window: &Range<Instant>) -> Option<Duration> {
    // A verdict just before the window could not be judged in the previous one.
    let mut verdicts = history.called_healthy.iter().filter(|verdict| verdict.end + RECOVERY_LEAD_MAX >= window.start);
    verdicts.find_map(|verdict| {
        let silence = history.silence_around(verdict.start, window.end);
        let outage = verdict.start.saturating_duration_since(silence.start);
        (outage >= HEALTHY_OUTAGE_MAX && silence.end > verdict.end + RECOVERY_LEAD_MAX).then_some(outage)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn healthy_is_false_deep_in_an_outage_that_goes_on() {
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        for (story, acknowledged, called_healthy, expected) in [
            ("still down", &[1][..], 20, Some(19)),
            ("back much later", &[1, 40], 20, Some(19)),
            ("back at once", &[1, 23], 20, None),
            ("too early to know", &[1, 40], 10, None),
            ("after the outage", &[1, 30, 40], 31, None),
        ] {
            let mut history = History::new(began, Duration::ZERO);
            for second in acknowledged {
                history.record(at(*second)..at(*second));
            }
            history.called_healthy.push(at(called_healthy)..at(called_healthy + 1));
            assert_eq!(false_healthy(&history, &(began..at(60))), expected.map(Duration::from_secs), "{story}");
        }
    }

    #[test]
    fn a_full_disk_is_named_with_its_operator() {
        for (state, summary, expected) in [
            ("degraded", "Serving, but the disk of birch in lyon (FR) is full.", true),
            ("healthy", "The disk of birch is nearly full.", false),
            ("degraded", "Serving, but birch is not responding.", false),
            ("degraded", "Serving, but the disk of alder is full.", false),
        ] {
            assert_eq!(names_full_disk(state, summary, &["birch".to_owned()]), expected, "{summary}");
        }
    }
}
