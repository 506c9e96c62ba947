//! Plans the tiers of a restored main app, from deleted ones or from the files in its release.

use std::{collections::BTreeMap, path::PathBuf};

use bocage_api::backup_format::RELEASE;
use bocage_blob::Owner;
use bocage_protocol::{cell::rollout::Intent, internal::group_operation::Kind};
use bocage_task::bridge;

use super::{
    mesh::Import,
    placement::Placement,
    source::{Origin, Source, scratch, unpack_failure},
};
use crate::{
    authority::Owned,
    bundle::attachments,
    ceiling, deletion,
    failure::{Exit, Failure},
    group::{Group, Member, Record, has_never_started, record::Tier},
    project::{tier_files, used_secrets},
    regroup::plan::{Act, NewRelease, Plan},
    secrets::Values,
};

impl Import<'_> {
    /// Has the nodes start the tiers once the main app serves. `None` leaves them to [`Self::finish_tiers`].
    pub(super) async fn order_tiers(&self, main: &Owned, placement: &Placement) -> Option<Plan> {
        let group = self.group(main).await.ok()?.filter(|group| group.operation.is_none())?;
        // The data matters more, so a tier that cannot be placed must not stop its copy.
        let mut plan = Box::pin(self.plan_tiers(&group, placement)).await.ok()?;
        (!plan.is_empty() && Box::pin(plan.hand_over()).await.ok()?).then_some(plan)
    }

    /// For a main app that serves. Repeating it continues.
    pub(super) async fn finish_tiers(
        &self,
        main: &Owned,
        ordered: Option<Plan>,
        placement: &Placement,
    ) -> Result<(), Failure> {
        let finish = async {
            if let Some(plan) = ordered {
                return plan.follow().await;
            }
            let has_tiers = Record::of(&self.release).has_tiers();
            let Some(group) = (if has_tiers { Group::settled(main).await? } else { None }) else { return Ok(()) };
            let plan = self.plan_tiers(&group, placement).await?;
            if plan.is_empty() { Ok(()) } else { plan.run(true).await.map(drop) }
        };
        Box::pin(finish).await.map_err(|failure| {
            let what = format!("{} has its data, but not all of its services run: {}", self.release.app, failure.what);
            let has_advice = failure.code == "incomplete";
            let failure = Failure { exit: Exit::Partial, what, ..failure };
            if has_advice {
                failure
            } else {
                failure.next("repeat this command, or deploy the compose file under that name")
            }
        })
    }

    /// Erases those that were created for a restore that has failed.
    pub(super) async fn discard_tiers(&self, main: &Owned) {
        for Member { app, .. } in self.group(main).await.ok().flatten().into_iter().flat_map(|group| group.tiers) {
            if app.control.full_status(app.cell).await.is_ok_and(|full| has_never_started(&full)) {
                // Otherwise it expires.
                let _ = deletion::purge(&app.control, &app.tenant, app.cell).await;
            }
        }
    }

    async fn group(&self, main: &Owned) -> Result<Option<Group>, Failure> {
        if Record::of(&self.release).has_tiers() { Group::of(main).await } else { Ok(None) }
    }

    /// For those that have not served.
    async fn plan_tiers(&self, group: &Group, placement: &Placement) -> Result<Plan, Failure> {
        let (record, mut plan) = (group.main.record(), Plan::of(Kind::Restore, group).await?);
        let (secrets, mut files) = (self.secrets.iter().cloned().collect(), None);
        let is_undelete = matches!(self.source.origin, Origin::Node { at_ms: None, .. });
        for (index, tier) in record.tiers.iter().enumerate() {
            if has_served(group.tier(&tier.app), &record.deploy).await? {
                continue;
            }
            if is_undelete && let Some(deleted) = group.deleted_with(&tier.app, &record.deploy).await? {
                Box::pin(plan.revive(&deleted, Some(&secrets), placement)).await?;
                continue;
            }
            let files = match &mut files {
                Some(files) => files,
                none => none.insert(self.unpack_release(&mut plan).await?),
            };
            let new = Box::pin(self.tier_release(&group.main, (index, tier), files, placement)).await?;
            let (part, services) = (plan.part(&tier.app, self.control, self.tenant), tier.services.join(", "));
            plan.push(part, Some(format!("restoring {}: {services}", tier.app)), Act::Release(Box::new(new)));
        }
        Ok(plan)
    }

    async fn unpack_release(&self, plan: &mut Plan) -> Result<BTreeMap<String, PathBuf>, Failure> {
        let (archive, scratch) = (self.source.open(RELEASE, self.control.say).await?, scratch()?);
        let folder = scratch.path().to_owned();
        plan.keep(scratch);
        let files = bridge::consume(archive, move |input| attachments::unpack(input, &folder)).await;
        files.map_err(|error| unpack_failure(&error))
    }

    async fn tier_release(
        &self,
        main: &Member,
        (index, tier): (usize, &Tier),
        files: &BTreeMap<String, PathBuf>,
        placement: &Placement,
    ) -> Result<NewRelease, Failure> {
        let domains = [self.domains, &main.release().domains].concat();
        let package = tier_files::package(index, main.release(), &domains, files, Owner(self.tenant.id().0))?;
        let mut package = package.ok_or_else(|| {
            Failure::new(
                Exit::Partial,
                "incomplete",
                format!("its release is from before 0.4.0, and lacks {}", tier.app),
            )
            .next(format!("deploy its compose file: bocage deploy --name {}", main.name))
        })?;
        let policy = &mut package.manifest.policy;
        placement.sharing.apply_to_jobs(policy);
        if self.release.policy.scale.max == 0 {
            (policy.scale.min, policy.scale.max) = (0, 0);
        }
        let mut intent = Intent::default();
        intent.file_secrets = self.source.capture.file_secrets();
        intent.ceiling = ceiling::quote(self.control, policy).await?;
        let used = used_secrets(&package.contents);
        let withheld = intent.file_secrets.iter().filter(|name| !used.contains(name)).cloned().collect();
        let record = Record { app: tier.app.clone(), withheld, ..main.record().clone() };
        record.store(&mut package.manifest.env);
        let secrets = Some(record.share(&self.secrets.iter().cloned().collect(), &[]));
        Ok(NewRelease { release: package.release(), content: Some(package.content), secrets, intent })
    }
}

impl Plan {
    /// Adds a step that brings back a deleted tier, with its share of the main app's secrets if those can be read.
    pub(crate) async fn revive(
        &mut self,
        deleted: &Member,
        main_secrets: Option<&Values>,
        placement: &Placement,
    ) -> Result<(), Failure> {
        let Owned { control, tenant, cell } = &deleted.app;
        let source = Box::pin(Source::of_app(control, tenant, *cell, None)).await?;
        let (content, scratch) = source.content(tenant, control.say).await?;
        self.keep(scratch);
        let (mut release, mut intent) = (source.capture.release.clone(), Intent::default());
        release.workload = content.workload();
        placement.apply(&mut release.policy)?;
        placement.sharing.apply(&mut release);
        intent.file_secrets = source.capture.file_secrets();
        intent.ceiling = ceiling::quote(control, &release.policy).await?;
        let held: Values = source.secrets.into_iter().collect();
        let names: Vec<_> = held.keys().cloned().collect();
        let secrets = Some(main_secrets.map_or(held, |all| deleted.record().share(all, &names)));
        let (part, new) = (
            self.part(&deleted.name, control, tenant),
            NewRelease { release, content: Some(content), secrets, intent },
        );
        self.push(part, Some(format!("undeleting {}", deleted.name)), Act::Release(Box::new(new)));
        Ok(())
    }
}

async fn has_served(tier: Option<&Member>, deploy: &str) -> Result<bool, Failure> {
    let Some(Member { app, .. }) = tier.filter(|tier| tier.record().deploy == deploy) else { return Ok(false) };
    let full = app.control.full_status(app.cell).await?;
    let is_stopped = full.status.scale_max == 0 && !has_never_started(&full);
    Ok(is_stopped || full.rollout.is_none_or(|rollout| !rollout.is_first))
}
