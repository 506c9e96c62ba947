//! Takes snapshots, and keeps a verified copy of each on this replica.
use std::{io, sync::Arc, time::Duration};

use bocage_blob::Hash;
use bocage_task::try_blocking;
use tokio::time::{sleep, timeout};

use super::{Group, REQUEST_MAX, transfer::BlobReader};
use crate::{
    Error, Result, Snapshot,
    host::{boot_time, unix_seconds},
    links::Purpose,
    replica::{
        command::{Action, Reason},
        control::Record,
    },
    store::{View, image::Image},
};

const DAY: Duration = Duration::from_hours(24);
/// Also the time for which an interrupted transfer can resume.
const UPKEEP_EVERY: Duration = Duration::from_mins(10);
const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(15);
/// The slowest copying that a caller waits for.
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;
/// Each round repairs at least one damaged pack.
const REPAIR_ROUNDS_MAX: usize = 16;

impl Group {
    pub(crate) async fn snapshot(&self, reason: Reason) -> Result<Snapshot> {
        let (content, _tree) = self.write_blob(self.current_view(), reason).await?;
        let member = self.with(|running| running.member).await?;
        let id = self.request(Action::AddSnapshot { member, content }).await?;
        let mut changes = self.control.subscribe();
        let held = changes.wait_for(|control| control.snapshots.get(&id).is_none_or(|record| record.complete));
        let patience = 3 * REQUEST_MAX + Duration::from_secs(content.bytes / BYTES_PER_SECOND_MIN);
        drop(self.stop.run_until_cancelled(timeout(patience, held)).await);
        self.record(id).ok().filter(Record::is_available).map(|record| record.describe(id)).ok_or_else(Error::no_quorum)
    }

    fn record(&self, id: u64) -> Result<Record> {
        self.control().snapshots.get(&id).cloned().ok_or_else(|| Error::no_snapshot(id))
    }

    /// Verifies the local copy first, and repairs it from the other holders. A known snapshot needs no quorum.
    pub(super) async fn open_snapshot(self: &Arc<Self>, id: u64) -> Result<Image<BlobReader>> {
        if self.record(id).is_err() {
            self.request(Action::Barrier).await?;
        }
        let mut rounds = 0;
        loop {
            let (group, record) = (self.clone(), self.record(id)?);
            self.obtain(&record).await?;
            let opened = try_blocking::<_, Error>(move || {
                io::copy(&mut group.read_blob(record.content)?, &mut io::sink())?;
                Ok(Image::open(group.read_blob(record.content)?)?)
            })
            .await;
            rounds += 1;
            if opened.is_ok() || rounds == REPAIR_ROUNDS_MAX {
                return opened;
            }
        }
    }

    /// A view that holds the volume, and the volume's tree.
    pub(crate) async fn read_volume(self: &Arc<Self>, name: &str, snapshot: Option<u64>) -> Result<(View, u64)> {
        let Some(id) = snapshot else {
            let view = self.current_view().await?;
            let tree = view.control.volumes.get(name).ok_or_else(|| Error::no_volume(name))?.tree;
            return Ok((view, tree));
        };
        let (image, scratch) = (self.open_snapshot(id).await?, self.scratch());
        let tree = image.control.volumes.get(name).ok_or_else(|| Error::no_volume(name))?.tree;
        // The view keeps its files open after the directory has gone.
        try_blocking::<_, Error>(move || Ok((image.unpack(&scratch.0, Some(tree))?, tree))).await
    }

    async fn obtain(&self, record: &Record) -> Result<()> {
        let (blobs, content) = (self.blobs()?, record.content);
        if try_blocking::<_, Error>(move || Ok(blobs.is_complete(Hash(content.root)))).await? {
            return Ok(());
        }
        let mut holders: Vec<u64> = record.holders.iter().copied().collect();
        let nodes = self.with(move |running| {
            holders.retain(|id| *id != running.member);
            holders.sort_by_key(|id| !running.replica.is_caught_up(*id));
            holders.iter().filter_map(|id| running.replica.control().node_of(*id)).collect::<Vec<_>>()
        });
        let mut result = Err(Error::Unavailable("no replica has an intact copy of the snapshot".into()));
        for node in nodes.await? {
            result = self.pull_blob(content, self.links.dial(node, Purpose::Snapshot(self.id, content)).await?).await;
            if result.is_ok() {
                break;
            }
        }
        result
    }

    pub(super) async fn keep_snapshots(self: Arc<Self>) {
        tokio::join!(self.follow_snapshots(), self.run_upkeep());
    }

    async fn follow_snapshots(&self) {
        let (mut changes, mut pause) = (self.control.subscribe(), RETRY_MIN);
        loop {
            let control = changes.borrow_and_update().clone();
            let mut wait = UPKEEP_EVERY;
            for (id, record) in control.snapshots.iter().rev() {
                if let Err(error) = self.hold(*id, record).await {
                    tracing::debug!(group = ?self.id, snapshot = id, %error, "cannot copy a snapshot yet");
                    wait = pause;
                }
            }
            pause = if wait == pause { RETRY_MAX.min(2 * pause) } else { RETRY_MIN };
            drop(
                timeout(
                    wait,
                    changes.wait_for(|new| new.snapshots != control.snapshots || new.members != control.members),
                )
                .await,
            );
        }
    }

    async fn hold(&self, snapshot: u64, record: &Record) -> Result<()> {
        self.obtain(record).await?;
        let member = self.with(|running| running.member).await?;
        if !record.holders.contains(&member) {
            self.request(Action::Hold { member, snapshot }).await?;
        }
        Ok(())
    }

    async fn run_upkeep(self: &Arc<Self>) {
        let mut verify_at = boot_time() + DAY;
        loop {
            sleep(UPKEEP_EVERY).await;
            if let Err(error) = self.upkeep(unix_seconds()).await {
                tracing::warn!(group = ?self.id, %error, "cannot maintain the daily snapshots");
            }
            if boot_time() >= verify_at {
                verify_at = boot_time() + DAY;
                self.verify_next().await;
            }
        }
    }

    /// Collects unused blobs and, on the leader, takes the daily snapshot.
    async fn upkeep(&self, now: u64) -> Result<()> {
        let (is_caught_up, leads) = self.with(|running| (running.is_caught_up(), running.replica.is_leader())).await?;
        let (control, blobs) = (self.control(), self.blobs()?);
        // A replica that lags may hold snapshots that its state does not list.
        if is_caught_up {
            let roots: Vec<_> = control.snapshots.values().map(|record| Hash(record.content.root)).collect();
            try_blocking::<_, Error>(move || Ok(blobs.collect(&roots, UPKEEP_EVERY)?)).await?;
        }
        if leads && control.needs_daily_snapshot(now) {
            self.snapshot(Reason::Daily).await?;
        }
        Ok(())
    }

    /// Verifies one snapshot, a different one each day.
    async fn verify_next(self: &Arc<Self>) {
        let ids: Vec<u64> = self.control().snapshots.keys().copied().collect();
        let Some(turn) = (unix_seconds() / DAY.as_secs()).checked_rem(ids.len() as u64) else { return };
        let snapshot = ids[crate::codec::small(turn)];
        if let Err(error) = self.open_snapshot(snapshot).await {
            tracing::warn!(group = ?self.id, snapshot, %error, "a snapshot is damaged");
        }
    }
}
