//! A tenant deploys the next release of a database or a site.
use anyhow::Context as _;
use async_trait::async_trait;

use super::Operation;
use crate::{
    pilot::{
        booking,
        checks::availability::{Allowance, RESTART_MAX},
        harness::cli::Tenant,
        model::{App, Model},
        session::Session,
        workload::{Kind, project::Project},
    },
    random::Random,
};

pub(super) struct Redeploy;

#[async_trait(?Send)]
impl Operation for Redeploy {
    fn name(&self) -> &'static str {
        "redeploy"
    }

    fn applies(&self, model: &Model) -> bool {
        candidates(model).next().is_some()
    }

    fn suits_mixed_versions(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let (project, tenant) = next_release(session, random)?;
        booking::deploy(session, &project, tenant).await.map(drop)
    }
}

/// Chooses an app, and makes the model expect its next release.
pub(super) fn next_release(session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<(Project, Tenant)> {
    let name = random.choose(candidates(&session.model)).context("no app has releases")?.name().to_owned();
    let app = session.model.app_mut(&name)?;
    app.project.release += 1;
    let release = (app.project.clone(), app.tenant);
    // A volume has one writer, so the old instance stops before the new one starts.
    if app.project.kind.is_database() {
        session.allow(&name, Allowance::of(RESTART_MAX));
    }
    Ok(release)
}

fn candidates(model: &Model) -> impl Iterator<Item = &App> {
    model.serving().filter(|app| app.project.kind != Kind::Bucket)
}
