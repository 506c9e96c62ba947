//! A tenant verifies a database's backups, and restores a past time into a directory, where `sqlite3` reads it.
use anyhow::Context as _;
use async_trait::async_trait;

use super::Operation;
use crate::{
    pilot::{
        backups,
        checks::{Property, recall},
        model::{App, Model},
        session::Session,
        workload::Kind,
    },
    random::Random,
};

const DIRECTORY: &str = "unpacked";
const INTACT_ROWS: &str = "select id from ledger where id = cast(body as bigint)";

pub(super) struct Unpack;

#[async_trait(?Send)]
impl Operation for Unpack {
    fn name(&self) -> &'static str {
        "unpack"
    }

    fn applies(&self, model: &Model) -> bool {
        candidates(model).next().is_some()
    }

    fn needs_backups(&self) -> bool {
        true
    }

    fn suits_mixed_versions(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let app = random.choose(candidates(&session.model)).context("no database has backups")?;
        recall::verify(session, app).await?;
        let moment = backups::choose_moment(session, app, random).await?;
        let cli = session.cli();
        let read = async {
            let restore = ["backups", "restore", app.name(), &moment.flag, "--to", DIRECTORY, "--path", "volumes"];
            cli.tenant(app.tenant, &restore).run().await?;
            cli.tool("sqlite3", &[&format!("{DIRECTORY}/volumes/data/ledger.db"), INTACT_ROWS]).await
        };
        let rows = read.await.map_err(|error| Property::Recall.violation(format!("{error:#}")))?;
        recall::judge_rows(app.name(), &moment, &rows.lines().map(str::parse).collect::<Result<_, _>>()?)?;
        cli.tool("rm", &["-r", "--one-file-system", DIRECTORY]).await.map(drop)
    }
}

fn candidates(model: &Model) -> impl Iterator<Item = &App> {
    model.backed_up().filter(|app| app.project.kind == Kind::Sqlite)
}
