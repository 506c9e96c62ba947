//! A tenant deletes a database, with or without its data.
use anyhow::Context as _;
use async_trait::async_trait;

use super::Operation;
use crate::{
    pilot::{
        model::{App, DeletedApp, Model},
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

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let app = random.choose(session.model.of_kind(Kind::Sqlite)).context("no database runs")?;
        let name = app.name().to_owned();
        let App { tenant, endpoint, .. } = app;
        let deleted = DeletedApp { name: name.clone(), tenant: *tenant, endpoint: endpoint.clone() };

        let mut arguments = vec!["rm", &name, "--yes"];
        // A purge reports a member that it cannot reach as a failure.
        if random.below(2) == 0 && session.model.dead.is_none() {
            arguments.push("--purge");
        }
        session.cli().tenant(deleted.tenant, &arguments).run().await?;
        session.model.apps.retain(|app| app.name() != name);
        session.model.deleted.push(deleted);
        Ok(())
    }
}
