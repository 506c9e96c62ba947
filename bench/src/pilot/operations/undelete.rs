//! A tenant deletes a database under writes and brings it back. The first `undelete` is killed at a random moment.
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;

use super::{Operation, delete::Delete};
use crate::{
    pilot::{
        checks::availability::Allowance,
        harness::{cli::Failure, retry},
        model::{DeletedApp, Model},
        session::Session,
        workload::Kind,
    },
    random::Random,
};

/// About as long as the undelete of a small database takes.
const DELAY_MS_MAX: u64 = 2_500;
/// From the deletion until the copy serves.
const OUTAGE_MAX: Duration = Duration::from_secs(90);
/// The room of the deleted app is offered again within this time, unless reserves need it.
const ROOM_PATIENCE: Duration = Duration::from_secs(15);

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
        let (name, tenant, endpoint) = (app.name().to_owned(), app.tenant, app.endpoint.clone());
        // Its client goes on writing, so the checks compare the copy with every acknowledged row.
        session.allow(&name, Allowance::of(OUTAGE_MAX));
        let cli = session.cli();
        cli.tenant(tenant, &["rm", &name, "--yes"]).run().await?;
        let delay = Duration::from_millis(random.below(DELAY_MS_MAX));
        cli.tenant(tenant, &["undelete", &name]).kill_after(delay).await?;
        let repeat = async || match cli.tenant(tenant, &["undelete", &name]).run().await {
            Err(error) if Failure::has_code(&error, "unplaceable") => Err(error),
            result => Ok(result),
        };
        match retry(ROOM_PATIENCE, repeat).await {
            // The first command finished before it was killed.
            Ok(Err(error)) if Failure::has_code(&error, "exists") => Ok(()),
            Ok(result) => result.map(drop),
            Err(refusal) => {
                cli.journal.comment(format!("refused: {}", refusal.root_cause()));
                session.model.apps.retain(|app| app.name() != name);
                session.model.deleted.push(DeletedApp { name, tenant, endpoint });
                Ok(())
            }
        }
    }
}
