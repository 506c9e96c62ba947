//! Containers, which run in the privileged [`runner`] process.
//!
//! `launch` turns a release into a `pod`, from the layers that `images` has the runner unpack, and `update` lets it
//! keep the unchanged services of the last one. `volumes` connects the runner's volume service to each app's cell.
//! `census` watches the pods' services, and `liveness` the runner and that service. `values` fills in secrets and the
//! app's `origin`, and `hairpin` serves a pod's calls to that.

mod launch;
pub(crate) mod update;
pub(crate) mod images;
mod values;
pub(crate) mod origin;
mod exposure;
mod hairpin;
mod private;
mod traffic;
mod census;
mod liveness;
pub(crate) mod rescue;
pub(crate) mod pod;
mod volumes;
pub mod runner;

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use async_trait::async_trait;
use bocage_container::{ErrorKind, has_bucket};
use bocage_protocol::{
    capacity::Capabilities,
    cell::{Description, InstanceState, data::DataReport},
    id::{CellId, InstanceId, TenantId},
    io::Start,
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use self::{
    census::Census,
    launch::{Release, pod_name, pods_of},
    liveness::Liveness,
    origin::Origins,
    pod::{Label, Pod, Retiring},
    update::Loans,
    volumes::Volumes,
};
use super::bucket::Buckets;
use crate::{
    apps::Host,
    instances::{
        Instances,
        driver::{Driver, Failed, Missing, Prepared, Running},
    },
    leaving::Leaving,
    network::Connections,
    runtime::{BoxError, LogLine, LogSink as _, Stream},
    settings::{Hosting, wall},
};

/// A runner that takes longer to answer counts as down.
const INFO_MAX: Duration = Duration::from_secs(10);
const AGAIN: Duration = Duration::from_secs(30);

pub(crate) struct Containers {
    host: Arc<Host>,
    instances: Arc<Instances>,
    buckets: Arc<Buckets>,
    connections: Arc<Connections>,
    runner: Option<Runner>,
    origins: Origins,
    edge: OnceLock<(Weak<bocage_edge::Entry>, Leaving)>,
}

/// Clients of the runner's two sockets.
pub(crate) struct Runner {
    pub(crate) pods: bocage_container::Client,
    pub(crate) volumes: Volumes,
    retiring: Retiring,
    loans: Loans,
    liveness: Liveness,
    pub(crate) census: watch::Sender<Census>,
}

impl Runner {
    /// Asks about a group that does not exist, so that no slow replica delays the answer.
    pub(crate) async fn has_volume_service(&self, within: Duration) -> bool {
        use bocage_volume::{Error, GroupId};
        matches!(timeout(within, self.volumes.client.status(GroupId([0; 32]))).await, Ok(Err(Error::NotFound(_))))
    }

    /// Has every app's data report reviewed when either process falls silent or returns.
    async fn detect_failures(&self, host: &Host) {
        let changed = |process: &'static str| {
            move |is_silent: bool| {
                tracing::info!("the {process} {}", if is_silent { "does not answer" } else { "answers again" });
                host.apps.changed(None);
            }
        };
        tokio::join!(
            self.liveness.runner.run(|| async { self.pods.info().await.is_ok() }, changed("runner")),
            self.liveness.volume_service.run(|| self.has_volume_service(INFO_MAX), changed("volume service")),
        );
    }
}

pub(crate) fn needing_runner() -> Capabilities {
    Capabilities::AMD64 | Capabilities::ARM64 | Capabilities::VOLUME | Capabilities::CONTAINER_OPTIONS
}

#[async_trait]
impl Driver for Containers {
    async fn prepare(
        self: Arc<Self>,
        app: &Arc<Description>,
        start: &Start,
        serving: Option<&dyn Running>,
        is_running: bool,
    ) -> Result<Box<dyn Prepared>, Failed> {
        let serving = serving.and_then(Pod::behind);
        let mut release = Release::new(self, app, start, serving).await?;
        if !is_running {
            release.await_turn(app).await?;
            release.consider_update(serving).await?;
        }
        Ok(Box::new(release))
    }

    async fn adopt(self: Arc<Self>, start: &Start) -> Option<(Arc<dyn Running>, u64)> {
        let ready = self.pods(start.instance).await.into_iter().filter(|(_, _, is_ready)| *is_ready);
        let (name, label, _) =
            ready.max_by_key(|(name, label, _)| (name.starts_with(&pod_name(start)), label.release))?;
        let release = label.release;
        let pod = Pod::follow(&self, self.runner.as_ref()?, name, label);
        if has_bucket(&start.env) {
            pod.attach(self.buckets.clone(), start.tenant);
        }
        Some((pod, release))
    }

    async fn stop_strays(&self, instance: InstanceId, serving: Option<&dyn Running>, wanted: Option<&Start>) {
        let Some(runner) = &self.runner else { return };
        let serving = serving.and_then(Pod::behind).map(|pod| pod.name.clone());
        let app = self.host.apps.get(instance.cell).await;
        let mut cancelled_updates = BTreeSet::new();
        for (name, label, _) in self.pods(instance).await {
            let is_wanted = wanted.is_some_and(|start| name.starts_with(&pod_name(start)))
                && app.as_ref().and_then(|app| label.is_outdated(&self.origins, app)) != Some(true);
            if !is_wanted && serving.as_ref() != Some(&name) {
                if serving.is_some() && label.updates == serving {
                    cancelled_updates.insert(name.clone());
                }
                let client = runner.pods.clone();
                runner.retiring.add(instance, name.clone(), async move { drop(client.stop(&name).await) });
            }
        }
        // Until they are gone, the pod that serves may lack services.
        runner.retiring.wait(instance, |name| cancelled_updates.contains(name)).await;
    }

    async fn kill(&self, instance: InstanceId) {
        let Some(runner) = &self.runner else { return };
        for (name, ..) in self.pods(instance).await {
            if let Err(error) = runner.pods.kill(&name).await {
                tracing::warn!(pod = name, %error, "cannot kill a pod");
            }
        }
    }

    async fn report(&self, app: &Description) -> Option<DataReport> {
        if !app.policy.has_volumes() {
            return None;
        }
        Some(volumes::report::of(self.runner.as_ref(), app).await)
    }

    async fn is_fetching_history(&self, app: &Description) -> bool {
        let Some(runner) = self.runner.as_ref().filter(|_| app.policy.has_volumes()) else { return false };
        let asked =
            bocage_volume::internal::is_fetching_history(&runner.volumes.client, bocage_volume::GroupId(app.cell.0));
        matches!(timeout(INFO_MAX, asked).await, Ok(Ok(true)))
    }

    /// Unpacks the images now, so that a failover does not have to.
    async fn stand_by(&self, app: &Description) -> Option<Duration> {
        let (me, workload) = (self.host.apps.me, &app.release()?.workload);
        let runs_elsewhere = app.leases.iter().any(|it| it.node != me && it.state == InstanceState::Running);
        (app.policy.has_volumes() && runs_elsewhere && images::unpack(self, app, workload).await.is_err())
            .then_some(AGAIN)
    }

    async fn missing(&self) -> Option<Missing> {
        let info = timeout(INFO_MAX, self.runner.as_ref()?.pods.features()).await.ok().and_then(Result::ok);
        let has_volumes = info.as_ref().is_some_and(|it| it.info.volumes);
        let serves_volumes = has_volumes && self.runner.as_ref()?.has_volume_service(INFO_MAX).await;
        let is_outdated = info.as_ref().is_some_and(|it| !it.network);
        let provided = info.and_then(|it| {
            let optional = Capabilities::VOLUME.when(serves_volumes) | Capabilities::CONTAINER_OPTIONS.when(it.options);
            Some(Capabilities::containers(&it.info.architecture)? | optional)
        });
        let capabilities =
            needing_runner().without(provided.unwrap_or(Capabilities::NONE)) | Capabilities::NETWORK.when(is_outdated);
        Some(Missing { capabilities, is_down: provided.is_none() || has_volumes != serves_volumes })
    }

    fn name(&self) -> &'static str {
        "containers"
    }

    async fn run(self: Arc<Self>) {
        if let Some(runner) = &self.runner {
            tokio::join!(
                runner.volumes.run(),
                runner.detect_failures(&self.host),
                census::run(&runner.pods, &runner.census),
                self.stop_orphans(runner),
                images::collect_garbage(&self.host, runner)
            );
        }
    }
}

impl Containers {
    pub(super) fn new(
        host: Arc<Host>,
        instances: Arc<Instances>,
        buckets: Arc<Buckets>,
        connections: Arc<Connections>,
        settings: &Hosting,
        origins: Origins,
    ) -> Self {
        let runner = settings.runner.as_ref().map(|runner| host.folder.join(&runner.socket)).map(|socket| Runner {
            volumes: Volumes { host: host.clone(), client: bocage_volume::Client::new(runner::volume_socket(&socket)) },
            pods: bocage_container::Client::new(socket),
            retiring: Retiring::default(),
            loans: Loans::default(),
            liveness: Liveness::default(),
            census: watch::Sender::new(Census::new()),
        });
        host.provide(needing_runner().when(runner.is_some()));
        Self { host, instances, buckets, connections, runner, origins, edge: OnceLock::new() }
    }

    pub(crate) fn runner(&self) -> Result<&Runner, &'static str> {
        self.runner.as_ref().ok_or("this node runs no containers")
    }

    /// Removes an app's pods, volumes and unpacked layers from the runner.
    pub(crate) async fn erase(&self, cell: CellId, tenant: TenantId) -> Result<(), BoxError> {
        let has_volumes = volumes::record_path(&self.host, cell).try_exists()?;
        if self.runner.is_none() && !has_volumes {
            return Ok(());
        }
        let runner = self.runner()?;
        for (pod, _) in pods_of(&runner.pods, cell).await? {
            runner.pods.kill(&pod.pod).await?;
        }
        if has_volumes {
            runner.volumes.destroy(cell).await?;
        }
        Ok(runner.pods.erase_layers(&tenant.to_string(), images::layers_in_use(&self.host).await).await?)
    }

    /// Adds a line to an app's log.
    fn note(&self, instance: InstanceId, release: u64, text: String) {
        self.host.logs.line(LogLine { at: wall(), instance, release, stream: Stream::Stderr, text: text.into() });
    }

    /// An instance's pods, and whether each is ready.
    async fn pods(&self, instance: InstanceId) -> Vec<(String, Label, bool)> {
        let Some(runner) = &self.runner else { return Vec::new() };
        let all = pods_of(&runner.pods, instance.cell).await.unwrap_or_default().into_iter();
        all.filter(|(_, it)| it.instance() == instance).map(|(pod, it)| (pod.pod, it, pod.ready)).collect()
    }

    /// Stops pods whose leases ended while the daemon was down.
    async fn stop_orphans(&self, runner: &Runner) {
        let mut suspects = BTreeSet::new();
        loop {
            let before = std::mem::take(&mut suspects);
            for pod in runner.pods.list().await.unwrap_or_default() {
                if Label::of(&pod).is_some_and(|label| !self.instances.is_supervised(label.instance())) {
                    if before.contains(&pod.pod) {
                        let _ = runner.pods.stop(&pod.pod).await;
                    }
                    suspects.insert(pod.pod);
                }
            }
            sleep(AGAIN).await;
        }
    }
}

impl From<bocage_container::Error> for Failed {
    fn from(error: bocage_container::Error) -> Self {
        match error.kind {
            ErrorKind::App => Self::app(error.message),
            ErrorKind::Unreachable => {
                // The message has the socket's path, which concerns only the operator.
                tracing::warn!(%error, "a request to the runner failed");
                Self::host(census::RUNNER_DOWN)
            }
            ErrorKind::NotFound | ErrorKind::Refused | ErrorKind::Host => Self::host(error.message),
        }
    }
}
