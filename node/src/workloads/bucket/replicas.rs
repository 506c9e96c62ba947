//! Keeps a replica for each bucket of which this node is a member, within the tenant's quota.

use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_protocol::{
    app::{Kind, data::Departure},
    cell::Description,
    id::{CellId, ReplicaId, TenantId},
};
use bocage_s3::{Cell as _, Health, Replica, Row, error::no_bucket, shards::Layout};
use bocage_task::lock;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::{Buckets, INDEX_DISK_BYTES, cell::Cell, cold::layout_of};

/// Other apps change the room that is left without changing the bucket.
const AGAIN: Duration = Duration::from_secs(30);
/// A former member keeps its chunks for this long after the voters confirmed that they have all of them.
const FORMER_MAX: Duration = Duration::from_hours(1);

type Departures = Mutex<BTreeMap<CellId, Instant>>;

pub(super) struct Held {
    replica: Arc<Replica>,
    roles: Roles,
    layout: Option<Layout>,
    /// It finishes only by a panic. The replica is then opened again.
    work: AbortOnDropHandle<()>,
}

/// The members and gateways. When they change, a write may have missed this replica without its being told.
#[derive(PartialEq, Eq)]
struct Roles(Vec<(ReplicaId, bool)>, Vec<u64>);

impl Roles {
    fn of(app: &Description) -> Self {
        Self(
            app.members.iter().map(|it| (it.replica, it.votes)).collect(),
            app.leases.iter().map(|it| it.instance.number).collect(),
        )
    }
}

pub(super) async fn run(buckets: &Arc<Buckets>) {
    let departures = &Departures::default();
    let leftovers = async {
        let Ok(mut entries) = tokio::fs::read_dir(buckets.host.folder.join("buckets")).await else { return };
        while let Ok(Some(entry)) = entries.next_entry().await {
            buckets.host.apps.changed(entry.file_name().to_string_lossy().parse().ok());
        }
    };
    tokio::join!(buckets.host.apps.reconcile(|cell| buckets.follow_bucket(cell, departures)), leftovers);
}

impl Buckets {
    pub(super) fn replica(&self, cell: CellId) -> Option<Arc<Replica>> {
        lock(&self.replicas).get(&cell).map(|held| held.replica.clone())
    }

    /// This node's replica, also after it has left the bucket.
    pub(crate) fn keeper(&self, cell: CellId) -> Option<Arc<Replica>> {
        self.replica(cell).or_else(|| lock(&self.former).get(&cell).cloned())
    }

    /// Takes a snapshot with every write that was acknowledged before the call.
    pub(crate) async fn take_snapshot(self: &Arc<Self>, app: &Description) -> bocage_s3::Result {
        let (replica, cell) = (self.replica(app.cell).ok_or_else(no_bucket)?, Cell::of_replica(self, app));
        cell.get(None, vec![Row::billed()]).await?;
        replica.take_snapshot().await
    }

    pub(crate) fn health(&self, cell: CellId) -> Option<Health> {
        self.replica(cell).map(|replica| replica.health())
    }

    /// Whether a learner has every chunk that can still be found.
    pub(super) fn has_objects_of(&self, app: &Description) -> bool {
        let is_complete = |held: &Held| held.roles == Roles::of(app) && held.replica.health().doubts == 0;
        lock(&self.replicas).get(&app.cell).is_some_and(is_complete)
    }

    pub(super) fn bucket_path(&self, cell: CellId) -> PathBuf {
        self.host.folder.join("buckets").join(cell.to_string())
    }

    async fn follow_bucket(self: &Arc<Self>, cell: CellId, departures: &Departures) -> Option<Duration> {
        let app = self.host.apps.get(cell).await;
        if app.as_ref().is_some_and(|app| Kind::of_app(app) != Kind::Bucket) {
            return None;
        }
        let is_due = self.host.tombstones.is_due(cell, app.as_deref());
        if let Some(app) = app.filter(|app| !is_due && app.is_hosted_by(self.host.apps.me)) {
            lock(&self.apps).insert(cell, app.clone());
            self.instance(cell).inspect(|instance| instance.follow(&app));
            if app.members.iter().any(|member| member.node == self.host.apps.me) {
                lock(departures).remove(&cell);
                if let Err(error) = self.keep_replica(&app).await {
                    tracing::warn!(%cell, %error, "cannot open a bucket's chunks");
                }
                if let Some((replica, it)) = self.replica(cell).zip(app.bucket_retention())
                    && let Err(error) = replica.set_retention(it.period, it.purged.0).await
                {
                    tracing::warn!(%cell, %error, "cannot store a bucket's retention");
                }
                let _ = self.host.record_witnesses(&app).await;
                return Some(AGAIN);
            }
        } else {
            lock(&self.apps).remove(&cell);
            lock(&self.gateways).retain(|_, instance| instance.strong_count() > 0);
        }
        let held = lock(&self.replicas).remove(&cell);
        lock(&self.watches).remove(&cell);
        self.dismiss(cell, held.as_ref().and_then(|it| it.layout.as_ref()), None);
        lock(&self.former).extend(held.map(|held| (cell, held.replica)));
        if !self.bucket_path(cell).exists() {
            return None;
        }
        if is_due || self.has_left(cell, departures).await {
            lock(departures).remove(&cell);
            let _ = self.erase(cell).await;
        }
        Some(AGAIN * 10)
    }

    pub(crate) async fn erase(self: &Arc<Self>, cell: CellId) -> io::Result<()> {
        let layout = lock(&self.replicas).remove(&cell).and_then(|it| it.layout);
        self.dismiss(cell, layout.as_ref(), None);
        lock(&self.former_layouts).remove(&cell);
        lock(&self.former).remove(&cell);
        let path = self.bucket_path(cell);
        if path.try_exists()? {
            tokio::fs::remove_dir_all(path).await?;
            self.host.forget_witnesses(cell).await;
        }
        Ok(())
    }

    /// Data is never deleted because its bucket is unreachable.
    async fn has_left(self: &Arc<Self>, cell: CellId, departures: &Departures) -> bool {
        // Its successor has none of its snapshots, so pushing an honest replica out must not delete them.
        if self.keeper(cell).is_none()
            && let Ok((replica, _)) = Replica::open(self.bucket_path(cell), Cell::of_former(self, cell)).await
        {
            lock(&self.former).insert(cell, replica);
        }
        let Some(app) = self.host.apps.current(cell).await else { return self.host.is_erased_elsewhere(cell).await };
        lock(&self.former_layouts).extend(layout_of(&app, self.host.apps.me).map(|layout| (cell, layout)));
        let has_snapshots = match self.keeper(cell) {
            Some(replica) => replica.outlasts_departure().await,
            None => false,
        };
        match self.host.departure(&app).await {
            Departure::Removed => true,
            Departure::Replaced { .. } => {
                lock(departures).entry(cell).or_insert_with(Instant::now).elapsed() > FORMER_MAX && !has_snapshots
            }
            _ => false,
        }
    }

    async fn keep_replica(self: &Arc<Self>, app: &Description) -> bocage_s3::Result {
        let (room, roles) = (self.room_for(app).await, Roles::of(app));
        let layout = layout_of(app, self.host.apps.me);
        lock(&self.replicas).retain(|cell, held| *cell != app.cell || !held.work.is_finished());
        if let Some(held) = lock(&self.replicas).get_mut(&app.cell) {
            held.replica.set_limit(room);
            if std::mem::replace(&mut held.roles, roles) != held.roles {
                held.replica.doubt();
            }
            if held.layout != layout {
                self.dismiss(app.cell, held.layout.as_ref(), layout.as_ref());
                held.replica.check_shards();
                held.replica.review_segments();
                held.layout = layout;
            }
            return Ok(());
        }
        lock(&self.former).remove(&app.cell);
        let (replica, work) = Replica::open(self.bucket_path(app.cell), Cell::of_replica(self, app)).await?;
        let (host, measured, cell) = (self.host.clone(), replica.clone(), app.cell);
        let reports = async move {
            loop {
                measured.resized().await;
                host.apps.changed(Some(cell));
            }
        };
        let work = self.host.apps.tasks.spawn_once("bucket replicas", async { _ = tokio::join!(work, reports) });
        replica.set_limit(room);
        lock(&self.replicas).insert(app.cell, Held { replica, roles, layout, work: AbortOnDropHandle::new(work) });
        Ok(())
    }

    /// What the offer and the tenant's quota leave for this bucket's chunks.
    async fn room_for(&self, bucket: &Description) -> u64 {
        let reserved = |app: &Description| app.reserved_on(self.host.apps.me).disk_bytes;
        let offered = self
            .host
            .offer()
            .await
            .map(|(total, used)| total.disk_bytes.saturating_sub(used.disk_bytes.saturating_sub(reserved(bucket))));
        let quota = self.quota_left(&self.host.apps.all().await, bucket.tenant, Some(bucket.cell));
        offered.unwrap_or(u64::MAX).min(quota).saturating_sub(INDEX_DISK_BYTES)
    }

    /// The tenant's disk quota, less its shards here and all its `apps` but one.
    pub(super) fn quota_left(&self, apps: &[Arc<Description>], tenant: TenantId, except: Option<CellId>) -> u64 {
        let quota = self.host.conditions.borrow().quota_of(tenant).map_or(u64::MAX, |it| it.resources.disk_bytes);
        let stored = |app: &Arc<Description>| {
            app.reserved_on(self.host.apps.me).disk_bytes.max(self.health(app.cell).map_or(0, |it| it.stored_bytes))
        };
        let others = apps.iter().filter(|app| app.tenant == tenant && Some(app.cell) != except);
        others.map(stored).chain([self.shard_bytes_of(tenant)]).fold(quota, u64::saturating_sub)
    }
}
