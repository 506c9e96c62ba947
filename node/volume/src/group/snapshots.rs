//! Takes snapshots, and opens them after verifying and repairing the local copy.
use std::{io, sync::Arc, time::Duration};

use bocage_blob::Hash;
use bocage_task::{lock, try_blocking};
use tokio::time::timeout;

use super::{Group, REQUEST_MAX, limits::Allowance, transfer::BlobReader};
use crate::{
    Error, Result, Snapshot,
    host::boot_time,
    links::Purpose,
    replica::{
        command::{Action, Reason},
        control::Record,
    },
    store::{View, image::Image},
};

/// A request that has timed out may still apply, so its blob is kept for this long.
const IN_DOUBT_FOR: Duration = Duration::from_mins(10);
/// The slowest copying that a caller waits for.
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;
/// Each round repairs at least one damaged pack.
const REPAIR_ROUNDS_MAX: usize = 16;

impl Group {
    pub(crate) async fn snapshot(self: &Arc<Self>, reason: Reason) -> Result<Snapshot> {
        self.request(Action::Barrier).await?;
        let was_guarded = self.control().is_guarded();
        match self.take_snapshot(reason, was_guarded).await {
            Err(Error::Invalid(_)) if !was_guarded && self.control().is_guarded() => {
                self.take_snapshot(reason, true).await
            }
            result => result,
        }
    }

    async fn take_snapshot(self: &Arc<Self>, reason: Reason, at_cut: bool) -> Result<Snapshot> {
        let member = self.with(|running| running.member).await?;
        let (action, content, tree) = if at_cut {
            let (at, content, tree) = self.store_cut(self.cut(Some(reason)).await?, reason).await?;
            (Action::AddCut { member, at, content }, content, tree)
        } else {
            let view = async {
                let mut view = self.current_view().await?;
                // The space of snapshots that have just been deleted counts as free.
                let _ = self.collect().await;
                (view.control.stage, view.control.trash) = (None, None);
                Ok(view)
            };
            let (content, tree) = self.write_blob(view, reason).await?;
            (Action::AddSnapshot { member, content }, content, tree)
        };
        let patience = 3 * REQUEST_MAX + Duration::from_secs(content.bytes / BYTES_PER_SECOND_MIN);
        // At a cut, the request waits for another replica to write the same snapshot.
        let wait = if at_cut { patience } else { REQUEST_MAX };
        lock(&self.unlisted).insert(content.root, (tree, boot_time() + wait + IN_DOUBT_FOR));
        let added = self.request_within(wait, action).await;
        if !matches!(added, Err(Error::Unavailable(_))) {
            lock(&self.unlisted).entry(content.root).and_modify(|(_, until)| *until = Duration::ZERO);
            self.garbage.notify_one();
        }
        let id = added?;
        let mut changes = self.control.subscribe();
        let held = changes.wait_for(|control| control.snapshots.get(&id).is_none_or(|record| record.complete));
        drop(self.stop.run_until_cancelled(timeout(patience, held)).await);
        match self.record(id) {
            Ok(record) if record.is_available() => Ok(record.content.describe(id)),
            Ok(_) => Err(Error::no_quorum()),
            Err(_) => Err(Error::Invalid(
                "too few replicas have room for the snapshot\nDelete snapshots, or ask the nodes' operators for space."
                    .into(),
            )),
        }
    }

    fn record(&self, id: u64) -> Result<Record> {
        let retained = || {
            let (_, content) = lock(&self.vault).all().find(|kept| kept.0 == id)?;
            let holders = self.control().members.keys().copied().collect();
            Some(Record { content, holders, complete: true, days_kept: None, declined: None })
        };
        self.control().snapshots.get(&id).cloned().or_else(retained).ok_or_else(|| Error::no_snapshot(id))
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
        let cancelled = self.stop.child_token();
        let image =
            image.map_input(|input| Allowance::spare(self, "unpacking the snapshot").meter(input, cancelled.clone()));
        let _wanted = cancelled.drop_guard();
        // The view keeps its files open after the directory has gone.
        try_blocking::<_, Error>(move || Ok((image.unpack(&scratch.0, Some(tree))?, tree))).await
    }

    pub(super) async fn obtain(self: &Arc<Self>, record: &Record) -> Result<()> {
        let (blobs, content) = (self.blobs()?, record.content);
        let is_complete = || {
            let blobs = blobs.clone();
            try_blocking::<_, Error>(move || Ok(blobs.is_complete(Hash(content.root))))
        };
        if is_complete().await? {
            return Ok(());
        }
        if self.control().is_guarded() {
            // This replica may still be writing the same snapshot.
            drop(self.imaging.lock().await);
            if is_complete().await? {
                return Ok(());
            }
        }
        let mut holders: Vec<u64> = record.holders.iter().copied().collect();
        let nodes = self.with(move |running| {
            let replica = &running.replica;
            holders.retain(|id| *id != running.member);
            holders.sort_by_key(|id| (!replica.is_in_step(*id), replica.control().node_of(*id) == replica.leader()));
            holders.iter().filter_map(|id| running.replica.control().node_of(*id)).collect::<Vec<_>>()
        });
        let mut result = Err(Error::Unavailable("no replica has an intact copy of the snapshot".into()));
        for node in nodes.await? {
            let stream = self.links.dial(node, Purpose::Snapshot(self.id, content)).await?;
            result = self.pull_blob(content, stream, |_| ()).await;
            if matches!(result, Ok(()) | Err(Error::Invalid(_))) {
                break;
            }
        }
        result
    }
}
