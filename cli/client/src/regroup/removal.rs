//! Deletes groups and tiers, and finds deleted ones again.

use bocage_api::app::Applied;
use bocage_protocol::internal::group_operation::Kind;

use super::{operation, plan::Plan};
use crate::{
    authority::Owned,
    billing::books,
    deleted, deletion,
    failure::{Exit, Failure},
    group::{Group, Member, Record, find},
    say,
};

/// Advice for a purge that a deleted app's nodes did not commit.
const WITHOUT_QUORUM: &str =
    "try again if most of its nodes return. Otherwise each erases its copy when it expires: bocage apps --deleted";

impl Plan {
    /// Deletes the tiers that are not in this record, once all steps have succeeded.
    pub(crate) fn retire_others(&mut self, group: &Group, record: &Record) -> Result<(), Failure> {
        for part in self.parts.iter_mut().filter(|part| group.tier(&part.name).is_some() && !record.lists(&part.name)) {
            if part.tenant.delegation.is_some() && group.staged.contains(&part.name) {
                continue;
            }
            if part.tenant.delegation.is_some() {
                let what = format!("this would delete {}, which a token cannot do; nothing was changed", part.name);
                return Err(Failure::new(Exit::Unauthorised, "unauthorised", what).next("use the tenant's key"));
            }
            part.is_surplus = true;
        }
        Ok(())
    }
}

/// Deletes an app after its tiers. The nodes finish that if the command is interrupted, unless a voter is too old.
pub async fn delete(app: &Owned, tiers: &[Member], purges: bool) -> Result<Applied, Failure> {
    let Owned { control, tenant, cell } = app;
    let (status, mut plan) =
        (control.app_status(*cell).await?, Plan::new(if purges { Kind::Purge } else { Kind::Delete }));
    if status.removed_ms.is_none() {
        deletion::prepare(app, &status).await?;
        if !tiers.is_empty()
            && let Some(main) = Member::read(app.clone()).await?
        {
            plan.include(&main).await?;
        }
    }
    let mut live = Vec::new();
    for tier in tiers {
        let status = tier.app.control.app_status(tier.app.cell).await?;
        if status.removed_ms.is_some() {
            delete_again(tier, purges).await?;
        } else if plan.parts.is_empty() {
            Box::pin(deletion::part(&tier.app, purges)).await?;
        } else {
            deletion::prepare(&tier.app, &status).await?;
            plan.include(tier).await?;
            live.push(tier);
        }
    }
    if live.is_empty() || !plan.has_operations() {
        for tier in live {
            Box::pin(deletion::part(&tier.app, purges)).await?;
        }
        return match deletion::submit(control, tenant, *cell, purges).await {
            Err(failure) if failure.is_passing() && status.removed_ms.is_some() => Err(failure.next(WITHOUT_QUORUM)),
            result => result,
        };
    }
    plan.commit_order().await?;
    if let Some(problem) = operation::until_ended(app, &plan.id(), false).await?.as_ref().and_then(operation::leftover)
    {
        return Err(Failure::new(Exit::Partial, "left-over", format!("{} is not deleted yet: {problem}", status.app))
            .next("repeat this command to delete the parts that answer"));
    }
    for tier in live {
        books::keep_final(control, tenant.id(), &tier.name).await;
    }
    Ok(Applied { index: plan.index, outcome: "done".into(), number: 0 })
}

/// A deleted tier may have lost its quorum for good, which must not keep the rest of its group.
async fn delete_again(tier: &Member, purges: bool) -> Result<(), Failure> {
    match Box::pin(deletion::part(&tier.app, purges)).await {
        Err(failure) if failure.is_passing() => {
            let (name, cell) = (&tier.name, tier.app.cell.short());
            say::warning(format!(
                "the deleted {name} stays until it expires: {}. If its nodes return: bocage rm {cell} --purge",
                failure.what
            ));
            Ok(())
        }
        result => result,
    }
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
    pub(crate) async fn revivable(&self, name: &str, deploy: &str) -> Result<Option<Member>, Failure> {
        if find(&self.main.app.control, &self.main.app.tenant, name).await?.is_some() {
            return Ok(None);
        }
        self.deleted_with(name, deploy).await
    }

    pub(crate) async fn deleted_with(&self, name: &str, deploy: &str) -> Result<Option<Member>, Failure> {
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
