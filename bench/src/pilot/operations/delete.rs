//! A tenant deletes a database, with or without its data.
use anyhow::Context as _;
use async_trait::async_trait;

use super::Operation;
use crate::{
    pilot::{
        model::{App, Model},
        session::Session,
        workload::Kind,
    },
    random::Random,
};

pub(super) struct Delete;

#[async_trait(?Send)]
impl Operation for Delete {
    fn name(&self) -> &'static str {
        "delete"
    }

    fn applies(&self, model: &Model) -> bool {
        // Other operations need one.
        model.of_kind(Kind::Sqlite).count() > 1
    }

    fn suits_mixed_versions(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let app = random.choose(session.model.of_kind(Kind::Sqlite)).context("no database runs")?;
        let name = app.name().to_owned();
        // A purge reports a member that it cannot reach as a failure.
        if random.below(2) == 0 && session.model.dead.is_none() {
            purge(session, app).await?;
        } else {
            session.cli().tenant(app.tenant, &["rm", &name, "--yes"]).run().await?;
        }
        session.model.delete(&name);
        Ok(())
    }
}

/// By its cell, because the original of an undeleted app has the same name.
pub(super) async fn purge(session: &Session<'_>, app: &App) -> anyhow::Result<()> {
    let status = session.status(app).await?;
    let cell = status.cell().context("the status names no cell")?;
    session.cli().tenant(app.tenant, &["rm", cell, "--purge", "--yes"]).run().await.map(drop)
}
