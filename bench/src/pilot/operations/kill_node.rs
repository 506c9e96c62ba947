//! A node that runs a database dies, with its daemon, runner, volume service and pods. It stays dead until it returns.
use std::collections::BTreeSet;

use async_trait::async_trait;
use serde::Deserialize;

use super::{Operation, failure};
use crate::{
    demo::Node,
    pilot::{
        checks::availability::{Allowance, FAILOVER_MAX},
        harness::cli::TENANTS,
        model::Model,
        session::Session,
    },
    random::Random,
};

#[derive(Deserialize)]
struct Forecasts {
    apps: Vec<Forecast>,
}

#[derive(Deserialize)]
struct Forecast {
    app: String,
    outcome: String,
}

pub(super) struct KillNode;

#[async_trait(?Send)]
impl Operation for KillNode {
    fn name(&self) -> &'static str {
        "kill-node"
    }

    fn applies(&self, model: &Model) -> bool {
        model.dead.is_none()
    }

    fn suits_mixed_versions(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let victim = failure::choose_host(session, random).await?;
        expect(session, &victim).await?;
        kill(session, victim)
    }
}

/// Holds the node's apps to what `status` or `whatif` promises about its death.
pub(crate) async fn expect(session: &mut Session<'_>, victim: &Node) -> anyhow::Result<()> {
    let writable = forecast_writable(session, victim).await?;
    for (name, status) in session.statuses().await? {
        if status.runs_at(&victim.operator) {
            let forecast = writable.contains(&name).then_some("whatif promised that it stays writable");
            let allowance = Allowance { outage: FAILOVER_MAX, promise: status.promise().ok().or(forecast) };
            failure::expect(session, &name, allowance)?;
        }
    }
    Ok(())
}

pub(crate) fn kill(session: &mut Session<'_>, victim: Node) -> anyhow::Result<()> {
    session.step.has_fault = true;
    session.mesh.kill(&victim)?;
    session.model.dead = Some(victim);
    Ok(())
}

async fn forecast_writable(session: &Session<'_>, victim: &Node) -> anyhow::Result<BTreeSet<String>> {
    let mut writable = BTreeSet::new();
    for tenant in TENANTS {
        let forecasts: Forecasts =
            session.cli().tenant(tenant, &["whatif", "--leave", &victim.operator]).query().await?;
        let apps = forecasts.apps.into_iter().filter(|forecast| forecast.outcome == "writable");
        writable.extend(apps.map(|forecast| forecast.app));
    }
    Ok(writable)
}
