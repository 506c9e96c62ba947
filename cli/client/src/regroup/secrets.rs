//! A group has one set of secrets. The main app holds all, and each tier a copy of those that its services may see.

use bocage_api::{
    app::{AppStatus, Applied},
    words::Code,
};
use bocage_protocol::{
    cell::{Secrets, rollout::Intent},
    internal::group_operation::Kind,
};

use super::plan::{Act, Changed, MAIN, Plan};
use crate::{
    authority::Owned,
    failure::{Exit, Failure},
    group::{Group, Member},
    invocation::Invocation,
    rollout::{self, Change},
    secrets::{self, TRIES_MAX, Updated, Values, encryption},
};

/// The app that holds this one's secrets: its main app, or itself.
pub async fn holder(at: &Invocation, name: &str) -> Result<Owned, Failure> {
    let app = Owned::find(at, name).await?;
    let Some(Group { main, .. }) = Group::above(&app).await? else { return Ok(app) };
    at.say.step(format!("{name} shares the secrets of {}", main.name));
    Ok(main.app)
}

/// Changes the secrets of an app and its tiers, and waits for their restarts. If one fails, all keep the old values.
pub async fn change(
    app: &Owned,
    mut change: impl FnMut(&Secrets) -> Result<Values, Failure>,
) -> Result<Updated, Failure> {
    let Owned { control, tenant, cell } = app;
    let mut tries = TRIES_MAX;
    while let Some(group) = Group::settled(app).await?.filter(|it| it.is_split() && tenant.delegation.is_none()) {
        tries -= 1;
        match Box::pin(group.change_secrets(&mut change)).await {
            Err(failure) if failure.code() == Code::Conflict && tries > 0 => {}
            result => return result,
        }
    }
    let updated = Box::pin(secrets::update(control, tenant, *cell, Intent::default(), change)).await?;
    Box::pin(rollout::until_live(control, *cell, Change::Secrets(updated.generation))).await.map(|_| updated)
}

/// Fails for an app that is not meant to run.
pub fn check_restartable(status: &AppStatus) -> Result<(), Failure> {
    if status.scale_max > 0 && (status.is_started() || !status.instances.is_empty()) {
        return Ok(());
    }
    let app = &status.app;
    Err(Failure::new(Exit::Conflict, Code::Stopped, format!("{app} is stopped, so it cannot be restarted"))
        .next(format!("start it: bocage scale {app} --min 1 --max {}", status.scale_max.max(1))))
}

impl Group {
    async fn change_secrets(
        &self,
        change: &mut impl FnMut(&Secrets) -> Result<Values, Failure>,
    ) -> Result<Updated, Failure> {
        let (Owned { control, tenant, cell }, mut plan) = (&self.main.app, Plan::of(Kind::Secrets, self).await?);
        let all = change(&secrets::fetch(control, tenant, *cell).await?)?;
        let holders = encryption::holders(&encryption::sealed(control, *cell).await?).len();
        plan.push(MAIN, None, Act::Secrets(all.clone()));
        for tier in self.listed() {
            if let Some(share) = tier.new_share(&all).await? {
                let part = plan.include(tier).await?;
                plan.push(part, Some(format!("copying the secrets to {}", tier.name)), Act::Secrets(share));
            }
        }
        let changed = plan.run(true).await?;
        Ok(Updated { applied: done(&changed), holders, generation: changed.revision.secrets })
    }

    /// It also copies the main app's secrets to a tier that has others.
    pub async fn restart(&self, waits: bool) -> Result<Applied, Failure> {
        let mut plan = Plan::of(Kind::Restart, self).await?;
        let Owned { control, tenant, cell } = &self.main.app;
        let all = match tenant.delegation {
            Some(_) => None,
            None => Some(secrets::current(control, tenant, *cell, &self.main.name).await?),
        };
        plan.push(MAIN, None, Act::Restart(all.clone()));
        for tier in self.listed() {
            let (part, name) = (plan.include(tier).await?, &tier.name);
            if let Some(all) = &all
                && let Some(share) = tier.new_share(all).await?
            {
                plan.push(part, Some(format!("copying the secrets to {name}")), Act::Secrets(share));
            } else if let Err(stopped) = check_restartable(&tier.app.control.app_status(tier.app.cell).await?) {
                control.say.step(stopped.what);
            } else {
                plan.push(part, Some(format!("restarting {name}")), Act::Restart(tier.secrets().await?));
            }
        }
        Ok(done(&plan.run(waits).await?))
    }

    /// The tiers that have other values than the main app.
    pub async fn secret_warnings(&self) -> Vec<String> {
        let all = self.main.secrets().await.ok().flatten().filter(|_| self.operation.is_none());
        let (Some(all), mut warnings) = (all, Vec::new()) else { return Vec::new() };
        for tier in self.listed() {
            if let Ok(Some(held)) = tier.secrets().await
                && held != tier.share(&all, &held)
            {
                let (tier, main) = (&tier.name, &self.main.name);
                warnings.push(format!("{tier} has other secrets than {main}.\nTo copy them: bocage restart {main}"));
            }
        }
        warnings
    }
}

impl Member {
    /// `None` without the key to them.
    pub async fn secrets(&self) -> Result<Option<Values>, Failure> {
        let Owned { control, tenant, cell } = &self.app;
        if tenant.delegation.is_some() {
            return Ok(None);
        }
        match Box::pin(secrets::current(control, tenant, *cell, &self.name)).await {
            Err(failure) if failure.code() == Code::Sealed => Ok(None),
            values => values.map(Some),
        }
    }

    /// A tier's share of the main app's secrets. `None` if it has that already.
    async fn new_share(&self, all: &Values) -> Result<Option<Values>, Failure> {
        let held = self.secrets().await?;
        let share = self.share(all, held.as_ref().unwrap_or(&Values::new()));
        Ok((held.as_ref() != Some(&share)).then_some(share))
    }

    fn share(&self, all: &Values, held: &Values) -> Values {
        self.record().share(all, &held.keys().cloned().collect::<Vec<_>>())
    }
}

fn done(changed: &Changed) -> Applied {
    Applied { index: changed.index, outcome: "done".into(), number: 0 }
}
