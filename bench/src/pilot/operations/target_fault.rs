//! The backup target is slow, or drops every connection, while a tenant asks for a backup.
use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_trait::async_trait;
use tokio::time::{Instant, sleep_until};

use super::Operation;
use crate::{
    pilot::{
        backups,
        checks::Property,
        harness::{cli::Failure, vault::Condition},
        model::{App, Model},
        session::Session,
    },
    random::Random,
};

/// Longer than changes are gathered, so that every archive meets the fault.
const FAULT_MIN: Duration = Duration::from_secs(20);

pub(super) enum TargetFault {
    Slow,
    Failing,
}

#[async_trait(?Send)]
impl Operation for TargetFault {
    fn name(&self) -> &'static str {
        match self {
            Self::Slow => "slow-target",
            Self::Failing => "failing-target",
        }
    }

    fn applies(&self, model: &Model) -> bool {
        model.dead.is_none() && model.backed_up().next().is_some()
    }

    fn needs_backups(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        session.step.has_fault = true;
        let app = random.choose(session.model.backed_up()).context("no app has backups")?;
        let end = Instant::now() + FAULT_MIN;
        match self {
            Self::Slow => {
                set(session, Condition::Slow)?;
                backups::make(session, app).await?;
            }
            Self::Failing => {
                set(session, Condition::Failing)?;
                expect_failure(session, app).await?;
            }
        }
        sleep_until(end).await;
        set(session, Condition::Working)?;
        backups::make(session, app).await
    }
}

fn set(session: &Session<'_>, condition: Condition) -> anyhow::Result<()> {
    session.cli().journal.comment(format!("the backup target is now {condition:?}"));
    session.vault()?.set(condition);
    Ok(())
}

async fn expect_failure(session: &Session<'_>, app: &App) -> anyhow::Result<()> {
    let untrue = |what: &str| Property::Truth.violation(format!("the target of {} is down, but {what}", app.name()));
    match backups::make(session, app).await {
        Ok(()) => return Err(untrue("a backup succeeded").into()),
        Err(error) if Failure::has_code(&error, "backup") => {}
        Err(error) => return Err(error),
    }
    let health = session.status(app).await?.health;
    ensure!(health.state == "degraded" && health.summary.contains("backup"), untrue(&format!("status has {health:?}")));
    Ok(())
}
