//! A tenant returns a database to a past time. The first restore is killed at a random moment.
use anyhow::Context as _;
use async_trait::async_trait;

use super::{Operation, interruption, restore};
use crate::{
    pilot::{
        backups,
        model::{App, Model},
        session::Session,
    },
    random::Random,
};

pub(super) struct RestoreInPlace;

#[async_trait(?Send)]
impl Operation for RestoreInPlace {
    fn name(&self) -> &'static str {
        "restore-in-place"
    }

    fn applies(&self, model: &Model) -> bool {
        candidates(model).next().is_some()
    }

    fn needs_backups(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let app = random.choose(candidates(&session.model)).context("no database has backups")?;
        let moment = backups::choose_moment(session, app, random).await?;
        app.writer.pause().await;
        let restore = ["backups", "restore", app.name(), &moment.flag, "--in-place", "--yes"];
        interruption::kill_and_repeat(session.cli(), app.tenant, &restore, random).await?;
        restore::resume(session, app.name(), &moment).await
    }
}

fn candidates(model: &Model) -> impl Iterator<Item = &App> {
    model.backed_up().filter(|app| app.project.kind.is_database())
}
