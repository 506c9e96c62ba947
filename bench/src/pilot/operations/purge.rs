//! A tenant purges a database's cache.
use std::{collections::BTreeSet, time::Duration};

use anyhow::Context as _;
use async_trait::async_trait;
use http::header;
use tokio::time::sleep;

use super::Operation;
use crate::{
    pilot::{
        checks::{Property, privacy},
        model::{App, Model},
        session::Session,
    },
    random::Random,
};

const SPREAD_MAX: Duration = Duration::from_secs(5);

pub(super) struct Purge;

#[async_trait(?Send)]
impl Operation for Purge {
    fn name(&self) -> &'static str {
        "purge-cache"
    }

    fn applies(&self, model: &Model) -> bool {
        model.cached().next().is_some()
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let app = random.choose(session.model.cached()).context("no app has a cache")?;
        let before = pages(session, app).await?;
        anyhow::ensure!(!before.is_disjoint(&pages(session, app).await?), "{} caches nothing", app.name());
        run(session, app).await?;
        if !before.is_disjoint(&pages(session, app).await?) {
            return Err(Property::Privacy.violation(format!("{} serves a purged page", app.name())).into());
        }
        Ok(())
    }
}

/// Returns when every edge must have followed.
pub(in crate::pilot) async fn run(session: &Session<'_>, app: &App) -> anyhow::Result<()> {
    session.cli().tenant(app.tenant, &["cache", "purge", app.name()]).run().await?;
    sleep(SPREAD_MAX).await;
    Ok(())
}

/// The ids of the public page, through each living edge.
async fn pages(session: &Session<'_>, app: &App) -> anyhow::Result<BTreeSet<String>> {
    let mut ids = BTreeSet::new();
    for node in session.cli().entrances() {
        ids.insert(privacy::fetch(app, &node.edge, "public", (header::COOKIE, "_ga=1")).await?.id);
    }
    Ok(ids)
}
