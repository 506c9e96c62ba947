//! The apps' backups as tenants see them, and what their restores must yield.
use std::{collections::BTreeSet, ops::RangeInclusive};

use anyhow::Context as _;
use serde::Deserialize;

use super::{
    model::App,
    session::Session,
    workload::{
        Kind,
        timeline::{Expected, now_ms},
    },
};
use crate::{peers::s3::BUCKET, random::Random};

/// The small databases that have backups from the start.
const FIRST_DATABASES: usize = 3;
/// A restore is promised to the second.
const PRECISION_MS: u64 = 1_000;
/// The model knows no rows for the time in which a restore had the writer paused, so another time is drawn.
const DRAWS_MAX: usize = 20;

/// The output of `bocage backups list`.
#[derive(Deserialize)]
pub(super) struct Listing {
    pub(super) backups: Vec<Backup>,
    pub(super) damaged: Vec<String>,
    restorable: Vec<Restorable>,
}

#[derive(Deserialize)]
pub(super) struct Backup {
    pub(super) id: String,
}

#[derive(Deserialize)]
struct Restorable {
    from_ms: u64,
    until_ms: u64,
}

/// Something to restore.
pub(super) struct Moment {
    /// Selects it in `bocage backups restore`.
    pub(super) flag: String,
    pub(super) expected: Expected,
}

pub(super) fn url(app: &str) -> String {
    format!("s3://{BUCKET}/{app}")
}

/// Switches backups on for the bucket, the `PostgreSQL` database and a few of the others.
pub(super) async fn set_first(session: &mut Session<'_>) -> anyhow::Result<()> {
    let model = &session.model;
    let small = model.of_kind(Kind::Sqlite).take(FIRST_DATABASES);
    let apps = model.of_kind(Kind::Bucket).chain(model.of_kind(Kind::Postgres)).chain(small);
    for name in apps.map(|app| app.name().to_owned()).collect::<Vec<_>>() {
        set(session, &name).await?;
    }
    Ok(())
}

/// Waits for the first backup.
pub(super) async fn set(session: &mut Session<'_>, name: &str) -> anyhow::Result<()> {
    let tenant = session.model.app(name)?.tenant;
    session.cli().tenant(tenant, &["backups", "set", name, &url(name)]).run().await?;
    session.model.app_mut(name)?.backups.get_or_insert_with(BTreeSet::new);
    Ok(())
}

/// Makes a backup, and waits for it.
pub(super) async fn make(session: &Session<'_>, app: &App) -> anyhow::Result<()> {
    session.cli().tenant(app.tenant, &["backups", "now", app.name()]).run().await.map(drop)
}

/// By the app's name, so it fails if the app has lost its plan, or the tenant's key cannot open that.
pub(super) async fn list(session: &Session<'_>, app: &App) -> anyhow::Result<Listing> {
    session.cli().tenant(app.tenant, &["backups", "list", app.name()]).query().await
}

/// Any time that is listed as restorable, or else a new backup.
pub(super) async fn choose_moment(session: &Session<'_>, app: &App, random: &mut Random) -> anyhow::Result<Moment> {
    let listing = list(session, app).await?;
    for _ in 0..DRAWS_MAX {
        let Some(range) = random.choose(&listing.restorable) else { break };
        let within_ms = range.from_ms + random.below(range.until_ms - range.from_ms + 1);
        // A mistake is likeliest at the ends.
        let time_ms = random.choose([range.from_ms, within_ms, within_ms, range.until_ms]).unwrap_or(within_ms);
        if let Some(expected) = expected_in(app, &(time_ms - PRECISION_MS..=time_ms + PRECISION_MS)) {
            let time = jiff::Timestamp::from_millisecond(time_ms.try_into()?)?;
            return Ok(Moment { flag: format!("--at={time}"), expected });
        }
    }
    let began_ms = now_ms();
    make(session, app).await?;
    let newest = list(session, app).await?.backups.pop().context("a new backup is not listed")?;
    let expected = expected_in(app, &(began_ms..=now_ms())).context("the writer is paused")?;
    Ok(Moment { flag: format!("--backup={}", newest.id), expected })
}

fn expected_in(app: &App, window_ms: &RangeInclusive<u64>) -> Option<Expected> {
    app.writer.record().timeline.expected(window_ms)
}
