//! What is wrong with an app's backups.

use bocage_protocol::{
    app::backup::{Archive, Plan, Progress},
    cell::Description,
};

use crate::{
    history::wording::{clause, plain, rfc3339},
    settings::wall,
};

/// `failed` or `overdue`, and a clause that explains it.
pub(crate) fn trouble(app: &Description) -> Option<(&'static str, String)> {
    let plan = Plan::of(app)?;
    let progress = Progress::of(app, &plan);
    let newest = progress
        .last
        .as_ref()
        .map_or("there is none yet".into(), |it| format!("the newest is from {}", rfc3339(it.1.time)));
    let (state, problem) = if let Some((_, error)) = &progress.failure {
        ("failed", format!("a backup failed ({newest}): {}", clause(error)))
    } else if progress.is_overdue(&plan, wall()) {
        ("overdue", format!("a backup is overdue ({newest})"))
    } else {
        let archive = Archive::of(app, &plan)?;
        ("failed", format!("writes since {} are not backed up: {}", rfc3339(archive.until), clause(&archive.error?)))
    };
    Some((state, plain(&problem)))
}
