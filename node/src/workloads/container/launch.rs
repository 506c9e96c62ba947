//! Prepares a release for the runner.

use bocage_container::{ErrorKind, Launch};
use bocage_protocol::{
    cell::{Description, Workload},
    codec,
    id::ContentHash,
    io::Start,
    resources::Resources,
};
use bocage_workload::{APP_BYTES_MAX, APP_FILE, App, Mount, MountSource};
use tokio::io::AsyncReadExt as _;

use super::{Host, pod::Label, runner::VolumeKey};
use crate::sealing;

/// Why a release did not start.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failed {
    /// It would fail on any node.
    #[error("{0}")]
    App(String),
    #[error("{0}")]
    Host(String),
}

impl Failed {
    pub(super) fn host(error: impl std::fmt::Display) -> Self {
        Self::Host(format!("{error}"))
    }
}

impl From<&str> for Failed {
    fn from(message: &str) -> Self {
        Self::host(message)
    }
}

impl From<bocage_container::Error> for Failed {
    fn from(error: bocage_container::Error) -> Self {
        if error.kind == ErrorKind::App { Self::App(error.message) } else { Self::Host(error.message) }
    }
}

/// Releases that differ only in policy or domains share a pod, so they cause no restart.
pub(super) fn pod_name(start: &Start) -> String {
    let given = ContentHash::of(&codec::encode(&(&start.workload, &start.env, start.secrets.word()))).to_string();
    format!("{}-{}-{}", start.instance.cell, start.instance.number, &given[..16])
}

impl Host {
    pub(super) async fn description(&self, app: &Description, workload: &Workload) -> Result<App, Failed> {
        let (tree, mut bytes) = (self.tree(app.tenant, workload).await?, Vec::new());
        let file = self.read(app, &tree, APP_FILE).map_err(Failed::host)?;
        file.take(APP_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).await.map_err(Failed::host)?;
        App::decode(&bytes).map_err(|error| Failed::App(error.0))
    }

    /// The volumes that the current release mounts, if its description is here.
    pub(crate) async fn mounted_volumes(&self, app: &Description) -> Option<Vec<String>> {
        let services = self.description(app, &app.release()?.workload).await.ok()?.services;
        let name = |mount: Mount| if let MountSource::Volume(name) = mount.source { Some(name) } else { None };
        Some(services.into_iter().flat_map(|service| service.mounts).filter_map(name).collect())
    }

    /// Checks a release against what was reserved for it, and has the runner unpack its layers.
    pub(super) async fn unpack(&self, app: &Description, workload: &Workload) -> Result<App, Failed> {
        let description = self.description(app, workload).await?;
        let layers: Vec<_> = description.layers().into_iter().cloned().collect();
        let needed = Resources {
            cpu_millis: description.cpu_millis(),
            memory_bytes: description.memory_bytes(),
            disk_bytes: description.disk_bytes(),
        };
        if !app.policy.instance.covers(&needed) {
            return Err(Failed::App(format!("its services need {needed}, which the release does not reserve")));
        }
        let (pods, owner, tree) =
            (&self.runner()?.pods, app.tenant.to_string(), self.tree(app.tenant, workload).await?);
        let missing = pods.missing_layers(&owner, &layers).await?;
        for layer in &layers {
            if missing.contains(&layer.digest) {
                pods.import_layer(&owner, layer, self.read(app, &tree, &layer.path()).map_err(Failed::host)?).await?;
            }
        }
        Ok(description)
    }

    pub(super) async fn prepare(&self, app: &Description, start: &Start) -> Result<(Launch, Label), Failed> {
        let secrets = sealing::open_all(&start.secrets, &self.apps.keys).map_err(|_| super::orders::UNDECRYPTABLE)?;
        let mut description = self.unpack(app, &start.workload).await?;
        let lacks = |mount: &Mount| matches!(&mount.source, MountSource::Secret(name) if secrets.iter().all(|it| it.0 != *name));
        if description.services.iter().flat_map(|service| &service.mounts).any(lacks) {
            // A deploy sets its compose file's secrets right after the release, and that cancels this start.
            tokio::time::sleep(std::time::Duration::from_secs(10)).await;
        }
        if !app.policy.instance_needs().contains(bocage_protocol::capacity::Capabilities::OUTBOUND) {
            description.outbound = Some(Vec::new());
        }
        let (cell, number) = (start.instance.cell, start.instance.number);
        let label = Label {
            cell,
            number,
            release: start.release,
            ingress: description.ingress.clone(),
            services: description.services.len(),
        };
        let launch = Launch {
            pod: pod_name(start),
            label: serde_json::to_string(&label).map_err(Failed::host)?,
            owner: app.tenant.to_string(),
            app: description,
            env: start.env.clone(),
            secrets,
            run_release_command: false,
            volumes: app.policy.has_volumes().then(|| VolumeKey { cell, recovery: app.line, lease: number }.encode()),
        };
        Ok((launch, label))
    }
}
