//! A deploy without a manifest replaces an app's content, and keeps its settings.

use bocage_protocol::{app::Kind, capacity::Capabilities, cell::Release, manifest::Manifest, placement::Policy};
use bocage_workload::{App, MountSource, Options, ReleaseCommand};

use super::{
    Parts, Project,
    containers::{Draft, Origin},
    room_for, single,
};
use crate::{
    failure::Failure,
    project::existing::Existing,
    say::{self, Say},
};

impl Project {
    /// Returns what cannot be kept. Each completes "this deploy".
    pub fn inherit(&mut self, existing: &Existing, say: Say) -> Result<Vec<String>, Failure> {
        let app = &existing.full.status.app;
        let old = match &existing.release {
            _ if self.has_manifest() => return Ok(Vec::new()),
            // The cell rejects the release.
            Some(old) if old.policy.is_bucket() => return Ok(Vec::new()),
            Some(old) => old,
            None => {
                say::warning(format!(
                    "this node is too old to show the settings of {app}, so they return to the defaults"
                ));
                return Ok(Vec::new());
            }
        };
        say.step(format!("there is no manifest, so {app} keeps its settings"));
        let (kind, manifest) = match &mut self.parts {
            Parts::Component(package) => (Kind::Component, &mut package.manifest),
            Parts::Site(found) => (Kind::Site, &mut found.manifest),
            Parts::Containers(manifest, _) => (Kind::Container, manifest),
        };
        let old_kind = Kind::of(&old.workload, &old.policy);
        keep_settings(manifest, old, kind == old_kind);
        let loss = match (&mut self.parts, &existing.contents) {
            _ if kind != old_kind => Some(format!("replaces a {} with a {}", old_kind.name(), kind.name())),
            (Parts::Component(_), _) => None,
            (_, None) => {
                say::warning(
                    "this node is too old to show the app's [site] or [container] settings, which are not kept",
                );
                (!old.policy.volumes.is_empty()).then(|| "unmounts the app's volumes".into())
            }
            (Parts::Site(found), Some(contents)) => {
                found.spa = contents.spa;
                None
            }
            (Parts::Containers(_, draft), Some(contents)) => contents
                .containers
                .as_ref()
                .and_then(|it| draft.keep(it, contents.options.clone().unwrap_or_default()).err()),
        };
        if let Parts::Containers(manifest, draft) = &mut self.parts {
            let derived = Capabilities::AMD64 | Capabilities::ARM64 | Capabilities::OUTBOUND;
            manifest.policy.needs = manifest.policy.needs.map(|it| it.without(derived));
            draft.reserve(&mut manifest.policy)?;
        }
        Ok(loss.into_iter().collect())
    }
}

fn keep_settings(manifest: &mut Manifest, old: &Release, is_same_kind: bool) {
    let mut policy = Policy { needs: manifest.policy.needs, ..old.policy.clone() };
    for kept in [Capabilities::BUCKET_ACCESS, Capabilities::VOLUME, Capabilities::NETWORK, Capabilities::PUBLIC_TCP] {
        if old.policy.instance_needs().contains(kept) {
            policy.needs = Some(policy.needs.unwrap_or(Capabilities::COMPONENT) | kept);
        }
    }
    if let Some((_, size_bytes)) = old.workload.stored().filter(|_| old.policy.uses_blobs()) {
        policy.replica.disk_bytes = policy.replica.disk_bytes.saturating_sub(room_for(size_bytes));
    }
    if !is_same_kind {
        (policy.instance, policy.scale, policy.cron) = (manifest.policy.instance, manifest.policy.scale, Vec::new());
    }
    (manifest.policy, manifest.env, manifest.domains) = (policy, old.env.clone(), old.domains.clone());
}

impl Draft {
    /// Puts the new image into the app's only service.
    fn keep(&mut self, old: &App, options: Options) -> Result<(), String> {
        let ([service], Origin::Manifest(container)) = (&old.services[..], &self.origin) else {
            let names: Vec<_> = old.services.iter().map(|it| &it.name[..]).collect();
            return Err(format!(
                "replaces the services {} with one container that has none of their settings",
                names.join(", ")
            ));
        };
        self.origin = Origin::Kept { port: container.port, exposed: service.image.config.exposed_ports.clone() };
        self.images = std::mem::take(&mut self.images).into_values().map(|it| (service.name.clone(), it)).collect();
        self.platform = Some(service.image.architecture.clone()).filter(|it| !it.is_empty());
        // A Procfile belongs to the content, so its release line is not inherited.
        let from_procfile = self.app.release_command.take();
        (self.app, self.options) = (old.clone(), options);
        self.app.release_command.take_if(|release| single::is_from_procfile(release));
        if let Some(release) = from_procfile {
            self.app.release_command = Some(ReleaseCommand { service: service.name.clone(), ..release });
        }
        // These are part of the previous release's content.
        self.options.seeds.clear();
        let shipped = self.app.services[0].mounts.extract_if(.., |it| matches!(it.source, MountSource::Files(_)));
        let targets: Vec<_> = shipped.map(|mount| mount.target).collect();
        for service in self.options.services.values_mut() {
            service.mounts.retain(|target, _| !targets.contains(target));
        }
        if targets.is_empty() { Ok(()) } else { Err(format!("drops the files mounted at {}", targets.join(", "))) }
    }
}
