//! A pod from its first resource to the release of its last.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bocage_workload::{App, MountSource};
use futures::FutureExt;
use futures::future::join_all;
use tokio::process::Child;
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

use super::service::{KILL_TIMEOUT, Supervisor};
use super::{Pod, Purpose, Sandbox, admission, readiness, session};
use crate::api::Context;
use crate::holder::handle::Holder;
use crate::holder::{Container, Plan, Volume};
use crate::host::directory::remove_tree;
use crate::host::privilege::{IdRange, Mode};
use crate::host::queue::ShortQueue;
use crate::net::ingress::Ingress;
use crate::net::lease::Lease;
use crate::net::outbound;
use crate::server::Runner;
use crate::{Attached, Error, ErrorKind, Launch, PodSpec, Result, layers};

/// For volumes to flush. Without a quorum they never would.
const DETACH_TIMEOUT: Duration = Duration::from_secs(20);

/// Outlives the future that fills it, which may be dropped at any point.
#[derive(Default)]
struct Resources {
    layers: Option<layers::Pin>,
    ids: Option<IdRange>,
    volumes: Option<Arc<dyn Attached>>,
    holder: Option<Child>,
    /// Applied in the background, so that it does not delay the start.
    scratch_queue: Option<JoinHandle<Option<ShortQueue>>>,
}

/// Returns when nothing of the pod is left.
pub(crate) async fn run(runner: &Runner, pod: &Arc<Pod>, spec: PodSpec) {
    let mut resources = Resources::default();
    let life = AssertUnwindSafe(Box::pin(live(runner, pod, spec, &mut resources))).catch_unwind();
    match pod.kill.run_until_cancelled(life).await {
        None | Some(Ok(Ok(()))) => {}
        Some(Ok(Err(error))) => pod.fail(error),
        Some(Err(_)) => pod.fail(Error::host("the pod's supervisor panicked: see the runner's log")),
    }
    resources.release(pod).await;
    let (cgroups, prefix) = (runner.cgroups.clone(), pod.prefix.clone());
    let scratch = runner.directory.temporary().join(&prefix);
    let removed = spawn_blocking(move || {
        cgroups.remove(&prefix);
        remove_tree(&scratch)
    });
    if let Ok(Err(error)) = removed.await {
        tracing::warn!(pod = pod.name, %error, "cannot remove scratch space");
    }
    // Only the first line: the rest is the tenant's output.
    let failure = pod.state.borrow().failure.as_ref().and_then(|it| it.message.lines().next().map(String::from));
    tracing::info!(pod = pod.name, failure, "pod removed");
}

async fn live(runner: &Runner, pod: &Arc<Pod>, spec: PodSpec, resources: &mut Resources) -> Result<()> {
    let Some(sandbox) = pod.stop.run_until_cancelled(build(runner, pod, spec, resources)).await else {
        return Ok(());
    };
    let sandbox = &*sandbox?;
    let holder = resources.holder.as_mut().expect("the sandbox has a holder");
    tokio::select! {
        biased;
        _ = holder.wait() => Err(Error::host("the process that holds the pod's namespaces was killed")),
        () = supervise(sandbox) => Ok(()),
    }
}

/// Returns when the pod is stopping and its services have stopped.
async fn supervise(sandbox: &Sandbox) {
    let pod = &sandbox.pod;
    if pod.purpose == Purpose::Rescue {
        pod.state.send_modify(|state| state.ready = true);
        return pod.stop.cancelled().await;
    }
    let services = join_all((0..sandbox.plan.services().len()).map(|index| Supervisor::new(sandbox, index).run()));
    futures::future::join(services, pod.stop.run_until_cancelled(readiness::decide(sandbox))).await;
}

async fn build(runner: &Runner, pod: &Arc<Pod>, spec: PodSpec, resources: &mut Resources) -> Result<Arc<Sandbox>> {
    let PodSpec { launch, options, .. } = spec;
    resources.layers = Some(runner.layers.pin(&launch.owner, &options.layers(&launch.app))?);
    let id_base = resources.ids.insert(IdRange::claim(runner.mode)?).base;
    if let Some(key) = &launch.volumes {
        resources.volumes = Some(attach(runner, pod, key, id_base).await?);
    }
    let lease = Lease(resources.volumes.clone());
    lease.held().await;
    let plan = Plan {
        containers: containers(pod, &launch),
        mode: runner.mode,
        id_base,
        runtime: runner.config.runtime.clone(),
        cgroups: runner.cgroups.clone(),
        layers: runner.layers.directory_of(&launch.owner),
        scratch: runner.directory.temporary().join(&pod.prefix),
        volumes: resources.volumes.as_deref().map(|it| volumes(&launch.app, it)).transpose()?.unwrap_or_default(),
        is_rescue: pod.purpose == Purpose::Rescue,
        launch,
        options,
        pool: format!("{}pool", pod.prefix),
        redactor: pod.redactor.clone(),
    };
    let (holder, child) = Holder::spawn(&pod.name).await.or_cannot("start the pod")?;
    resources.holder = Some(child);
    for (service, note) in holder.prepare(&plan).await? {
        pod.log.note(service, &note);
    }
    if runner.mode == Mode::Root {
        let (device, pod) = (holder.scratch_device().await?, pod.name.clone());
        let warn = move |error: &_| tracing::warn!(pod, %error, "cannot limit how much of the disk a pod takes");
        resources.scratch_queue = Some(spawn_blocking(move || ShortQueue::apply(device).inspect_err(warn).ok()));
    }
    for (name, volume) in &plan.volumes {
        if let (Some(attached), true) = (&resources.volumes, volume.is_new) {
            attached.mark_seeded(name).await.map_err(|error| Error::host(format!("volume {name:?}: {error}")))?;
        }
    }
    let sessions = Semaphore::new(session::SESSIONS_MAX);
    let sandbox = Arc::new(Sandbox { pod: pod.clone(), plan, holder, lease, ingress: Ingress::default(), sessions });
    outbound::start(&sandbox, &runner.config).await?;
    pod.sandbox.get_or_init(|| Arc::downgrade(&sandbox));
    Ok(sandbox)
}

async fn attach(runner: &Runner, pod: &Arc<Pod>, key: &str, id_base: u32) -> Result<Arc<dyn Attached>> {
    let volumes = runner.volumes.as_ref().ok_or_else(|| Error::host("this node's runner does not serve volumes"))?;
    let attached = volumes.attach(key, id_base).await;
    let attached = attached.map_err(|error| Error::host(format!("cannot attach the app's volumes: {error}")))?;
    let (watched, fenced) = (attached.clone(), pod.clone());
    pod.spawn(async move {
        watched.fenced().await;
        let reason = "the instance was fenced: it may no longer write to its volumes";
        fenced.log.note(0, &format!("{reason}; killing its services without a grace period"));
        fenced.fail(Error::new(ErrorKind::NotFound, reason));
        fenced.kill.cancel();
    });
    let (watched, replaced) = (attached.clone(), pod.clone());
    pod.spawn(async move {
        watched.stop_requested().await;
        replaced.log.note(0, "stopping, because a restore or import replaces its volumes");
        replaced.stop.cancel();
    });
    Ok(attached)
}

fn containers(pod: &Pod, launch: &Launch) -> Vec<Container> {
    let services = launch.app.services.iter().enumerate();
    let release = launch.app.release_command.as_ref().filter(|_| launch.run_release_command).and_then(|release| {
        let (index, service) = services.clone().find(|(_, service)| service.name == release.service)?;
        Some((index, service.arguments(Some(&release.command))))
    });
    let all = services.map(|(index, service)| (index, service.arguments(None))).chain(release).enumerate();
    all.map(|(index, (service, arguments))| Container { id: pod.container_id(index), service, arguments }).collect()
}

fn volumes(app: &App, attached: &dyn Attached) -> Result<BTreeMap<String, Volume>> {
    let mut volumes = BTreeMap::new();
    for mount in app.services.iter().flat_map(|service| &service.mounts) {
        if let MountSource::Volume(name) = &mount.source {
            let path = attached.path(name).ok_or_else(|| admission::undeclared_volume(name))?;
            volumes.insert(name.clone(), Volume { path, is_new: attached.is_new(name) });
        }
    }
    Ok(volumes)
}

impl Resources {
    async fn release(&mut self, pod: &Pod) {
        pod.stop.cancel();
        pod.disconnect.cancel();
        let volumes = self.volumes.as_deref();
        if let Some(holder) = &mut self.holder {
            let _ = holder.start_kill();
            // It can be reaped only after every other process of its namespace.
            finish(pod, volumes, KILL_TIMEOUT, holder.wait()).await;
        }
        if let Some(attached) = volumes {
            finish(pod, volumes, DETACH_TIMEOUT, async { attached.detach().await }).await;
        }
        if let Some(applying) = self.scratch_queue.take() {
            let queue = applying.await;
            let _ = spawn_blocking(|| drop(queue)).await;
        }
    }
}

/// Waits for a step that stalled volumes can block, and aborts them if it takes too long or the pod is killed.
async fn finish(pod: &Pod, volumes: Option<&dyn Attached>, patience: Duration, step: impl Future) {
    tokio::pin!(step);
    if pod.kill.run_until_cancelled(timeout(patience, &mut step)).await.is_some_and(|it| it.is_ok()) {
        return;
    }
    if let Some(volumes) = volumes {
        volumes.abort();
    }
    if timeout(DETACH_TIMEOUT, step).await.is_err() {
        tracing::warn!(pod = pod.name, "gave up waiting for a pod's processes or volumes");
    }
}
