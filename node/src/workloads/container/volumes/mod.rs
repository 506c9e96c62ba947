//! Tells the runner's volume service what each app's cell has committed, and carries its traffic.

pub(super) mod report;
mod guard;
mod streams;

use std::{fs, path::PathBuf, sync::Arc, time::Duration};

use bocage_protocol::{
    app::data::Departure,
    cell::{Description, REMOVAL_GRACE, data::DataState},
    id::{CellId, NodeId, TenantId},
    time::Timestamp,
};
use bocage_task::{
    blocking,
    internal::{Interval, agreed},
};
use bocage_volume::{Client, Desired, GroupId, Node, Status};
use bocage_workload::{Mount, MountSource};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::images;
use crate::{apps::Host, durable, runtime::BoxError, time};

const AGAIN: Duration = Duration::from_secs(2);
/// A new writer waits this much longer than a clean stop of a reachable predecessor may take, and then fences it.
const HAND_OVER_MAX: Duration = Duration::from_secs(15);
/// An instance fails if its node's replica is not usable after this long, and another voter gets its turn.
const CATCH_UP_MAX: Duration = Duration::from_mins(2);

/// In the node's directory, apart from the data. If the runner has lost a replica that is recorded here, the node
/// rejoins the group and does not create it again.
#[derive(Serialize, Deserialize)]
struct Record {
    founders: Vec<NodeId>,
    /// The volumes' recovery epoch.
    line: u64,
    /// When the voters first confirmed that they have the data without this node.
    left: Option<Timestamp>,
    /// Who may export the replica after that. Release 0.2.0 leaves it out.
    #[serde(default)]
    tenant: Option<TenantId>,
    /// The epoch that the volumes had when `left` was set.
    #[serde(default)]
    left_in: u64,
}

pub(crate) struct Volumes {
    pub(super) host: Arc<Host>,
    pub(crate) client: Client,
}

impl Volumes {
    pub(super) async fn run(&self) {
        let follow = self.host.apps.reconcile(|cell| async move {
            self.configure(cell).await.unwrap_or_else(|error| {
                tracing::debug!(%cell, %error, "cannot configure volumes");
                Some(AGAIN)
            })
        });
        tokio::join!(follow, self.dial(), self.accept(), self.keep_links(), self.share_time());
    }

    /// Repeated, because the service may have restarted. One of an earlier release rejects the call.
    async fn share_time(&self) {
        let round = || async {
            if let Some(reading) = agreed::reading()
                && let Err(error) = bocage_volume::internal::confirm_time(&self.client, reading).await
            {
                tracing::trace!(%error, "cannot tell the volume service the time");
            }
        };
        Interval::every(AGAIN).run(round).await;
    }

    async fn recorded(&self, cell: CellId) -> Option<Record> {
        serde_json::from_slice(&tokio::fs::read(record_path(&self.host, cell)).await.ok()?).ok()
    }

    /// The tenant of an app that has, or had, a replica here.
    pub(crate) async fn tenant_of(&self, cell: CellId) -> Option<TenantId> {
        self.recorded(cell).await?.tenant
    }

    /// In Unix seconds. It is unknown for a copy from before a recovery.
    pub(crate) async fn complete_until(&self, cell: CellId) -> Result<Option<u64>, bocage_volume::Error> {
        let recorded = self.recorded(cell).await.map(|it| it.line.max(it.left_in));
        let current = timeout(AGAIN, self.host.apps.current(cell)).await.ok().flatten().map(|app| app.volume_epoch());
        let condition = self.client.condition(GroupId(cell.0)).await?;
        Ok(report::in_epoch(condition, recorded.max(current).unwrap_or(0)).current_at)
    }

    async fn record(&self, cell: CellId, record: &Record) -> Result<(), BoxError> {
        let (path, text) = (record_path(&self.host, cell), serde_json::to_vec(record)?);
        Ok(blocking(move || {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            durable::write(&path, text)
        })
        .await?)
    }

    async fn configure(&self, cell: CellId) -> Result<Option<Duration>, BoxError> {
        let (me, path) = (self.host.apps.me, record_path(&self.host, cell));
        let app = self.host.apps.get(cell).await;
        if app.as_ref().is_some_and(|app| !app.policy.has_volumes()) {
            return Ok(None);
        }
        let record = self.recorded(cell).await;
        if self.host.tombstones.is_due(cell, app.as_deref()) && (app.is_some() || record.is_some()) {
            return self.destroy(cell).await;
        }
        // A deleted app's group keeps running, so that its last writes reach every member. Release 0.2.0 destroys its
        // replica at once, and that must not come back empty.
        if record.is_none() && app.as_ref().is_some_and(|app| app.removed.is_some() && app.deletion().is_none()) {
            return Ok(None);
        }
        let Some(app) = app.filter(|app| app.members.iter().any(|member| member.node == me)) else {
            return match record {
                Some(record) => self.leave(cell, record).await,
                None => Ok(None),
            };
        };
        let founders = &app.hosting.as_ref().ok_or("the app has no volume group")?.volume_founders;
        let seat = app.members.iter().rfind(|member| member.node == me);
        let may_found = !path.try_exists()? && seat.is_some_and(|seat| app.may_found_volumes(seat));
        let new = Record {
            founders: founders.iter().map(|(_, node)| *node).collect(),
            line: app.volume_epoch(),
            left: None,
            tenant: Some(app.tenant),
            left_in: 0,
        };
        self.configure_replica(&app, Desired { may_found, ..self.desired(&app, &new) }, false).await?;
        if record.is_none_or(|old| old.line != new.line || old.left.is_some() || old.tenant.is_none()) {
            self.record(cell, &new).await?;
        }
        self.host.record_witnesses(&app).await?;
        // Repeated, in case the runner has lost its disk.
        Ok(Some(AGAIN * 5))
    }

    fn desired(&self, app: &Description, record: &Record) -> Desired {
        let plan = app.volume_plan();
        Desired {
            me: Node(self.host.apps.me.0),
            revision: app.applied,
            recovery: record.line,
            founders: record.founders.iter().map(|node| Node(node.0)).collect(),
            may_found: false,
            learners: plan.learners.iter().map(|node| Node(node.0)).collect(),
            voters: plan.voters.iter().map(|node| Node(node.0)).collect(),
            volumes: app.policy.volumes.iter().map(|volume| (volume.name.clone(), volume.size_bytes)).collect(),
            snapshots_kept: app.policy.volumes.iter().map(|volume| volume.snapshots).max().unwrap_or(0),
        }
    }

    /// Looks after a replica whose app has left this node. The group normally removes it within seconds.
    async fn leave(&self, cell: CellId, record: Record) -> Result<Option<Duration>, BoxError> {
        if matches!(self.client.status(GroupId(cell.0)).await, Err(bocage_volume::Error::NotFound(_))) {
            self.host.forget_witnesses(cell).await;
            return Ok(None);
        }
        // Data is never deleted because its app is unreachable.
        let Some(app) = self.host.apps.current(cell).await else {
            return if self.host.is_erased_elsewhere(cell).await {
                self.destroy(cell).await
            } else {
                Ok(Some(AGAIN * 15))
            };
        };
        let is_same_epoch = match self.host.departure(&app).await {
            Departure::Removed => return self.destroy(cell).await,
            Departure::Replaced { epoch } => epoch == record.line,
            _ => return Ok(Some(AGAIN * 5)),
        };
        // The group removes neither a copy from before a recovery, nor one on a failed disk.
        let away_for = record.left.map_or(Duration::ZERO, |left| time::passed().since(left));
        if away_for > REMOVAL_GRACE {
            return self.destroy(cell).await;
        }
        let desired = self.desired(&app, &record);
        if record.left.is_none() {
            self.record(cell, &Record { left: Some(time::now()), left_in: app.volume_epoch(), ..record }).await?;
        }
        if is_same_epoch && let Err(error) = self.configure_replica(&app, desired, true).await {
            tracing::debug!(%cell, %error, "cannot tell a replica that it has been replaced");
        }
        Ok(Some(away_for.clamp(AGAIN, Duration::from_hours(1))))
    }

    pub(super) async fn destroy(&self, cell: CellId) -> Result<Option<Duration>, BoxError> {
        self.client.destroy(GroupId(cell.0)).await?;
        let _ = tokio::fs::remove_file(record_path(&self.host, cell)).await;
        self.host.forget_witnesses(cell).await;
        Ok(None)
    }

    async fn status(&self, cell: CellId) -> Option<Status> {
        self.client.status(GroupId(cell.0)).await.ok()
    }

    /// The volumes that the current release mounts, if its description is here.
    pub(crate) async fn mounted(&self, app: &Description) -> Option<Vec<String>> {
        let services = images::description(&self.host.trees, app, &app.release()?.workload).await.ok()?.services;
        let name = |mount: Mount| if let MountSource::Volume(name) = mount.source { Some(name) } else { None };
        Some(services.into_iter().flat_map(|service| service.mounts).filter_map(name).collect())
    }

    /// The apps whose volumes still count on this node's vote, or on its snapshots.
    pub(crate) async fn votes(&self) -> Vec<CellId> {
        let groups = self.client.list().await.unwrap_or_default();
        let deleted = |group: &Status| self.host.tombstones.get(CellId(group.group.0)).is_some();
        let votes = |group: &&Status| {
            group.leader.is_some()
                && !deleted(group)
                && group.replicas.iter().any(|it| (it.voter || it.caught_up) && it.node.0 == self.host.apps.me.0)
        };
        groups.iter().filter(votes).map(|status| CellId(status.group.0)).collect()
    }

    /// How long the last writer may take to stop. It may still run the previous release.
    async fn stop_time(&self, app: &Description) -> Duration {
        let mut longest = Duration::ZERO;
        for release in app.releases.iter().rev().take(2) {
            if let Ok(description) = images::description(&self.host.trees, app, &release.workload).await {
                longest = longest.max(description.stop_time());
            }
        }
        longest
    }

    /// Waits until this node can mount all of the release's volumes.
    pub(super) async fn await_usable(&self, app: &Description) -> Result<(), &'static str> {
        let (began, stop_time) = (Instant::now(), self.stop_time(app).await);
        let is_usable = |status: Status| {
            let is_closing = |writer: Node| {
                let answers =
                    status.leader == Some(writer) || status.replicas.iter().any(|it| it.node == writer && it.caught_up);
                let node = NodeId(writer.0);
                let can_stop = answers && self.host.mesh.is_up(node) && !is_unavailable(app, node);
                can_stop && began.elapsed() < stop_time + HAND_OVER_MAX
            };
            let exists = |name: &String| status.volumes.iter().any(|it| it.name == *name && it.listed);
            status.leader.is_some()
                && app.policy.volumes.iter().all(|it| exists(&it.name))
                && !status.writer.is_some_and(is_closing)
        };
        let wait = async {
            while !self.status(app.cell).await.is_some_and(is_usable) {
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(stop_time + CATCH_UP_MAX, wait)
            .await
            .map_err(|_| "its volumes have no quorum: see `bocage volumes list`")
    }
}

/// Whether the node has reported that its runner or volume service does not answer.
fn is_unavailable(app: &Description, node: NodeId) -> bool {
    let Some((member, data)) = app.members.iter().rfind(|member| member.node == node).zip(app.data()) else {
        return false;
    };
    data.of(member.replica).is_some_and(|report| report.state == DataState::Unavailable)
}

pub(super) fn record_path(host: &Host, cell: CellId) -> PathBuf {
    host.folder.join("volumes").join(cell.to_string())
}
