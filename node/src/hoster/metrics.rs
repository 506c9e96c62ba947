//! Gauges that are measured on a scrape. `/metrics` needs no authentication, so by default none names an app or
//! a tenant.

use std::time::{Duration, Instant};

use bocage_container::ServiceState;
use bocage_protocol::{
    app::internal::Progress,
    command::{Command, NodeStatus, Reply},
    refusal::Refusal,
};
use bocage_task::blocking;
use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::{Metric, Registry},
};
use tokio::sync::Mutex;

use super::{Hoster, by_app::AppSeries, traffic, usage};
use crate::shares::ShareGauges;

/// Scrapes within this time share one measurement, which reads every app's description.
const FRESH: Duration = Duration::from_secs(2);

type Labelled = Family<[(&'static str, &'static str); 1], Gauge>;

pub(super) struct Gauges {
    measured: Mutex<Option<Instant>>,
    ready: Gauge,
    certificate_expiry: Gauge,
    replicas: Labelled,
    leaderless: Gauge,
    under_replicated: Gauge,
    instances: Labelled,
    health: Labelled,
    down: Gauge,
    draining: Gauge,
    paused: Gauge,
    evicting: Gauge,
    cpu: Labelled,
    memory: Labelled,
    disk: Labelled,
    disk_size: Gauge,
    disk_free: Gauge,
    blobs: Gauge,
    runner_down: Gauge,
    runner_disk_size: Gauge,
    runner_disk_free: Gauge,
    container_memory: Gauge,
    restarting: Gauge,
    volume_bytes: Gauge,
    volumes_behind: Gauge,
    shares: ShareGauges,
    traffic: traffic::Counters,
    by_app: Option<AppSeries>,
}

impl Gauges {
    pub(super) fn register(to: &mut Registry, by_app: bool) -> Self {
        Self {
            measured: Mutex::default(),
            ready: add(to, "ready", "1 if /readyz succeeds"),
            certificate_expiry: add(to, "node_certificate_expiry_timestamp_seconds", "When the certificate expires"),
            replicas: add(to, "raft_replicas", "Replicas on this node, by role"),
            leaderless: add(to, "raft_leaderless_cells", "Replicas that know no leader"),
            under_replicated: add(to, "raft_under_replicated_cells", "Cells led here that lack a working voter"),
            instances: add(to, "instances", "Instances on this node, by state"),
            health: add(to, "apps", "Apps led here, by the health that their tenants see"),
            down: add(to, "apps_down", "Apps on this node that are down for lack of nodes or room"),
            draining: add(to, "draining", "1 while the node drains"),
            paused: add(to, "paused", "1 from the order to pause until the node has resumed"),
            evicting: add(to, "apps_evicting", "Evicted apps that have not moved yet"),
            cpu: add(to, "offer_cpu_millicores", "CPU offered and reserved"),
            memory: add(to, "offer_memory_bytes", "Memory offered and reserved"),
            disk: add(to, "offer_disk_bytes", "Disk space offered and reserved"),
            disk_size: add(to, "disk_size_bytes", "Size of the data directory's file system"),
            disk_free: add(to, "disk_free_bytes", "Free space on the data directory's file system"),
            blobs: add(to, "blob_bytes", "Stored images and sites"),
            runner_down: add(to, "runner_down", "1 if a configured runner or its volume service does not answer"),
            runner_disk_size: add(to, "runner_disk_size_bytes", "Size of the runner's file system"),
            runner_disk_free: add(to, "runner_disk_free_bytes", "Free space on the runner's file system"),
            container_memory: add(to, "container_memory_bytes", "Memory used by all containers"),
            restarting: add(to, "containers_restarting", "Containers that wait to be restarted"),
            volume_bytes: add(to, "volume_used_bytes", "Data in all volume replicas"),
            volumes_behind: add(to, "volume_replicas_behind", "Volume replicas that are not up to date"),
            shares: ShareGauges::register(to),
            traffic: traffic::Counters::register(to, by_app),
            by_app: by_app.then(|| AppSeries::register(to)),
        }
    }

    fn set_offer(&self, status: &NodeStatus) {
        let (offered, reserved) = status.offer.map(|(terms, used)| (terms.total, used)).unwrap_or_default();
        for (state, amounts) in [("offered", offered), ("reserved", reserved)] {
            set(&self.cpu.get_or_create(&[("state", state)]), amounts.cpu_millis);
            set(&self.memory.get_or_create(&[("state", state)]), amounts.memory_bytes);
            set(&self.disk.get_or_create(&[("state", state)]), amounts.disk_bytes);
        }
    }
}

impl Hoster {
    pub(crate) async fn measure(&self) {
        let mut measured = self.gauges.measured.lock().await;
        if measured.is_some_and(|at| at.elapsed() < FRESH) {
            return;
        }
        let (obstacles, apps, (), ()) =
            tokio::join!(self.obstacles(), self.measure_apps(), self.measure_disk(), self.measure_runner());
        set(&self.gauges.ready, obstacles.is_empty() && apps.is_ok());
        *measured = Some(Instant::now());
    }

    async fn measure_apps(&self) -> Result<(), Refusal> {
        let (gauges, status, apps) = (&self.gauges, self.status().await?, self.descriptions().await?);
        gauges.set_offer(&status);
        gauges.traffic.update(&self.host.meters, &apps);
        set(&gauges.certificate_expiry, status.keys.certificate_expires.0 / 1_000);
        let with_role = |role: &'static str| apps.iter().filter(move |app| self.role(app) == Some(role));
        for role in ["leader", "voter", "learner"] {
            set(&gauges.replicas.get_or_create(&[("role", role)]), with_role(role).count());
        }
        set(&gauges.leaderless, with_role("voter").filter(|app| app.leader.is_none()).count());
        let short = with_role("leader").filter(|app| {
            let connected = app.voters().filter(|node| *node == status.node || self.host.mesh.is_up(*node));
            connected.count() < app.policy.voters as usize
        });
        set(&gauges.under_replicated, short.count());
        for state in ["starting", "running", "parked", "stopping", "failed"] {
            let leases = apps.iter().flat_map(|app| self.leases(app)).filter(|lease| usage::state(lease) == state);
            set(&gauges.instances.get_or_create(&[("state", state)]), leases.count());
        }
        let states: Vec<_> = with_role("leader").map(|app| self.view(app).health().state).collect();
        for state in ["healthy", "idle", "starting", "degraded", "down", "stopped"] {
            set(&gauges.health.get_or_create(&[("health", state)]), states.iter().filter(|it| *it == state).count());
        }
        let views = apps.iter().map(|app| self.view(app));
        set(&gauges.down, views.filter(|view| view.health().state == "down" && !view.has_failed_by_itself()).count());
        set(&gauges.draining, status.draining.is_some());
        set(&gauges.paused, self.pausing.progress() != Progress::Running);
        if let Some(series) = &gauges.by_app {
            series.update(self.hosted().await?);
        }
        set(&gauges.evicting, apps.iter().filter_map(|app| self.eviction(app)).count());
        if let Reply::Shares(view) = self.ask(Command::Shares).await? {
            gauges.shares.update(&view);
        }
        Ok(())
    }

    async fn measure_disk(&self) {
        let host = self.host.clone();
        let (stat, blobs) = blocking(move || (rustix::fs::statvfs(&host.folder), host.trees.store.total_usage())).await;
        set(&self.gauges.blobs, blobs);
        if let Ok(stat) = stat {
            set(&self.gauges.disk_size, stat.f_blocks.saturating_mul(stat.f_frsize));
            set(&self.gauges.disk_free, stat.f_bavail.saturating_mul(stat.f_frsize));
        }
    }

    async fn measure_runner(&self) {
        let gauges = &self.gauges;
        let (pods, groups, lacks_service, disk) =
            tokio::join!(self.pods(), self.volumes(), self.lacks_volume_service(), self.runner_disk());
        let (size_bytes, free_bytes) = disk.unwrap_or_default();
        set(&gauges.runner_disk_size, size_bytes);
        set(&gauges.runner_disk_free, free_bytes);
        set(&gauges.runner_down, lacks_service || (pods.is_none() && self.workloads.containers.runner().is_ok()));
        let services = || pods.iter().flatten().flat_map(|pod| &pod.status.services);
        set(&gauges.container_memory, services().map(|it| it.memory_bytes).sum::<u64>());
        set(&gauges.restarting, services().filter(|it| it.state == ServiceState::Restarting).count());
        let groups = groups.unwrap_or_default();
        set(&gauges.volume_bytes, groups.iter().flat_map(|it| &it.volumes).map(|it| it.used).sum::<u64>());
        set(&gauges.volumes_behind, groups.iter().filter(|it| !it.caught_up).count());
    }
}

fn add<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(format!("bocage_{name}"), help, metric.clone());
    metric
}

fn set(gauge: &Gauge, value: impl TryInto<i64>) {
    gauge.set(value.try_into().unwrap_or(i64::MAX));
}
