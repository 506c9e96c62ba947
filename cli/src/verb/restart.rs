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
    failure::Failure,
    group::Group,
    invocation::Invocation,
    regroup::secrets::check_restartable,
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
        let group = Group::settled(&owned).await?.filter(Group::is_split);
        let status = owned.control.app_status(owned.cell).await?;
        check_restartable(&status)?;
        let restarted = match &group {
            Some(group) => Box::pin(group.restart(!self.no_wait)).await,
            None => self.restart(&owned).await,
        };
        // With volumes the old containers have stopped, and the cause may be in their files.
        let applied = restarted.map_err(|failure| {
            if failure.code() == Code::NotRunning && !status.volumes.is_empty() {
                failure.next(rescue::advice(app))
            } else {
                failure
            }
        })?;
        if !self.no_wait
            && let Ok(now) = owned.control.app_status(owned.cell).await
            && now.health.state() == HealthState::Degraded
        {
            crate::say::warning(bocage_client::status::verdict(&now));
        }
        let release = status.releases.iter().find(|it| it.current).map_or(0, |it| it.number);
        at.say.done(
            &applied,
            format!("Committed the restart of {app}: its instances reload release {release} in place."),
        );
        Ok(())
    }

    async fn restart(&self, Owned { tenant, control, cell }: &Owned) -> Result<Applied, Failure> {
        let mut intent = Intent::default();
        intent.restarts = true;
        let Updated { applied, generation, .. } = if tenant.delegation.is_some() {
            secrets::repeat(control, tenant, *cell, intent).await?
        } else {
            secrets::update(control, tenant, *cell, intent, |before| secrets::decrypt(tenant, &self.app, before))
                .await?
        };
        if !self.no_wait {
            rollout::until_live(control, *cell, Change::Restart(generation)).await?;
        }
        Ok(applied)
    }
}
