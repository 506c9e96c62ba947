//! Faults that the model is not told about, to show that the checks find them on a real mesh.
use std::{fmt, time::Duration};

use anyhow::Context as _;
use bytes::Bytes;
use clap::ValueEnum;
use http::{Method, header};
use serde_json::Value;
use tokio::time::sleep;

use super::{
    backups,
    checks::{
        availability::{Allowance, RESTART_MAX},
        history::Mark,
        payment, privacy,
    },
    operations::{failure, kill_node, purge},
    session::Session,
    settling::await_service,
    workload::{Kind, LEDGER_PATH, bucket::Bucket},
};

/// Long enough for several writes to be acknowledged, or for a changed offer to spread.
const PLANT_DELAY: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Plant {
    /// Roll a database's volume back to a snapshot
    LostWrite,
    /// Make a database answer every write with 404, which `status` takes for service
    FalseHealthy,
    /// Withdraw the other nodes' offers between the promise of a failover and the death of a node
    MissingReserve,
    /// Delete from the backup target what a prune by a clock that is 40 days ahead would
    LocalPrune,
    /// Expect a database's point-in-time history to reach back to before it was switched on
    LostHistory,
    /// Kill a billing hoster, and take it for excluded although nobody has voted
    UnpaidApp,
    /// Fill a cache with a page for a visitor whom the app knows by a header that it does not vary by
    LeakedPage,
}

impl Plant {
    pub(super) fn needs_backups(self) -> bool {
        matches!(self, Self::LocalPrune | Self::LostHistory)
    }

    pub(super) async fn run(self, session: &mut Session<'_>) -> anyhow::Result<()> {
        let name = session.model.of_kind(Kind::Sqlite).next().context("no database runs")?.name().to_owned();
        match self {
            Self::LostWrite => roll_back(session, &name).await,
            Self::FalseHealthy => remove_handler(session, &name).await,
            Self::MissingReserve => kill_without_room(session, &name).await,
            Self::LocalPrune => prune_early(session, &name).await,
            Self::LostHistory => expect_older_history(session, &name).await,
            Self::UnpaidApp => lose_hoster(session, &name).await,
            Self::LeakedPage => leak_page(session).await,
        }
    }
}

async fn roll_back(session: &mut Session<'_>, name: &str) -> anyhow::Result<()> {
    session.allow(name, Allowance::of(RESTART_MAX));
    let tenant = session.model.app(name)?.tenant;
    let snapshot = session.cli().tenant(tenant, &["volumes", "snapshot", name]).run().await?;
    let id = serde_json::from_str::<Value>(&snapshot)?["id"].as_u64().context("the snapshot has no id")?;
    sleep(PLANT_DELAY).await;
    await_service(session).await;
    session.cli().tenant(tenant, &["volumes", "restore", name, &id.to_string(), "--yes"]).run().await.map(drop)
}

async fn remove_handler(session: &Session<'_>, name: &str) -> anyhow::Result<()> {
    let remove = ["exec", name, "--user", "root", "--", "rm", &format!("/www{LEDGER_PATH}")];
    session.cli().tenant(session.model.app(name)?.tenant, &remove).run().await.map(drop)
}

async fn kill_without_room(session: &mut Session<'_>, name: &str) -> anyhow::Result<()> {
    let victim = failure::host_of(session, name).await?;
    kill_node::expect(session, &victim).await?;
    for node in session.mesh.nodes().iter().filter(|node| node.operator != victim.operator) {
        session.cli().operator(node, &["offer", "set", "--nothing"]).run().await?;
    }
    sleep(PLANT_DELAY).await;
    kill_node::kill(session, victim)
}

/// No flag or fault makes the product do this, so the pilot deletes the objects itself.
async fn prune_early(session: &Session<'_>, name: &str) -> anyhow::Result<()> {
    backups::make(session, session.model.app(name)?).await?;
    let vault = session.vault()?;
    let bucket = Bucket(vault.key.clone());
    let mut expired = bucket.keys(&vault.address, &format!("{name}/backups/")).await?;
    // The newest backup always stays.
    expired.pop();
    expired.extend(bucket.keys(&vault.address, &format!("{name}/journal/")).await?);
    for object in expired {
        session.cli().journal.comment(format!("DELETE {object}"));
        bucket.request(&vault.address, Method::DELETE, &object, Bytes::new()).await?;
    }
    Ok(())
}

/// No command shortens a history, since a replica keeps what a longer window has promised.
async fn expect_older_history(session: &mut Session<'_>, name: &str) -> anyhow::Result<()> {
    Mark::set(session).await?.before_the_run(name).check(session).await;
    Ok(())
}

async fn lose_hoster(session: &mut Session<'_>, name: &str) -> anyhow::Result<()> {
    let hoster = failure::host_of(session, name).await?;
    payment::become_customer(session, session.model.app(name)?.tenant, &hoster).await?;
    kill_node::expect(session, &hoster).await?;
    kill_node::kill(session, hoster.clone())?;
    await_service(session).await;
    session.mesh.forget(&hoster);
    payment::check(session).await
}

async fn leak_page(session: &Session<'_>) -> anyhow::Result<()> {
    let app = session.model.cached().next().context("no app has a cache")?;
    purge::run(session, app).await?;
    privacy::fetch(app, &session.cli().entrance(0).edge, "public", (header::FROM, "planted")).await.map(drop)
}

impl fmt::Display for Plant {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.to_possible_value().expect("no plant is hidden").get_name())
    }
}
