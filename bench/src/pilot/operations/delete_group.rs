//! A tenant deletes a group under writes and brings it back. Both commands are killed at a random moment.
//!
//! A deletion takes all parts or none. An undelete whose data has been ordered finishes without the CLI.
use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_trait::async_trait;
use serde::Deserialize;
use tokio::time::sleep;

use super::{Operation, interruption, undelete};
use crate::{
    pilot::{
        checks::availability::Allowance,
        harness::{retry, status::Status},
        model::Model,
        session::Session,
        workload::Kind,
    },
    random::Random,
};

/// From the deletion until the copy serves.
const OUTAGE_MAX: Duration = Duration::from_secs(90);
/// What the killed command has sent takes effect, and reaches every node's list, within this time.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(3);
const DELETION_MAX: Duration = Duration::from_secs(20);

pub(super) struct DeleteGroup;

#[derive(Deserialize)]
struct Listed {
    app: String,
}

#[async_trait(?Send)]
impl Operation for DeleteGroup {
    fn name(&self) -> &'static str {
        "group-undelete"
    }

    fn applies(&self, model: &Model) -> bool {
        model.of_kind(Kind::Group).next().is_some()
    }

    fn needs_group(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let app = random.choose(session.model.of_kind(Kind::Group)).context("no group runs")?;
        let (name, tenant, parts) = (app.name().to_owned(), app.tenant, app.project.apps());
        let undelete = undelete::command(session, app).await?;
        let undelete: Vec<_> = undelete.iter().map(String::as_str).collect();
        session.allow(&name, Allowance::of(OUTAGE_MAX));
        let (cli, remove) = (session.cli(), ["rm", &name, "--yes"]);
        let parts_left = async || {
            let listed: Vec<Listed> = cli.tenant(tenant, &["apps"]).query().await?;
            anyhow::Ok(listed.iter().filter(|listed| parts.contains(&listed.app)).count())
        };
        let is_kept = async || {
            let left = parts_left().await?;
            ensure!(left == 0 || left == parts.len(), "{left} of the parts of {name} are left");
            Ok(left > 0)
        };
        interruption::kill(cli, tenant, &remove, random).await?;
        sleep(IN_FLIGHT_MAX).await;
        if retry(DELETION_MAX, is_kept).await? {
            cli.tenant(tenant, &remove).run().await?;
        }

        interruption::kill(cli, tenant, &undelete, random).await?;
        sleep(IN_FLIGHT_MAX).await;
        let status = cli.tenant(tenant, &["status", &name]).query::<Status>().await;
        let is_ordered = status.is_ok_and(|status| !status.is_staged()) && parts_left().await? == parts.len();
        if is_ordered {
            cli.journal.comment("its nodes have taken over");
        } else if !interruption::bring_back(cli, tenant, &undelete, random).await? {
            // The main app may have found room, and its tier none.
            if parts_left().await? > 0 {
                cli.tenant(tenant, &remove).run().await?;
            }
            session.model.delete(&name);
        }
        Ok(())
    }
}
