//! `bocage restart APP`: reloads every instance in place, and retries those that failed to start.
//!
//! Nodes restart an instance whenever the generation of its secrets changes, so this commits the same secrets again.
//! A rollback to the current release would also restart it, but would reset the scale and evict a retained release.
use bocage_api::{
    app::Applied,
    words::{Code, HealthState},
};
use bocage_client::{
    authority::Owned,
    failure::{Exit, Failure},
    group::Group,
    invocation::Invocation,
    rollout::{self, Change},
    secrets::{self, Updated},
};
use bocage_protocol::cell::rollout::Intent;
use clap::Args;

use super::exec::rescue;
use crate::say::Results as _;

#[derive(Debug, Args)]
#[command(
    after_help = "The release, scale, data and secrets stay the same. Running instances serve while they reload, except that \
                  an app with volumes stops first."
)]
pub(crate) struct Restart {
    /// App name
    app: String,
    /// Return as soon as the restart is committed
    #[arg(long)]
    no_wait: bool,
}

impl Restart {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let (app, owned) = (&self.app, Owned::find(at, &self.app).await?);
        let group = Group::of(&owned).await?;
        let (applied, release) = self.restart(app, &owned).await?;
        if let Some(group) = &group {
            let secrets = group.main.secrets().await?;
            for tier in group.listed() {
                if let Some(all) = &secrets
                    && tier.follow(all).await?
                {
                    continue;
                }
                at.say.step(format!("restarting {}", tier.name));
                match self.restart(&tier.name, &tier.app).await {
                    Err(failure) if failure.code() == Code::Stopped => at.say.step(failure.what),
                    result => drop(result?),
                }
            }
        }
        at.say.done(
            &applied,
            format!("Committed the restart of {app}: its instances reload release {release} in place."),
        );
        Ok(())
    }

    /// Also returns the release.
    async fn restart(&self, app: &str, owned: &Owned) -> Result<(Applied, u64), Failure> {
        let Owned { tenant, control, cell } = owned.clone();
        let status = control.app_status(cell).await?;
        if status.scale_max == 0 || (!status.is_started() && status.instances.is_empty()) {
            return Err(Failure::new(
                Exit::Conflict,
                Code::Stopped,
                format!("{app} is stopped, so it cannot be restarted"),
            )
            .next(format!("start it: bocage scale {app} --min 1 --max {}", status.scale_max.max(1))));
        }
        let mut intent = Intent::default();
        intent.restarts = true;
        let Updated { applied, generation, .. } = if tenant.delegation.is_some() {
            secrets::repeat(&control, &tenant, cell, intent).await?
        } else {
            secrets::update(&control, &tenant, cell, intent, |before| secrets::decrypt(&tenant, app, before)).await?
        };
        let release = status.releases.iter().find(|it| it.current).map_or(0, |it| it.number);
        if !self.no_wait {
            // With volumes the old containers have stopped, and the cause may be in their files.
            let advise = |it: Failure| {
                if it.code() == Code::NotRunning && !status.volumes.is_empty() {
                    it.next(rescue::advice(app))
                } else {
                    it
                }
            };
            rollout::until_live(&control, cell, Change::Restart(generation)).await.map_err(advise)?;
            if let Ok(now) = control.app_status(cell).await
                && now.health.state() == HealthState::Degraded
            {
                crate::say::warning(bocage_client::status::verdict(&now));
            }
        }
        Ok((applied, release))
    }
}
