//! Tells the runner's volume service what each app's cell has committed, and carries its traffic.

use std::{collections::BTreeSet, fs, path::PathBuf, sync::Arc, time::Duration};

use bocage_protocol::{
    cell::{Description, REMOVAL_GRACE},
    command::Command,
    id::{CellId, NodeId},
    time::Timestamp,
};
use bocage_task::blocking;
use bocage_volume::{Client, Desired, GroupId, Node, Status};
use bocage_workload::{Mount, MountSource};
use serde::{Deserialize, Serialize};
use tokio::{
    io::copy_bidirectional_with_sizes,
    time::{Instant, sleep, timeout},
};

use super::images;
use crate::{apps::Host, durable, runtime::BoxError, settings::wall, transport::Purpose};

const AGAIN: Duration = Duration::from_secs(2);
const BUFFER_BYTES: usize = 64 << 10;
/// A new writer waits this long for a reachable predecessor to shut down cleanly, and then fences it.
const HAND_OVER_MAX: Duration = Duration::from_secs(15);
/// An instance fails if its node's replica is not usable after this long, and another voter gets its turn.
const CATCH_UP_MAX: Duration = Duration::from_mins(2);

/// In the node's directory, apart from the data. If the runner has lost a replica that is recorded here, the node
/// rejoins the group and does not create it again.
#[derive(Serialize, Deserialize)]
struct Record {
    founders: Vec<NodeId>,
    line: u64,
    /// When the cell confirmed that this node is no longer a member.
    left: Option<Timestamp>,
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
        tokio::join!(follow, self.dial(), self.accept(), self.keep_links());
    }

    fn record_path(&self, cell: CellId) -> PathBuf {
        self.host.folder.join("volumes").join(cell.to_string())
    }

    async fn record(&self, cell: CellId, record: &Record) -> Result<(), BoxError> {
        let (path, text) = (self.record_path(cell), serde_json::to_vec(record)?);
        Ok(blocking(move || {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            durable::write(&path, text)
        })
        .await?)
    }

    async fn configure(&self, cell: CellId) -> Result<Option<Duration>, BoxError> {
        let (me, path) = (self.host.apps.me, self.record_path(cell));
        let app = self.host.apps.get(cell).await;
        if app.as_ref().is_some_and(|app| !app.policy.has_volumes()) {
            return Ok(None);
        }
        let record: Option<Record> = tokio::fs::read(&path).await.ok().and_then(|it| serde_json::from_slice(&it).ok());
        if app.as_ref().is_some_and(|app| app.removed.is_some()) {
            return self.destroy(cell).await;
        }
        let Some(app) = app.filter(|app| app.members.iter().any(|member| member.node == me)) else {
            return match record {
                Some(record) => self.leave(cell, record).await,
                None => Ok(None),
            };
        };
        let founders = &app.hosting.as_ref().ok_or("the app has no volume group")?.volume_founders;
        let seat = app.members.iter().rfind(|member| member.node == me).map(|member| (member.replica, me));
        let may_found = !path.try_exists()? && seat.is_some_and(|seat| founders.contains(&seat));
        let new = Record { founders: founders.iter().map(|(_, node)| *node).collect(), line: app.line, left: None };
        self.client.configure(GroupId(cell.0), Desired { may_found, ..self.desired(&app, &new) }).await?;
        if record.is_none_or(|old| old.line != new.line || old.left.is_some()) {
            self.record(cell, &new).await?;
        }
        // Repeated, in case the runner has lost its disk.
        Ok(Some(AGAIN * 5))
    }

    fn desired(&self, app: &Description, record: &Record) -> Desired {
        let voters: BTreeSet<_> = app.voters().collect();
        let learners =
            app.members.iter().filter(|it| !voters.contains(&it.node) && app.policy.is_home(it.jurisdiction));
        Desired {
            me: Node(self.host.apps.me.0),
            revision: app.applied,
            recovery: app.line,
            founders: record.founders.iter().map(|node| Node(node.0)).collect(),
            may_found: false,
            learners: learners.map(|member| Node(member.node.0)).collect(),
            voters: voters.iter().map(|node| Node(node.0)).collect(),
            volumes: app.policy.volumes.iter().map(|volume| (volume.name.clone(), volume.size_bytes)).collect(),
            snapshots_kept: app.policy.volumes.iter().map(|volume| volume.snapshots).max().unwrap_or(0),
        }
    }

    /// Looks after a replica whose app has left this node. The group normally removes it within seconds.
    async fn leave(&self, cell: CellId, record: Record) -> Result<Option<Duration>, BoxError> {
        if let Err(error) = self.client.status(GroupId(cell.0)).await {
            return if matches!(error, bocage_volume::Error::NotFound(_)) { Ok(None) } else { Err(error.into()) };
        }
        // Data is never deleted because its app is unreachable.
        let Some(app) = self.host.apps.current(cell).await else { return Ok(Some(AGAIN * 15)) };
        let away_for = wall().since(record.left.unwrap_or(wall()));
        if app.removed.is_some() || (!app.is_hosted_by(self.host.apps.me) && away_for > REMOVAL_GRACE) {
            return self.destroy(cell).await;
        }
        if app.line == record.line {
            self.client.configure(GroupId(cell.0), self.desired(&app, &record)).await?;
        }
        if record.left.is_none() && !app.is_hosted_by(self.host.apps.me) {
            self.record(cell, &Record { left: Some(wall()), ..record }).await?;
        }
        Ok(Some(away_for.clamp(AGAIN, Duration::from_hours(1))))
    }

    async fn destroy(&self, cell: CellId) -> Result<Option<Duration>, BoxError> {
        self.client.destroy(GroupId(cell.0)).await?;
        let _ = tokio::fs::remove_file(self.record_path(cell)).await;
        Ok(None)
    }

    async fn status(&self, cell: CellId) -> Option<Status> {
        self.client.status(GroupId(cell.0)).await.ok()
    }

    pub(super) async fn has_caught_up(&self, cell: CellId) -> bool {
        self.status(cell).await.is_some_and(|status| status.caught_up)
    }

    /// The volumes that the current release mounts, if its description is here.
    pub(crate) async fn mounted(&self, app: &Description) -> Option<Vec<String>> {
        let services = images::description(&self.host.trees, app, &app.release()?.workload).await.ok()?.services;
        let name = |mount: Mount| if let MountSource::Volume(name) = mount.source { Some(name) } else { None };
        Some(services.into_iter().flat_map(|service| service.mounts).filter_map(name).collect())
    }

    /// The apps whose volumes still count on this node's vote.
    pub(crate) async fn votes(&self) -> Vec<CellId> {
        let groups = self.client.list().await.unwrap_or_default();
        let votes = |group: &&Status| {
            group.leader.is_some() && group.replicas.iter().any(|it| it.voter && it.node.0 == self.host.apps.me.0)
        };
        groups.iter().filter(votes).map(|status| CellId(status.group.0)).collect()
    }

    /// Waits until this node can mount all of the release's volumes.
    pub(super) async fn await_usable(&self, app: &Description) -> Result<(), &'static str> {
        let began = Instant::now();
        let is_usable = |status: Status| {
            let is_closing = |writer: Node| {
                let answers = status.replicas.iter().any(|it| it.node == writer && it.caught_up);
                answers && self.host.mesh.is_up(NodeId(writer.0)) && began.elapsed() < HAND_OVER_MAX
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
        timeout(CATCH_UP_MAX, wait).await.map_err(|_| "its volumes have no quorum: see `bocage volumes list`")
    }

    async fn dial(&self) {
        let mut dials = self.client.dials();
        loop {
            let Ok((peer, mut local)) = dials.next().await else {
                sleep(AGAIN / 8).await;
                continue;
            };
            let mesh = self.host.mesh.clone();
            tokio::spawn(async move {
                let mut remote = mesh.open(NodeId(peer.0), Purpose::Volume).await?;
                Ok::<_, BoxError>(
                    copy_bidirectional_with_sizes(&mut local, &mut remote, BUFFER_BYTES, BUFFER_BYTES).await?,
                )
            });
        }
    }

    async fn accept(&self) {
        let Some(mut incoming) = self.host.mesh.incoming(Purpose::Volume) else { return };
        while let Some((peer, mut remote)) = incoming.recv().await {
            let client = self.client.clone();
            tokio::spawn(async move {
                let mut local = client.accept(Node(peer.0)).await?;
                copy_bidirectional_with_sizes(&mut local, &mut remote, BUFFER_BYTES, BUFFER_BYTES).await
            });
        }
    }

    /// A group may need a node for longer than its cell does.
    async fn keep_links(&self) {
        let (mut linked, mut known) = (BTreeSet::new(), BTreeSet::new());
        loop {
            sleep(AGAIN).await;
            let Ok(groups) = self.client.list().await else { continue };
            let cells: BTreeSet<_> = groups.iter().map(|status| CellId(status.group.0)).collect();
            cells.symmetric_difference(&known).for_each(|cell| self.host.apps.changed(Some(*cell)));
            known = cells;
            let peers: BTreeSet<_> =
                groups.iter().flat_map(|status| &status.peers).map(|peer| NodeId(peer.0)).collect();
            if peers != linked && self.host.apps.ask(Command::Link(peers.clone())).await.is_ok() {
                linked = peers;
            }
        }
    }
}
