//! A deploy is killed at a random moment, and then repeated. It creates an app or releases an existing one.
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;

use super::{
    Operation,
    delete::Delete,
    redeploy::{self, Redeploy},
};
use crate::{
    pilot::{
        booking,
        harness::{
            cli::{TENANTS, Tenant},
            retry,
        },
        model::Model,
        session::Session,
        workload::{Kind, project::Project},
    },
    random::Random,
};

/// About as long as the deploy of a small database takes.
const DELAY_MS_MAX: u64 = 2_500;
/// The room of a deleted app is offered again within this time, unless reserves need it.
const ROOM_PATIENCE: Duration = Duration::from_secs(10);

pub(super) struct KillDeploy;

#[async_trait(?Send)]
impl Operation for KillDeploy {
    fn name(&self) -> &'static str {
        "kill-deploy"
    }

    fn applies(&self, model: &Model) -> bool {
        Redeploy.applies(model)
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let delay = Duration::from_millis(random.below(DELAY_MS_MAX));
        if random.below(2) == 0 {
            let (project, tenant) = redeploy::next_release(session, random)?;
            start_and_kill(session, &project, tenant, delay).await?;
            return booking::deploy(session, &project, tenant).await.map(drop);
        }
        // A booked mesh would refuse a new app before there is anything to interrupt.
        if Delete.applies(&session.model) {
            Delete.run(session, random).await?;
        }
        let project = booking::new_project(session, Kind::Sqlite);
        let tenant = random.choose(TENANTS).context("there are no tenants")?;
        let path = project.write(session.cli().home(), session.images)?;
        if let Err(error) =
            retry(ROOM_PATIENCE, async || session.cli().tenant(tenant, &["plan", &path]).text().await).await
        {
            session.cli().journal.comment(format!("{error:#}"));
        }
        start_and_kill(session, &project, tenant, delay).await?;
        // If it is refused, the completion check finds any app that the killed command left behind.
        booking::create(session, &project, tenant).await.map(drop)
    }
}

async fn start_and_kill(
    session: &Session<'_>,
    project: &Project,
    tenant: Tenant,
    delay: Duration,
) -> anyhow::Result<()> {
    let path = project.write(session.cli().home(), session.images)?;
    session.cli().tenant(tenant, &["deploy", &path]).kill_after(delay).await
}
