//! A pod from its first resource to the release of its last.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};

use bocage_workload::internal::Changes;
use bocage_workload::{App, MountSource};
use futures::FutureExt;
use futures::future::join_all;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::base::apply_limits;
use super::resources::{DETACH_TIMEOUT, Resources};
use super::service::Supervisor;
use super::update::Inheritance;
use super::{Pod, Purpose, Sandbox, admission, layout, readiness, session};
use crate::api::Context;
use crate::holder::handle::Holder;
use crate::holder::{Plan, Volume};
use crate::host::privilege::{IdRange, Mode};
use crate::host::queue::ShortQueue;
use crate::net::filter::Filter;
use crate::net::ingress::Ingress;
use crate::net::lease::Lease;
use crate::net::outbound;
use crate::server::Runner;
use crate::{Attached, Error, ErrorKind, PodSpec, Result, layers};

/// The pod that a new one updates, and how.
pub(crate) type Predecessor = (Arc<Sandbox>, Changes);

/// What a pod has taken besides its base's resources. It outlives the future that fills it.
#[derive(Default)]
struct Taken {
    layers: Option<layers::Pin>,
    sandbox: Option<Arc<Sandbox>>,
}

/// Returns when nothing of the pod is left.
pub(crate) async fn run(runner: &Runner, pod: &Arc<Pod>, spec: PodSpec, old: Option<Predecessor>) {
    let mut taken = Taken::default();
    let life = AssertUnwindSafe(Box::pin(live(runner, pod, spec, old, &mut taken))).catch_unwind();
    match pod.base.kill.run_until_cancelled(life).await {
        None | Some(Ok(Ok(()))) => {}
        Some(Ok(Err(error))) => pod.fail(error),
        Some(Err(_)) => {
            pod.fail(Error::host("the pod's supervisor panicked: see the runner's log"));
            // Its services are gone, and another member may count on them.
            pod.base.kill.cancel();
        }
    }
    pod.stop.cancel();
    leave(runner, pod, taken.sandbox.take()).await;
    // Only the first line: the rest is the tenant's output.
    let failure = pod.state.borrow().failure.as_ref().and_then(|it| it.message.lines().next().map(String::from));
    tracing::info!(pod = pod.name, failure, "pod removed");
}

async fn live(
    runner: &Runner,
    pod: &Arc<Pod>,
    spec: PodSpec,
    old: Option<Predecessor>,
    taken: &mut Taken,
) -> Result<()> {
    taken.layers = Some(runner.layers.pin(&spec.launch.owner, &spec.options.layers(&spec.launch.app))?);
    let mut resources = pod.base.resources.lock().await;
    let joined = match old {
        Some(old) => {
            // The holder should finish what it adds before it is told to remove it, unless the volumes hang.
            let abandoned = pod.stop.cancelled().then(|()| sleep(DETACH_TIMEOUT));
            tokio::select! {
                joined = join(runner, pod, spec, old, taken) => Some(joined),
                () = abandoned => None,
            }
        }
        None => pod.stop.run_until_cancelled(found(runner, pod, spec, &mut resources, taken)).await,
    };
    drop(resources);
    let (Some(inheritances), Some(sandbox)) = (joined.transpose()?, &taken.sandbox) else { return Ok(()) };
    pod.sandbox.get_or_init(|| Arc::downgrade(sandbox));
    tokio::select! {
        biased;
        () = sandbox.holder.exited() => Err(Error::host("the process that holds the pod's namespaces was killed")),
        () = supervise(sandbox, inheritances) => Ok(()),
    }
}

/// Returns when the pod is stopping and its services have stopped.
async fn supervise(sandbox: &Sandbox, mut inheritances: BTreeMap<usize, Inheritance>) {
    let pod = &sandbox.pod;
    if pod.purpose == Purpose::Rescue {
        pod.state.send_modify(|state| state.ready = true);
        return pod.stop.cancelled().await;
    }
    let supervisor = |index| Supervisor::new(sandbox, index).run(inheritances.remove(&index));
    let services = join_all((0..sandbox.plan.services().len()).map(supervisor));
    futures::future::join(services, pod.stop.run_until_cancelled(readiness::decide(sandbox))).await;
}

/// Creates the pod's base.
async fn found(
    runner: &Runner,
    pod: &Arc<Pod>,
    spec: PodSpec,
    resources: &mut Resources,
    taken: &mut Taken,
) -> Result<BTreeMap<usize, Inheritance>> {
    let id_base = resources.ids.insert(IdRange::claim(runner.mode)?).base;
    if let Some(key) = &spec.launch.volumes {
        resources.volumes = Some(attach(runner, key, id_base).await?);
    }
    let lease = Lease(resources.volumes.clone());
    watch_volumes(pod, &lease);
    lease.held().await;
    let mut plan = plan(runner, pod, spec, id_base);
    plan.volumes = lease.0.as_deref().map(|it| volumes(&plan.launch.app, it)).transpose()?.unwrap_or_default();
    layout::arrange(pod, &mut plan, None);
    let (holder, child) = Holder::spawn(&pod.name, &plan).await.or_cannot("start the pod")?;
    resources.holder = Some(child);
    apply_limits(&plan, plan.pool_bytes())?;
    pod.take_notes(holder.prepare(&plan).await?);
    *pod.base.filter.lock().await = Filter::of(&plan);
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
    let sandbox = taken.sandbox.insert(sandbox(pod, plan, holder, lease, Weak::new()));
    pod.base.add_member(outbound::start(sandbox, &runner.config).await?);
    Ok(BTreeMap::new())
}

/// Adds the pod to the base of the one that it updates.
async fn join(
    runner: &Runner,
    pod: &Arc<Pod>,
    spec: PodSpec,
    (old, changes): Predecessor,
    taken: &mut Taken,
) -> Result<BTreeMap<usize, Inheritance>> {
    if old.pod.stop.is_cancelled() {
        return Err(old.pod.stopped());
    }
    watch_volumes(pod, &old.lease);
    let mut plan = plan(runner, pod, spec, old.plan.id_base);
    let seeded =
        |(name, volume): (&String, &Volume)| (name.clone(), Volume { path: volume.path.clone(), is_new: false });
    plan.volumes = old.plan.volumes.iter().map(seeded).collect();
    layout::arrange(pod, &mut plan, Some((&old, &changes)));
    let is_pooled = |name: &str| [&old.plan, &plan].iter().any(|plan| plan.options.service(name).pools_memory);
    let extra = changes.extra_memory_bytes.iter().filter(|(name, _)| is_pooled(name)).map(|(_, bytes)| *bytes);
    let pool_bytes = extra.fold(plan.pool_bytes().max(old.plan.pool_bytes()), u64::saturating_add);

    let holder = old.holder.for_plan(&plan);
    let sandbox = taken.sandbox.insert(sandbox(pod, plan, holder, old.lease.clone(), Arc::downgrade(&old)));
    apply_limits(&sandbox.plan, pool_bytes)?;
    sandbox.lease.held().await;
    pod.take_notes(sandbox.holder.add(&sandbox.plan).await?);
    pod.base.add_member(outbound::start(sandbox, &runner.config).await?);
    pod.base.route().await?;
    old.appoint(sandbox)
}

/// Releases the base, or only what the other member does not use.
async fn leave(runner: &Runner, pod: &Pod, sandbox: Option<Arc<Sandbox>>) {
    let mut resources = pod.base.resources.lock().await;
    let Some(staying) = pod.base.remove_member(&pod.name) else {
        return std::mem::take(&mut *resources).release(runner, pod).await;
    };
    let Some(sandbox) = sandbox else { return };
    let tidy = async {
        let routed = pod.base.route().await;
        let removed = sandbox.holder.remove(&staying.plan).await;
        routed.and(removed).and(apply_limits(&staying.plan, staying.plan.pool_bytes()))
    };
    match pod.base.kill.run_until_cancelled(timeout(DETACH_TIMEOUT, tidy)).await {
        None | Some(Ok(Ok(()))) => {}
        Some(Ok(Err(error))) => tracing::warn!(pod = pod.name, %error, "cannot remove all of a pod"),
        Some(Err(_)) => tracing::warn!(pod = pod.name, "gave up waiting for a pod's removal"),
    }
    drop(resources);
    staying.reinstate().await;
}

/// Without containers and volumes.
fn plan(runner: &Runner, pod: &Pod, PodSpec { launch, options, .. }: PodSpec, id_base: u32) -> Plan {
    Plan {
        number: pod.base.next_number(),
        containers: Vec::new(),
        new_links: std::collections::BTreeSet::new(),
        mode: runner.mode,
        id_base,
        runtime: runner.config.runtime.clone(),
        cgroups: runner.cgroups.clone(),
        layers: runner.layers.directory_of(&launch.owner),
        scratch: runner.directory.temporary().join(&pod.base.prefix),
        volumes: BTreeMap::new(),
        is_rescue: pod.purpose == Purpose::Rescue,
        launch,
        options,
        pool: format!("{}pool", pod.base.prefix),
        redactor: pod.redactor.clone(),
    }
}

fn sandbox(pod: &Arc<Pod>, plan: Plan, holder: Holder, lease: Lease, old: Weak<Sandbox>) -> Arc<Sandbox> {
    let sessions = Semaphore::new(session::SESSIONS_MAX);
    Arc::new(Sandbox { pod: pod.clone(), plan, holder, lease, ingress: Ingress::default(), old, sessions })
}

async fn attach(runner: &Runner, key: &str, id_base: u32) -> Result<Arc<dyn Attached>> {
    let volumes = runner.volumes.as_ref().ok_or_else(|| Error::host("this node's runner does not serve volumes"))?;
    let attached = volumes.attach(key, id_base).await;
    attached.map_err(|error| Error::host(format!("cannot attach the app's volumes: {error}")))
}

fn watch_volumes(pod: &Arc<Pod>, lease: &Lease) {
    let Some(attached) = &lease.0 else { return };
    let (watched, fenced) = (attached.clone(), pod.clone());
    pod.spawn(async move {
        watched.fenced().await;
        let reason = "the instance was fenced: it may no longer write to its volumes";
        fenced.log.note(0, &format!("{reason}; killing its services without a grace period"));
        fenced.fail(Error::new(ErrorKind::NotFound, reason));
        fenced.base.kill.cancel();
    });
    let (watched, replaced) = (attached.clone(), pod.clone());
    pod.spawn(async move {
        watched.stop_requested().await;
        replaced.log.note(0, "stopping, because a restore or import replaces its volumes");
        replaced.stop.cancel();
    });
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
