//! What a deploy would run: its public port, limits and paths, and how it differs from the running release.

use std::{collections::BTreeMap, fmt::Write as _, path::Path};

use bocage_api::rollout::Contents;
use bocage_client::{
    buckets::{attach, storage::Account},
    control::{Control, hosts},
    difference::{self, Difference},
    failure::Failure,
    group::Group,
    project::{
        Project,
        existing::Existing,
        restarts::{Circumstances, Restarts, Side, predict},
        split::Split,
    },
    regroup::arrange::arrange,
    secrets,
    tenant::Tenant,
};
use bocage_protocol::{cell::Release, id::CellId, manifest::Manifest, network::Network, placement::Policy};
use bocage_workload::{MountSource, Service};
use serde::Serialize;

use super::Plan;
use crate::say;

#[derive(Serialize)]
pub(super) struct Outline {
    /// The images or files were read.
    pub(super) is_complete: bool,
    /// `SERVICE:PORT`. Null for a site or component, which is always public.
    public_port: Option<String>,
    /// A sentence for each route and public TCP port.
    addresses: Vec<String>,
    limits: Vec<Limit>,
    /// What all services together may write outside volumes. Null for a site or component.
    scratch_bytes: Option<u64>,
    paths: Vec<Mounted>,
    /// Null for a new app.
    changes: Option<Vec<Difference>>,
    /// Of a deployed container app, with the tiers that it has and keeps.
    restarts: Option<Restarts>,
    /// Why a deploy would fail.
    #[serde(skip)]
    pub(super) obstacle: Option<Failure>,
    #[serde(skip)]
    pub(super) split: Option<Split>,
}

#[derive(Serialize)]
struct Limit {
    service: Option<String>,
    memory_bytes: u64,
    cpu_millis: u64,
    /// `memory_bytes` is its part of a pool, all of which it may use.
    shares_memory: bool,
}

#[derive(Serialize)]
struct Mounted {
    service: String,
    path: String,
    /// What is written there outlasts a deploy and a failover.
    kept: bool,
    source: String,
}

impl Plan {
    /// Packages the project as a deploy would. If that is impossible or not wanted, it goes by the manifest alone.
    pub(super) async fn outline(
        &self,
        control: &Control,
        tenant: &Tenant,
        mut project: Project,
        existing: Option<&Existing>,
        group: Option<&Group>,
    ) -> Result<(Manifest, Outline), Failure> {
        let (mut manifest, (warnings, mut contents)) = (project.manifest().clone(), project.preview());
        let (bucket, given, mut workload) = (project.bucket.take(), project.secrets(), None);
        let (notes, generated) = (project.notes(), project.to_generate(existing));
        let (mut split, file_secrets, mut obstacle) = (project.split()?, project.file_secrets(existing), None);
        if self.no_pull && project.images().next().is_some() {
            say::warning("the images were not pulled, so a deploy may give further warnings");
        } else if !self.build && project.images().any(|it| matches!(it, bocage_image::Source::Build(_))) {
            say::warning("the images were not built, so a deploy may give further warnings: add --build to see them");
        } else {
            let packaged = async {
                project.check_exposure()?;
                project.package(tenant.id(), control.say).await
            };
            match packaged.await {
                Ok(it) => {
                    split = it.split.map(|it| *it);
                    (workload, manifest, contents) = (Some(it.content.workload()), it.manifest, it.contents);
                }
                Err(failure) => obstacle = Some(failure),
            }
        }
        if workload.is_none() {
            warnings.iter().for_each(say::warning);
            for note in notes {
                control.say.step(note);
            }
        }
        let mut own_contents = contents.clone();
        if let Some(split) = &mut split {
            arrange(control, tenant, split, existing, group).await?;
            split.services_into(&mut contents);
            let main = split.piece(split.main());
            manifest = main.manifest.clone();
            if workload.is_some() {
                let main = split.pack(main, bocage_blob::Owner(tenant.id().0))?;
                (workload, manifest, own_contents) = (Some(main.content.workload()), main.manifest, main.contents);
            }
        }
        bucket.iter().try_for_each(|bucket| attach::add_variables(bucket, &mut manifest))?;
        if let Some(bucket) = bucket.as_ref().filter(|_| tenant.delegation.is_none()) {
            obstacle = obstacle.or(attach::find(Account { control, tenant }, bucket, &manifest).await.err());
        }
        let mut outline = Outline::of(&manifest.policy, &contents, workload.is_some());
        outline.addresses = bocage_client::addresses::planned(&Network::of(&manifest.env));
        if let Some(existing @ Existing { release: Some(old), .. }) = existing {
            let Manifest { app, env, policy, domains, .. } = manifest.clone();
            let (workload, policy) =
                (workload.unwrap_or_else(|| old.workload.clone()), policy.keeping_volumes_of(&old.policy));
            let mut changes = difference::of_releases(old, &Release { app, workload, env, policy, domains });
            if let Some(old) = existing.contents.as_ref().filter(|_| outline.is_complete) {
                changes.extend(difference::of_contents(old, &contents));
            }
            changes.extend(of_tiers(group, split.as_ref()));
            let mut secrets = of_secrets(control, tenant, existing, &given).await?;
            secrets.extend(generated.into_keys().map(|name| (name, true)));
            changes.extend(secrets.iter().map(|(name, is_new)| Difference::hidden(format!("secrets.{name}"), *is_new)));
            if outline.is_complete && !changes.is_empty() && own_contents.containers.is_some() {
                let circumstances = Circumstances {
                    changed_secrets: &secrets.into_keys().collect::<Vec<_>>(),
                    file_secrets: &file_secrets,
                    has_volumes: old.policy.has_volumes(),
                    spare_memory_bytes: None,
                };
                let new = Side { contents: &own_contents, env: &manifest.env };
                let mut all = vec![restarts(control, existing.cell, &old.env, new, circumstances).await];
                for (split, part) in split.iter().flat_map(|split| split.tiers().iter().map(move |part| (split, part)))
                {
                    let Some(tier) = group.and_then(|group| group.tier(&part.app)) else { continue };
                    let mut package = split.pack(split.piece(part), bocage_blob::Owner(tenant.id().0))?;
                    bucket.iter().try_for_each(|bucket| attach::add_variables(bucket, &mut package.manifest))?;
                    let new = Side { contents: &package.contents, env: &package.manifest.env };
                    let circumstances = Circumstances { has_volumes: false, ..circumstances };
                    all.push(restarts(&tier.app.control, tier.app.cell, &tier.release().env, new, circumstances).await);
                }
                outline.restarts = all.into_iter().flatten().reduce(Restarts::and);
            }
            outline.changes = Some(changes);
        }
        Ok((manifest, Outline { obstacle, split, ..outline }))
    }
}

fn of_tiers(group: Option<&Group>, split: Option<&Split>) -> Vec<Difference> {
    let old = group.iter().flat_map(|it| &it.tiers).map(|it| (it.name.clone(), it.release().policy.clone()));
    let new =
        split.iter().flat_map(|split| split.tiers().iter().map(|it| (it.app.clone(), split.piece(it).manifest.policy)));
    difference::of_tiers(old.collect(), new.collect())
}

/// `None` if the app does not run, or its node is older than 0.4.0 and restarts everything.
async fn restarts(
    control: &Control,
    cell: CellId,
    old_env: &[(String, String)],
    new: Side<'_>,
    circumstances: Circumstances<'_>,
) -> Option<Restarts> {
    let node = hosts::of_container(control, cell, None).await.ok()?;
    let spare_memory_bytes = Some(control.probe(&format!("{node}/spare-memory")).await?);
    let contents: Contents = control.probe(&format!("/v1/cells/{cell}/contents")).await?;
    predict(Side { contents: &contents, env: old_env }, new, &Circumstances { spare_memory_bytes, ..circumstances })
}

/// Those that would change, and whether each is new.
async fn of_secrets(
    control: &Control,
    tenant: &Tenant,
    existing: &Existing,
    given: &BTreeMap<String, Vec<u8>>,
) -> Result<BTreeMap<String, bool>, Failure> {
    if given.is_empty() {
        return Ok(BTreeMap::new());
    }
    let old = secrets::current(control, tenant, existing.cell, &existing.full.status.app).await?;
    let changed = given.iter().filter(|(name, value)| old.get(*name) != Some(value));
    Ok(changed.map(|(name, _)| (name.clone(), !old.contains_key(name))).collect())
}

impl Outline {
    fn of(policy: &Policy, contents: &Contents, is_complete: bool) -> Self {
        let (app, instance) = (contents.containers.as_ref(), policy.instance);
        let services = || app.into_iter().flat_map(|app| &app.services);
        let whole = Limit {
            service: None,
            memory_bytes: instance.memory_bytes,
            cpu_millis: instance.cpu_millis,
            shares_memory: false,
        };
        let limit = |Service { name, limits, .. }: &Service| Limit {
            service: Some(name.clone()),
            memory_bytes: limits.memory_bytes,
            cpu_millis: limits.cpu_millis,
            shares_memory: contents.options.iter().filter_map(|it| it.services.get(name)).any(|it| it.pools_memory),
        };
        Self {
            is_complete,
            public_port: app.and_then(|it| it.ingress.as_ref()).map(|it| format!("{}:{}", it.service, it.port)),
            addresses: Vec::new(),
            limits: services().map(limit).chain(app.is_none().then_some(whole)).collect(),
            scratch_bytes: app.map(|it| it.scratch_bytes),
            paths: services().flat_map(|service| paths(service, policy)).collect(),
            changes: None,
            restarts: None,
            obstacle: None,
            split: None,
        }
    }

    pub(super) fn text(&self) -> String {
        let mut text = "\n".to_owned();
        let part_of = |service: Option<&String>| {
            self.split.as_ref()?.parts.iter().position(|it| service.is_some_and(|name| it.has(name)))
        };
        for Limit { service, memory_bytes, cpu_millis, shares_memory } in &self.limits {
            let beside = self.limits.iter().filter(|it| part_of(it.service.as_ref()) == part_of(service.as_ref()));
            let pool: Vec<_> = beside.filter(|it| it.shares_memory).map(|it| it.memory_bytes).collect();
            let memory = if *shares_memory && pool.len() > 1 {
                format!("{} of memory, shared by {} services", say::in_bytes(pool.iter().sum()), pool.len())
            } else {
                format!("{} of memory", say::in_bytes(*memory_bytes))
            };
            let _ = writeln!(
                text,
                "limits of {}: {memory}, {cpu_millis}m of CPU reserved",
                service.as_deref().unwrap_or("an instance")
            );
        }
        if let Some(scratch) = self.scratch_bytes.map(say::in_bytes) {
            text.extend(self.addresses.iter().flat_map(|line| [line, "\n"]));
            let none = if self.is_complete { "none" } else { "none, unless an image exposes one" };
            let name = if self.addresses.is_empty() { "public port" } else { "default HTTP port" };
            let _ = writeln!(text, "{name}: {}\n", self.public_port.as_deref().unwrap_or(none));
            let rows = self.paths.iter().map(|it| {
                [&it.service[..], &it.path, if it.kept { "yes" } else { "no" }, &it.source].map(say::printable)
            });
            let rest = ["all", "any other path", "no", &format!("scratch space, {scratch} in all")].map(String::from);
            text.push_str(&say::table(["SERVICE", "PATH", "KEPT", "SOURCE"], rows.chain([rest])));
        }
        if let Some(changes) = &self.changes {
            let scope = if self.is_complete { "" } else { ", apart from its content and services" };
            let _ = writeln!(text, "\n{} to the running release{scope}", say::counted(changes.len(), "change"));
            text.extend(changes.iter().map(|change| format!("  {change}\n")));
            text.extend(self.restarts.iter().map(Restarts::text));
        }
        text
    }
}

fn paths(service: &Service, policy: &Policy) -> Vec<Mounted> {
    let mounted = service.mounts.iter().map(|mount| {
        let source = match &mount.source {
            MountSource::Volume(name) => {
                let size = policy.volumes.iter().find(|it| it.name == *name).map_or(0, |it| it.size_bytes);
                format!("volume {name}, {}", say::in_bytes(size))
            }
            MountSource::Secret(name) => format!("secret {name}"),
            MountSource::Files(_) => "files of the release".into(),
            MountSource::Scratch => "scratch space".into(),
            MountSource::Tmpfs => "memory".into(),
        };
        (&mount.target, matches!(mount.source, MountSource::Volume(_)), source)
    });
    let is_bare = |path: &&String| !service.mounts.iter().any(|it| Path::new(path).starts_with(&it.target));
    let bare =
        service.image.config.volumes.iter().filter(is_bare).map(|path| (path, false, "the image's VOLUME".into()));
    let all = mounted.chain(bare);
    all.map(|(path, kept, source)| Mounted { service: service.name.clone(), path: path.clone(), kept, source })
        .collect()
}
