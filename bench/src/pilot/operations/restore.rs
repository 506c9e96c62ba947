//! A database or the bucket is purged, and restored from its URL. The first restore is killed at a random moment.
use anyhow::{Context as _, ensure};
use async_trait::async_trait;

use super::{
    Operation,
    delete::{self, Delete},
    interruption,
};
use crate::{
    pilot::{
        backups::{self, Moment},
        checks::{availability::RESTART_MAX, recall},
        harness::retry,
        model::Model,
        session::Session,
        workload::Depth,
    },
    random::Random,
};

pub(super) struct Restore;

#[async_trait(?Send)]
impl Operation for Restore {
    fn name(&self) -> &'static str {
        "restore"
    }

    fn applies(&self, model: &Model) -> bool {
        // A purge needs every member. A booked mesh may have no room for the copy, and then this is a deletion.
        model.dead.is_none() && Delete.applies(model) && model.backed_up().next().is_some()
    }

    fn needs_backups(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let app = random.choose(session.model.backed_up()).context("no app has backups")?;
        let name = app.name().to_owned();
        let moment = backups::choose_moment(session, app, random).await?;
        app.writer.pause().await;
        delete::purge(session, app).await?;
        let restore = ["backups", "restore", &backups::url(&name), &moment.flag];
        if !interruption::bring_back(session.cli(), app.tenant, &restore, random).await? {
            session.model.delete(&name);
            return Ok(());
        }
        resume(session, &name, &moment).await?;

        // The backup holds the release of its time.
        let edge = session.cli().entrance(0).edge;
        let app = session.model.app_mut(&name)?;
        let release = retry(RESTART_MAX, async || app.endpoint.release(&edge).await).await?;
        if let Some(release) = release {
            ensure!(release <= app.project.release, "{name} serves release {release}, which was never deployed");
            app.project.release = release;
        }
        backups::set(session, &name).await
    }
}

/// Checks the rows that a restore has brought back, and lets the writer go on from them.
pub(super) async fn resume(session: &Session<'_>, name: &str, moment: &Moment) -> anyhow::Result<()> {
    let app = session.model.app(name)?;
    let edge = session.cli().entrance(app.project.number).edge;
    let read = async || app.endpoint.rows(&edge, Depth::Everything).await;
    let rows = retry(RESTART_MAX * session.setup.slack, read).await;
    let rows =
        rows.with_context(|| format!("{name} was restored, but does not serve"))?.context("a site has no rows")?;
    recall::judge_rows(name, moment, &rows)?;
    app.writer.resume(rows);
    Ok(())
}
