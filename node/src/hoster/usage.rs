//! What each app reserves and uses on this node.

use std::{collections::BTreeMap, sync::Arc};

use bocage_api::{events::AppHealth, health::View};
use bocage_container::{Info, PodReport};
use bocage_protocol::{
    app::Kind,
    cell::{Description, InstanceState, LeaseInfo, state::RULES_OF_HOSTING},
    command::{Command, Reply},
    refusal::Refusal,
    resources::Resources,
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use utoipa::ToSchema;

use super::{ANSWER_MAX, Hoster, unexpected};
use crate::{traffic::Transfer, workloads::container::pod::Pod};

/// An app with a replica or an instance on this node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct HostedApp {
    pub app: String,
    pub cell: String,
    pub tenant_id: String,
    pub tenant_alias: Option<String>,
    pub domains: Vec<String>,
    /// `component`, `site`, `container` or `bucket`, or `cache` for a remote cache.
    pub kind: String,
    /// `leader`, `voter` or `learner`, `shards` for a holder of a bucket's cold data, or `cache`. Null without a replica.
    pub replica: Option<String>,
    /// The state of each: `starting`, `running`, `stopping` or `failed`.
    pub instances: Vec<String>,
    /// As its tenant sees it. Null from an older node, and for a holder of shards.
    #[serde(default)]
    pub health: Option<AppHealth>,
    /// What counts against the offer and the tenant's quota.
    pub reserved: Amounts,
    pub used: Measured,
    /// Since the node started. Null from an older node.
    #[serde(default)]
    pub traffic: Option<Transfer>,
    /// Why the app is to move away, if it is.
    pub eviction: Option<String>,
    /// False while one of the app's nodes runs a version of Bocage that does not support eviction.
    pub evictable: bool,
    /// For a deleted app: when its data is erased.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_until_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Amounts {
    pub cpu_millis: u64,
    pub memory_bytes: u64,
    pub disk_bytes: u64,
}

/// Measured use. A value is null if the runner did not answer.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Measured {
    /// CPU time since the instances started.
    pub cpu_micros: Option<u64>,
    /// The memory that its containers use now, or that a component's largest request used.
    pub memory_bytes: Option<u64>,
    /// The retained releases, before deduplication.
    pub release_bytes: u64,
    /// The space that its volumes use, without snapshots.
    pub volume_bytes: Option<u64>,
    /// A bucket's chunks, including garbage.
    #[serde(default)]
    pub object_bytes: u64,
    /// Written to its volumes since the volume service started, and to scratch space since its containers did.
    #[serde(default)]
    pub written_bytes: Option<u64>,
}

impl Measured {
    /// Its releases, volumes and objects together.
    #[must_use]
    pub fn disk_bytes(&self) -> Option<u64> {
        self.volume_bytes.map(|volumes| volumes.saturating_add(self.release_bytes).saturating_add(self.object_bytes))
    }
}

/// What the runner and its volume service report. Each part is `None` if they did not answer.
struct Readings {
    pods: Option<Vec<PodReport>>,
    groups: Option<Vec<bocage_volume::Status>>,
    written: Option<Vec<(bocage_volume::GroupId, u64)>>,
}

impl Hoster {
    /// Sorted by tenant and name.
    pub(crate) async fn hosted(&self) -> Result<Vec<HostedApp>, Refusal> {
        let (mut hosted, roll) = (self.list(self.descriptions().await?).await?, self.roll().await?);
        let conditions = self.host.conditions.borrow().clone();
        let alias_of = |tenant| roll.aliases.iter().find(|(_, it)| it.holder == tenant).map(|(name, _)| name.clone());
        hosted.extend(self.workloads.buckets.held_shards().into_iter().map(|it| HostedApp {
            app: it.app,
            cell: it.cell.to_string(),
            tenant_id: it.tenant.to_string(),
            tenant_alias: alias_of(it.tenant),
            domains: Vec::new(),
            kind: Kind::Bucket.name().into(),
            replica: Some("shards".into()),
            instances: Vec::new(),
            health: None,
            reserved: Amounts { disk_bytes: it.stored_bytes, ..Amounts::default() },
            used: Measured {
                cpu_micros: Some(0),
                memory_bytes: Some(0),
                release_bytes: 0,
                volume_bytes: Some(0),
                object_bytes: it.stored_bytes,
                written_bytes: Some(0),
            },
            traffic: Some(Transfer::default()),
            eviction: conditions.objection(it.tenant, it.cell).map(Into::into),
            evictable: true,
            kept_until_ms: None,
        }));
        hosted.extend(self.caching.get().iter().flat_map(|caching| caching.cached_apps()).map(|it| HostedApp {
            app: it.app,
            cell: it.cell.to_string(),
            tenant_id: it.tenant.to_string(),
            tenant_alias: alias_of(it.tenant),
            domains: it.hosts,
            kind: "cache".into(),
            replica: Some("cache".into()),
            instances: Vec::new(),
            health: None,
            reserved: Amounts {
                cpu_millis: it.reserved.cpu_millis,
                memory_bytes: it.reserved.memory_bytes,
                disk_bytes: it.reserved.disk_bytes,
            },
            used: Measured {
                cpu_micros: Some(0),
                memory_bytes: Some(it.stored_bytes),
                release_bytes: 0,
                volume_bytes: Some(0),
                object_bytes: it.stored_bytes,
                written_bytes: Some(0),
            },
            traffic: Some(self.host.meters.total_of(it.cell)),
            eviction: conditions.objection(it.tenant, it.cell).map(Into::into),
            evictable: true,
            kept_until_ms: None,
        }));
        hosted.sort_by(|a, b| (&a.tenant_id, &a.app).cmp(&(&b.tenant_id, &b.app)));
        Ok(hosted)
    }

    /// The deleted apps whose data this node still keeps.
    pub(crate) async fn deleted(&self) -> Result<Vec<HostedApp>, Refusal> {
        let mut apps = self.host.apps.all().await;
        apps.retain(|app| app.removed.is_some() && !app.is_erased());
        self.list(apps).await
    }

    async fn list(&self, apps: Vec<Arc<Description>>) -> Result<Vec<HostedApp>, Refusal> {
        let roll = self.roll().await?;
        let aliases: BTreeMap<_, _> = roll.aliases.iter().map(|(name, alias)| (alias.holder, name)).collect();
        let (pods, groups, written) = tokio::join!(self.pods(), self.volumes(), self.written());
        let readings = Readings { pods, groups, written };
        let describe = |app: &Arc<Description>| {
            let used = self.used(app, &readings);
            self.describe(app, aliases.get(&app.tenant).copied().cloned(), used)
        };
        let mut hosted: Vec<_> = apps.iter().map(describe).collect();
        hosted.sort_by(|a, b| (&a.tenant_id, &a.app).cmp(&(&b.tenant_id, &b.app)));
        Ok(hosted)
    }

    fn describe(&self, app: &Description, tenant_alias: Option<String>, used: Measured) -> HostedApp {
        let replica = self.role(app);
        let Resources { cpu_millis, memory_bytes, disk_bytes } = app.reserved_on(self.host.apps.me);
        HostedApp {
            app: app.app.clone(),
            cell: app.cell.to_string(),
            tenant_id: app.tenant.to_string(),
            tenant_alias,
            domains: app.domains.clone(),
            kind: Kind::of_app(app).name().into(),
            replica: replica.map(Into::into),
            instances: self.leases(app).map(|lease| state(lease).into()).collect(),
            health: Some(self.view(app).health()),
            reserved: Amounts { cpu_millis, memory_bytes, disk_bytes },
            used,
            traffic: Some(self.host.meters.total_of(app.cell)),
            eviction: self.eviction(app),
            evictable: app.rules >= RULES_OF_HOSTING,
            kept_until_ms: app.kept_until().map(|at| at.0),
        }
    }

    fn used(&self, app: &Description, Readings { pods, groups, written }: &Readings) -> Measured {
        // The CPU time, the memory and the bytes written.
        let of_instance = |lease: &LeaseInfo| {
            let Some(Some(pod)) =
                futures::FutureExt::now_or_never(self.workloads.instances.find::<Pod>(lease.instance))
            else {
                let (cpu, memory) = self.wasm.used(lease.instance).unwrap_or_default();
                return Some([u64::try_from(cpu.as_micros()).unwrap_or(u64::MAX), memory, 0]);
            };
            let Some(report) = pods.as_ref()?.iter().find(|it| it.status.pod == pod.name) else { return Some([0; 3]) };
            let services = || report.status.services.iter();
            let cpu_micros = services().map(|service| service.cpu_micros).sum();
            Some([cpu_micros, services().map(|service| service.memory_bytes).sum(), report.written_bytes])
        };
        let instances: Vec<_> = self.leases(app).map(of_instance).collect();
        let [cpu_micros, memory_bytes, scratch_written] =
            [0, 1, 2].map(|part| instances.iter().map(|used| used.map(|used| used[part])).sum::<Option<u64>>());
        let stored: BTreeMap<_, _> = app.releases.iter().filter_map(|release| release.workload.stored()).collect();
        let without_volumes = (!app.policy.has_volumes()).then_some(0);
        let volume_bytes = groups.as_ref().map(|groups| {
            groups.iter().filter(|it| it.group.0 == app.cell.0).flat_map(|it| &it.volumes).map(|it| it.used).sum()
        });
        let volumes_written: Option<u64> =
            written.as_ref().map(|all| all.iter().filter(|(group, _)| group.0 == app.cell.0).map(|it| it.1).sum());
        Measured {
            cpu_micros,
            memory_bytes,
            object_bytes: self.workloads.buckets.health(app.cell).map_or(0, |health| health.stored_bytes),
            release_bytes: stored.into_values().fold(0, u64::saturating_add),
            volume_bytes: volume_bytes.or(without_volumes),
            written_bytes: [scratch_written, volumes_written.or(without_volumes)].into_iter().sum(),
        }
    }

    pub(super) fn view<'a>(&self, app: &'a Description) -> View<'a> {
        View::of_host(app, self.host.apps.me, |node| self.host.mesh.is_up(node))
    }

    pub(super) fn eviction(&self, app: &Description) -> Option<String> {
        let reported = app.hosting.as_ref().and_then(|it| it.evictions.get(&self.host.apps.me));
        let reported = reported.filter(|it| self.leases(app).any(|lease| it.instance == Some(lease.instance.number)));
        let conditions = self.host.conditions.borrow();
        conditions.objection(app.tenant, app.cell).or(reported.map(|it| it.reason.as_str())).map(Into::into)
    }

    pub(super) fn role(&self, app: &Description) -> Option<&'static str> {
        let member = app.members.iter().rfind(|member| member.node == self.host.apps.me)?;
        Some(match (app.leader == Some(member.node), member.votes) {
            (true, _) => "leader",
            (false, true) => "voter",
            (false, false) => "learner",
        })
    }

    pub(super) fn leases<'a>(&self, app: &'a Description) -> impl Iterator<Item = &'a LeaseInfo> {
        app.leases.iter().filter(|lease| lease.node == self.host.apps.me)
    }

    pub(super) async fn descriptions(&self) -> Result<Vec<Arc<Description>>, Refusal> {
        let Reply::Cells(mut apps) = self.ask(Command::Cells(None)).await? else { return Err(unexpected()) };
        apps.retain(|app| app.removed.is_none() && app.is_hosted_by(self.host.apps.me));
        Ok(apps)
    }

    /// `None` if the node is not set up for containers.
    pub(crate) async fn runner(&self) -> Option<Result<Info, String>> {
        Some(match timeout(ANSWER_MAX, self.workloads.containers.runner().ok()?.pods.info()).await {
            Ok(info) => info.map_err(|error| error.to_string()),
            Err(_) => Err("it does not answer".into()),
        })
    }

    /// Whether the runner offers volumes, but their service does not answer.
    pub(crate) async fn lacks_volume_service(&self) -> bool {
        let Ok(runner) = self.workloads.containers.runner() else { return false };
        let (info, answers) = tokio::join!(self.runner(), runner.has_volume_service(ANSWER_MAX));
        !answers && matches!(info, Some(Ok(Info { volumes: true, .. })))
    }

    pub(super) async fn pods(&self) -> Option<Vec<PodReport>> {
        timeout(ANSWER_MAX, self.workloads.containers.runner().ok()?.pods.report()).await.ok()?.ok()
    }

    /// The size of the runner's file system, and its free space.
    pub(super) async fn runner_disk(&self) -> Option<(u64, u64)> {
        let features =
            timeout(ANSWER_MAX, self.workloads.containers.runner().ok()?.pods.features()).await.ok()?.ok()?;
        features.disk_size_bytes.zip(features.disk_free_bytes)
    }

    async fn written(&self) -> Option<Vec<(bocage_volume::GroupId, u64)>> {
        let client = &self.workloads.containers.runner().ok()?.volumes.client;
        timeout(ANSWER_MAX, bocage_volume::internal::written_bytes(client)).await.ok()?.ok()
    }

    pub(crate) async fn volumes(&self) -> Option<Vec<bocage_volume::Status>> {
        timeout(ANSWER_MAX, self.workloads.containers.runner().ok()?.volumes.client.list()).await.ok()?.ok()
    }
}

pub(super) fn state(lease: &LeaseInfo) -> &'static str {
    match lease.state {
        _ if lease.retired.is_some() => "stopping",
        InstanceState::Starting => "starting",
        InstanceState::Running if lease.is_parked() => "parked",
        InstanceState::Running => "running",
        InstanceState::Failed(_) => "failed",
    }
}
