//! A tenant deletes a database under writes and brings it back. The first `undelete` is killed at a random moment.
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use serde::Deserialize;

use super::{Operation, delete::Delete, interruption};
use crate::{
    pilot::{
        checks::availability::Allowance,
        model::{App, Model},
        session::Session,
        workload::Kind,
    },
    random::Random,
};

/// From the deletion until the copy serves.
const OUTAGE_MAX: Duration = Duration::from_secs(90);

pub(super) struct Undelete;

#[derive(Deserialize)]
struct Deleted {
    app: String,
    state: String,
}

#[async_trait(?Send)]
impl Operation for Undelete {
    fn name(&self) -> &'static str {
        "undelete"
    }

    fn applies(&self, model: &Model) -> bool {
        // A booked mesh may have no room for the copy, and then this is a deletion.
        Delete.applies(model)
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let app = random.choose(session.model.of_kind(Kind::Sqlite)).context("no database runs")?;
        let (name, tenant) = (app.name().to_owned(), app.tenant);
        let undelete = command(session, app).await?;
        let undelete: Vec<_> = undelete.iter().map(String::as_str).collect();
        // Its client goes on writing, so the checks compare the copy with every acknowledged row.
        session.allow(&name, Allowance::of(OUTAGE_MAX));
        let cli = session.cli();
        cli.tenant(tenant, &["rm", &name, "--yes"]).run().await?;
        if !interruption::bring_back(cli, tenant, &undelete, random).await? {
            session.model.delete(&name);
        }
        Ok(())
    }
}

/// The command that will bring a live app back. It needs the cell if an earlier app of the name has no copy left.
pub(super) async fn command(session: &Session<'_>, app: &App) -> anyhow::Result<Vec<String>> {
    let mut command = vec!["undelete".to_owned(), app.name().to_owned()];
    let earlier: Vec<Deleted> = session.cli().tenant(app.tenant, &["apps", "--deleted"]).query().await?;
    if earlier.iter().any(|deleted| deleted.app == app.name() && deleted.state == "unreachable") {
        let status = session.status(app).await?;
        let cell = status.cell().context("the status names no cell")?;
        command.extend(["--cell".to_owned(), cell.to_owned()]);
    }
    Ok(command)
}
