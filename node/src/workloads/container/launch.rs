//! Starts a release in the runner.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bocage_container::{Launch, has_bucket};
use bocage_protocol::{
    app::{Controller as _, failure, release_command::ReleaseCommand},
    capacity::Capabilities,
    cell::{Description, rollout::Phase},
    codec,
    id::{ContentHash, TenantId},
    io::Start,
};
use bocage_workload::{App, Mount, MountSource, Restart, Service};
use tokio::time::sleep;

use super::{
    Containers, images,
    pod::{Label, Pod},
    runner::VolumeKey,
};
use crate::{
    instances::driver::{Failed, Prepared, Running, open_secrets},
    runtime::{LogLine, LogSink as _, Logs, Stream},
    settings::wall,
};

pub(super) struct Release {
    containers: Arc<Containers>,
    tenant: TenantId,
    launch: Launch,
    label: Label,
    /// The lock on the release command. An adopted pod may have taken it under an earlier daemon.
    may_hold_lock: bool,
}

/// Releases that differ only in policy or domains share a pod, so they cause no restart.
pub(super) fn pod_name(start: &Start) -> String {
    let given = ContentHash::of(&codec::encode(&(&start.workload, &start.env, start.secrets.word()))).to_string();
    format!("{}-{}-{}", start.instance.cell, start.instance.number, &given[..16])
}

/// The same without the secrets' generation, which a revert raises. The pod that never stopped serving then stays.
pub(super) fn contents(start: &Start) -> ContentHash {
    ContentHash::of(&codec::encode(&(&start.workload, &start.env, start.secrets.word().1)))
}

impl Release {
    pub(super) async fn new(containers: Arc<Containers>, app: &Description, start: &Start) -> Result<Self, Failed> {
        let mut secrets = open_secrets(start, &containers.host.apps.keys)?;
        let mut description = images::unpack(&containers, app, &start.workload).await?;
        let lacks = |mount: &Mount| matches!(&mount.source, MountSource::Secret(name) if secrets.iter().all(|it| it.0 != *name));
        let rollout = app.rollout();
        let may_follow = rollout.as_ref().is_none_or(|it| it.has_old_client || it.is_first);
        if may_follow && description.services.iter().flat_map(|service| &service.mounts).any(lacks) {
            // An older CLI sets its compose file's secrets right after the release, and that cancels this start.
            sleep(Duration::from_secs(10)).await;
        }
        let only_files = rollout.map(|it| it.file_secrets).unwrap_or_default();
        secrets.retain(|(name, _)| !only_files.contains(name) || is_mounted(&description, name));
        omit_unusable_secrets(&containers.host.logs, start, &description, &mut secrets);
        if !app.policy.instance_needs().contains(Capabilities::OUTBOUND) {
            description.outbound = Some(Vec::new());
        }
        let (cell, number) = (start.instance.cell, start.instance.number);
        let label = Label {
            cell,
            number,
            release: start.release,
            ingress: description.ingress.clone(),
            services: description.services.len(),
            contents: Some(contents(start)),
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
        Ok(Self { may_hold_lock: launch.app.release_command.is_some(), tenant: app.tenant, containers, launch, label })
    }

    /// Waits for the back-off after a failure, for another instance's release command, and for the volumes.
    pub(super) async fn await_turn(&mut self, app: &Description) -> Result<(), Failed> {
        if self.would_repeat_a_job(app) {
            return std::future::pending().await;
        }
        sleep(failure::back_off(app)).await;
        if self.launch.app.release_command.is_some() {
            let apps = &self.containers.host.apps;
            // A database without a volume starts empty in each pod.
            let is_per_pod = self.launch.app.services.len() > 1 && !app.policy.has_volumes();
            self.may_hold_lock = !is_per_pod && apps.next_task(app.cell, self.command()).await.is_some();
            self.launch.run_release_command = is_per_pod || self.may_hold_lock;
        }
        if app.policy.has_volumes() {
            self.containers.runner()?.volumes.await_usable(app).await?;
        }
        Ok(())
    }

    /// A failed rollout is not tried again if that would exceed a restart policy. The next order comes
    /// from the tenant, or from a revert.
    fn would_repeat_a_job(&self, app: &Description) -> bool {
        let is_limited = |it: &Service| matches!(it.restart, Restart::Never | Restart::OnFailure(Some(_)));
        failure::message(app).is_some()
            && app.rollout().is_some_and(|it| it.phase != Phase::Healthy)
            && self.launch.app.services.iter().any(is_limited)
    }

    const fn command(&self) -> ReleaseCommand {
        ReleaseCommand::new(self.label.number, self.label.release)
    }
}

#[async_trait]
impl Prepared for Release {
    async fn start(&mut self) -> Result<Arc<dyn Running>, Failed> {
        let (runner, launch) = (self.containers.runner()?, self.launch.clone());
        self.launch.run_release_command = false;
        runner.retiring.wait(self.label.instance(), |name| launch.volumes.is_some() || name == launch.pod).await;
        let pod = Pod::follow(runner, &self.containers.host.logs, launch.pod.clone(), self.label.clone());
        if has_bucket(&launch.env) {
            pod.attach(self.containers.buckets.clone(), self.tenant);
        }
        runner.pods.start(launch).await?;
        Ok(pod)
    }

    /// Lets the other instances start the release.
    async fn confirm(&self) {
        if self.may_hold_lock {
            let mut command = self.command();
            command.finished(());
            self.containers.host.apps.next_task(self.label.cell, command).await;
        }
    }
}

/// The runner rejects a binary secret that no service mounts, which would stop a failover, or a rollback to a release
/// from before the mount.
fn omit_unusable_secrets(logs: &Logs, start: &Start, app: &App, secrets: &mut Vec<(String, Vec<u8>)>) {
    let is_unusable = |(name, value): &mut (String, Vec<u8>)| {
        (value.contains(&0) || str::from_utf8(value).is_err()) && !is_mounted(app, name)
    };
    for (name, _) in secrets.extract_if(.., is_unusable) {
        let text = format!("the secret {name:?} is binary, so it is not set as a variable: mount it as a file");
        let (instance, release) = (start.instance, start.release);
        logs.line(LogLine { at: wall(), instance, release, stream: Stream::Stderr, text: text.into() });
    }
}

fn is_mounted(app: &App, secret: &str) -> bool {
    let mut mounts = app.services.iter().flat_map(|service| &service.mounts);
    mounts.any(|mount| matches!(&mount.source, MountSource::Secret(name) if name == secret))
}
