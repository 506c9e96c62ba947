//! What is wrong with an app's backups.

use bocage_protocol::{
    app::{
        backup::{Archive, Plan, Progress},
        internal::Lag,
    },
    cell::Description,
    internal::operation::{Operation, Phase},
};

use crate::{
    time,
    wording::{clause, plain, rfc3339},
};

/// `failed` or `overdue`, and a clause that explains it.
pub fn trouble(app: &Description) -> Option<(&'static str, String)> {
    let plan = Plan::of(app)?;
    let progress = Progress::of(app, &plan);
    let newest = progress
        .last
        .as_ref()
        .map_or("there is none yet".into(), |it| format!("the newest is from {}", rfc3339(it.1.time)));
    let (state, problem) = if let Some((_, error)) = &progress.failure {
        ("failed", format!("a backup failed ({newest}): {}", clause(error)))
    } else if progress.is_overdue(&plan, time::now()) {
        ("overdue", format!("a backup is overdue ({newest})"))
    } else if let Some(Archive { until, error: Some(error), .. }) = Archive::of(app, &plan) {
        ("failed", format!("writes since {} are not backed up: {}", rfc3339(until), clause(&error)))
    } else if let Some(since) = Lag::since(app) {
        let advice = "the target may be slower than the app writes";
        ("overdue", format!("writes since {} have waited over five minutes for their backup: {advice}", rfc3339(since)))
    } else {
        let (_, made) = progress.last?;
        ("failed", format!("expired backups cannot be deleted ({newest}): {}", clause(&made.prune_error?)))
    };
    Some((state, plain(&problem)))
}

/// The state and summary of a new app whose operation has not brought its data yet. `None` while that is staged.
pub(super) fn incomplete(app: &Description) -> Option<(&'static str, String)> {
    let operation = Operation::of(app).filter(Operation::is_incomplete)?;
    let (kind, error) = (operation.kind(), operation.failure.as_ref().map(|failure| plain(clause(&failure.error))));
    match (operation.phase, error) {
        (Phase::Copying, None) => Some(("starting", format!("Its {kind} is copying the data."))),
        (Phase::Copying, Some(error)) => {
            Some(("starting", format!("Its {kind} is trying again after an error: {error}.")))
        }
        (Phase::Failed, error) => {
            Some(("down", format!("Its {kind} failed: {}. Repeat that command, or delete the app.", error?)))
        }
        (Phase::Staged | Phase::Done, _) => None,
    }
}
