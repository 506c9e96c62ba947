//! Gives a restored main app its tiers, from the files in its release. Repeating it continues.

use std::{collections::BTreeMap, path::PathBuf};

use bocage_api::backup_format::RELEASE;
use bocage_blob::Owner;
use bocage_protocol::cell::rollout::Intent;
use bocage_task::bridge;

use super::{mesh::Import, placement::Placement};
use crate::{
    authority::Owned,
    bundle::attachments,
    ceiling, deployment,
    failure::{Exit, Failure},
    folders,
    group::{Group, Member, Record, record::Tier},
    project::{tier_files, used_secrets},
    streams,
};

impl Import<'_> {
    pub(super) async fn restore_tiers(&self, main: &Owned, placement: &Placement) -> Result<(), Failure> {
        if !Record::of(&self.release).has_tiers() {
            return Ok(());
        }
        let Some(group) = Group::of(main).await? else { return Ok(()) };
        let (record, mut missing) = (group.main.record(), Vec::new());
        for (index, tier) in record.tiers.iter().enumerate() {
            if !has_served(group.tier(&tier.app), &record.deploy).await? {
                missing.push((index, tier));
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        let (cache, failed) = (folders::images()?, |error| streams::failure("cannot unpack the release", &error));
        let scratch = std::fs::create_dir_all(&cache).and_then(|()| tempfile::tempdir_in(&cache)).map_err(failed)?;
        let (archive, folder) = (self.source.open(RELEASE, self.control.say).await?, scratch.path().to_owned());
        let files = bridge::consume(archive, move |input| attachments::unpack(input, &folder)).await.map_err(failed)?;
        for (index, tier) in missing {
            Box::pin(self.restore_tier(&group.main, (index, tier), &files, placement)).await.map_err(|failure| {
                let (app, services) = (&group.main.name, tier.services.join(", "));
                let what = format!("{app} has its data, but does not run {services}: {}", failure.what);
                Failure { exit: Exit::Partial, what, ..failure }
            })?;
        }
        Ok(())
    }

    async fn restore_tier(
        &self,
        main: &Member,
        (index, tier): (usize, &Tier),
        files: &BTreeMap<String, PathBuf>,
        placement: &Placement,
    ) -> Result<(), Failure> {
        let (control, tenant) = (self.control, self.tenant);
        let domains = [self.domains, &main.release().domains].concat();
        let package = tier_files::package(index, main.release(), &domains, files, Owner(tenant.id().0))?;
        let mut package = package.ok_or_else(|| {
            Failure::new(Exit::Partial, "incomplete", "its release is from before 0.4.0, and lacks that")
                .next(format!("deploy its compose file: bocage deploy --name {}", main.name))
        })?;
        let policy = &mut package.manifest.policy;
        placement.sharing.apply_to_jobs(policy);
        if self.release.policy.scale.max == 0 {
            (policy.scale.min, policy.scale.max) = (0, 0);
        }
        let mut intent = Intent::default();
        intent.file_secrets = self.source.capture.file_secrets();
        intent.ceiling = ceiling::quote(control, policy).await?;
        let used = used_secrets(&package.contents);
        let withheld = intent.file_secrets.iter().filter(|name| !used.contains(name)).cloned().collect();
        let record = Record { app: tier.app.clone(), withheld, ..main.record().clone() };
        record.store(&mut package.manifest.env);
        package.secrets = record.share(&self.secrets.iter().cloned().collect(), &[]);

        control.say.step(format!("restoring {}: {}", tier.app, tier.services.join(", ")));
        let started = async {
            let deployed = deployment::release(control, tenant, &package, intent).await?.deployed;
            let cell = deployed.cell.parse().expect("a node names cells by their ids");
            deployment::until_running(control, cell, deployed.release).await.map(drop)
        };
        started.await.map_err(|failure| failure.next("repeat this command, or deploy the compose file under that name"))
    }
}

async fn has_served(tier: Option<&Member>, deploy: &str) -> Result<bool, Failure> {
    let Some(Member { app, .. }) = tier.filter(|tier| tier.record().deploy == deploy) else { return Ok(false) };
    let full = app.control.full_status(app.cell).await?;
    Ok(full.status.scale_max == 0 || full.rollout.is_none_or(|rollout| !rollout.is_first))
}
