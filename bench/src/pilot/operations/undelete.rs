//! A tenant deletes a database under writes and brings it back. The first `undelete` is killed at a random moment.
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;

use super::{Operation, delete::Delete, interruption};
use crate::{
    pilot::{checks::availability::Allowance, model::Model, session::Session, workload::Kind},
    random::Random,
};

/// From the deletion until the copy serves.
const OUTAGE_MAX: Duration = Duration::from_secs(90);

pub(super) struct Undelete;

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
        // Its client goes on writing, so the checks compare the copy with every acknowledged row.
        session.allow(&name, Allowance::of(OUTAGE_MAX));
        let cli = session.cli();
        cli.tenant(tenant, &["rm", &name, "--yes"]).run().await?;
        if !interruption::bring_back(cli, tenant, &["undelete", &name], random).await? {
            session.model.delete(&name);
        }
        Ok(())
    }
}
