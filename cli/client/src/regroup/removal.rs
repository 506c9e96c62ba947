//! Deletes tiers, and finds deleted ones again.

use crate::{
    authority::Owned,
    deleted, deletion,
    failure::{Exit, Failure},
    group::{Group, Member, Record, find},
    restore::{self, Placement},
    say,
};

/// The tiers that are not in this record.
pub(super) fn surplus<'a>(group: Option<&'a Group>, record: &Record) -> Result<Vec<&'a Member>, Failure> {
    let tiers: Vec<_> = group.iter().flat_map(|it| &it.tiers).filter(|it| !record.lists(&it.name)).collect();
    let Some(tier) = tiers.iter().find(|it| it.app.tenant.delegation.is_some()) else { return Ok(tiers) };
    let what = format!("this would delete {}, which a token cannot do; nothing was changed", tier.name);
    Err(Failure::new(Exit::Unauthorised, "unauthorised", what).next("use the tenant's key"))
}

pub(super) async fn retire(tiers: &[&Member]) -> Result<(), Failure> {
    for Member { name, app, .. } in tiers {
        Box::pin(deletion::part(app, false)).await.map_err(|it| {
            Failure::new(Exit::Partial, &it.code, format!("the release is live, but {name} is left over: {}", it.what))
                .next(format!("delete it: bocage rm {name}"))
        })?;
        app.control.say.step(format!("deleted {name}"));
    }
    Ok(())
}

/// The tiers that go with this app. A purge also takes those that are deleted already.
pub async fn dependants(app: &Owned, purges: bool) -> Result<Vec<Member>, Failure> {
    let Some(group) = Group::reachable(app).await? else { return Ok(Vec::new()) };
    let mut tiers = Vec::new();
    // The live tiers belong to the cell that answers for the name.
    if find(&app.control, &app.tenant, &group.main.name).await?.is_none_or(|it| it.cell == app.cell) {
        tiers.extend(group.tiers.iter().rev().cloned());
        for (name, failure) in &group.silent {
            say::warning(format!("{name} stays: {}. Delete it later: bocage rm {name}", failure.what));
        }
    }
    for name in group.main.tier_names().iter().filter(|_| purges) {
        let is_ours = |it: &Member| group.main.release_of(&it.record().deploy).is_some();
        tiers.extend(group.deleted(name).await?.into_iter().filter(is_ours));
    }
    Ok(tiers)
}

/// Brings back the deleted tiers of an app that has been undeleted under its own name.
pub async fn revive_all(app: &Owned, placement: &Placement) -> Result<(), Failure> {
    let Some(group) = Group::of(app).await? else { return Ok(()) };
    let record = group.main.record();
    for name in record.tiers.iter().map(|tier| &tier.app) {
        let deleted = match group.tier(name) {
            None => group.revivable(name, &record.deploy).await?,
            // An interrupted command has left its copy open.
            Some(tier) if restore::operation::status(&tier.app).await?.is_some() => {
                group.deleted(name).await?.into_iter().find(|deleted| deleted.record().deploy == record.deploy)
            }
            Some(_) => None,
        };
        if let Some(deleted) = deleted {
            deleted.revive(&group.main, placement).await?;
        }
    }
    Ok(())
}

impl Group {
    /// The names of its present and former tiers, unless another app has one now.
    pub async fn billed_tiers(&self) -> Vec<String> {
        let (Owned { control, tenant, .. }, mut names) = (&self.main.app, Vec::new());
        for name in self.main.tier_names() {
            let is_ours = self.tier(&name).is_some() || self.silent.iter().any(|it| it.0 == name);
            if is_ours || matches!(find(control, tenant, &name).await, Ok(None)) {
                names.push(name);
            }
        }
        names
    }

    /// A deleted tier that last ran this deploy, if its name is free.
    pub(super) async fn revivable(&self, name: &str, deploy: &str) -> Result<Option<Member>, Failure> {
        if find(&self.main.app.control, &self.main.app.tenant, name).await?.is_some() {
            return Ok(None);
        }
        Ok(self.deleted(name).await?.into_iter().find(|it| it.record().deploy == deploy))
    }

    async fn deleted(&self, name: &str) -> Result<Vec<Member>, Failure> {
        let (Owned { control, tenant, .. }, mut found) = (&self.main.app, Vec::new());
        for it in deleted::list(control, tenant.id(), Some(name)).await?.iter().filter(|it| it.kept_until_ms.is_some())
        {
            let member = Member::read(Owned::new(control, tenant, it.cell)).await?;
            found.extend(member.filter(|it| it.is_tier_of(&self.main.name)));
        }
        Ok(found)
    }
}

impl Member {
    pub(super) async fn revive(&self, main: &Self, placement: &Placement) -> Result<(), Failure> {
        let Owned { control, tenant, cell } = &self.app;
        control.say.step(format!("undeleting {}", self.name));
        let live = Box::pin(restore::copy(control, tenant, *cell, &self.name, None, placement)).await?;
        let cell = live.cell.parse().expect("a node names cells by their ids");
        let copy = Self { app: Owned::new(control, tenant, cell), ..self.clone() };
        match main.secrets().await? {
            Some(all) => copy.follow(&all).await.map(drop),
            None => Ok(()),
        }
    }
}
