//! A group has one set of secrets. The main app holds all, and each tier a copy of those that its services may see.

use bocage_api::words::Code;
use bocage_protocol::cell::{Secrets, rollout::Intent};

use crate::{
    authority::Owned,
    failure::{Exit, Failure},
    group::{Group, Member},
    invocation::Invocation,
    rollout::{self, Change},
    secrets::{self, Updated, Values},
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
    let Some(group) = Group::of(app).await? else { return apply(app, change).await };
    let (old, mut new) = (group.main.secrets().await?, Values::new());
    let updated = apply(app, |before| change(before).inspect(|it| new.clone_from(it))).await?;
    let Err(failure) = group.spread(&new).await else { return Ok(updated) };
    let Some(old) = old else { return Err(failure) };
    app.control.say.step(format!("returning {} to its previous secrets", group.main.name));
    let undo = async {
        apply(app, |_| Ok(old.clone())).await?;
        group.spread(&old).await
    };
    Box::pin(undo).await.map_err(|problem| {
        let what = format!("{}\nThe change is not fully undone: {}", failure.what.trim_end(), problem.what);
        Failure::new(Exit::Partial, &failure.code, what).next("repeat the command with the value that you want")
    })?;
    Err(failure)
}

async fn apply(
    Owned { control, tenant, cell }: &Owned,
    change: impl FnMut(&Secrets) -> Result<Values, Failure>,
) -> Result<Updated, Failure> {
    let updated = Box::pin(secrets::update(control, tenant, *cell, Intent::default(), change)).await?;
    Box::pin(rollout::until_live(control, *cell, Change::Secrets(updated.generation))).await.map(|_| updated)
}

impl Group {
    /// The tiers that an interrupted change has left with other values.
    pub async fn secret_warnings(&self) -> Vec<String> {
        let (Ok(Some(all)), mut warnings) = (self.main.secrets().await, Vec::new()) else { return Vec::new() };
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

    async fn spread(&self, all: &Values) -> Result<(), Failure> {
        for tier in self.listed() {
            tier.follow(all).await?;
        }
        Ok(())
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

    /// Gives a tier its share of the main app's secrets. Returns whether that restarted it.
    pub async fn follow(&self, all: &Values) -> Result<bool, Failure> {
        let held = self.secrets().await?;
        let share = self.share(all, held.as_ref().unwrap_or(&Values::new()));
        if held.as_ref() == Some(&share) {
            return Ok(false);
        }
        self.app.control.say.step(format!("copying the secrets to {}", self.name));
        apply(&self.app, |_| Ok(share.clone())).await.map(|_| true)
    }

    fn share(&self, all: &Values, held: &Values) -> Values {
        self.record().share(all, &held.keys().cloned().collect::<Vec<_>>())
    }
}
