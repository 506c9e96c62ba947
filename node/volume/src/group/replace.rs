//! Restore and import. Both fill new trees through the log while the app keeps running, and one entry swaps them in.
use std::{collections::BTreeMap, io::Read, sync::Arc, time::Duration};

use bocage_task::try_blocking;
use tokio::time::{Instant, sleep};

use super::{Group, REQUEST_MAX, Volumes};
use crate::{
    Error, Result, Snapshot, archive,
    fs::Fs,
    overlay::Overlay,
    replica::{
        command::{Action, Reason},
        version,
    },
};

/// A writer that has not detached by then is fenced. An orderly stop takes at most 15 minutes.
const STOP_MAX: Duration = Duration::from_mins(16);
/// The same for a writer whose replica is out of step.
const ABSENCE_MAX: Duration = Duration::from_secs(10);
const POLL_EVERY: Duration = Duration::from_millis(50);
const REHEARSAL_BYTES_MIN: u64 = 256 << 20;

/// A snapshot that is deleted when dropped.
struct Temporary(Arc<Group>, u64);

impl Drop for Temporary {
    fn drop(&mut self) {
        let (group, id) = (self.0.clone(), self.1);
        self.0.runtime.spawn(async move { group.request(Action::DeleteSnapshot(id)).await });
    }
}

impl Group {
    pub(crate) async fn restore(self: &Arc<Self>, snapshot: u64, only: Option<String>) -> Result<Snapshot> {
        let mut image = self.open_snapshot(snapshot).await?;
        let mut volumes = image.control.volumes.clone();
        if let Some(name) = only {
            let missing = || Error::NotFound(format!("snapshot {snapshot} has no volume named {name:?}"));
            volumes = [volumes.remove_entry(&name).ok_or_else(missing)?].into();
        }
        let sizes = volumes.iter().map(|(name, volume)| (name.clone(), volume.size)).collect();
        self.replace(sizes, move |overlay, staged| {
            let targets: BTreeMap<_, _> =
                volumes.iter().map(|(name, volume)| (volume.tree, staged[name].tree)).collect();
            while let Some((tree, batch)) = image.next_batch()? {
                if let Some(target) = targets.get(&tree) {
                    overlay.push(batch.moved_to(*target)).or(Err(Error::Fenced))?;
                }
            }
            Ok(())
        })
        .await
    }

    pub(crate) async fn import(self: &Arc<Self>, name: String, input: impl Read + Send + 'static) -> Result<Snapshot> {
        let (view, tree) = self.read_volume(&name, None).await?;
        let root = try_blocking::<_, Error>(move || Ok(archive::root(&view, tree)?)).await?;
        self.replace([(name.clone(), 0)].into(), move |overlay, staged| {
            archive::import(Fs::open(overlay.clone(), staged[&name].tree).or(Err(Error::Fenced))?, &root, input)
        })
        .await
    }

    pub(crate) async fn empty(self: &Arc<Self>, name: String) -> Result<Snapshot> {
        self.read_volume(&name, None).await?;
        self.replace([(name, 0)].into(), |_, _| Ok(())).await
    }

    /// Returns the safety snapshot. Dropping the future closes the stage, which lets a writer attach again.
    pub(super) async fn replace(
        self: &Arc<Self>,
        volumes: BTreeMap<String, u64>,
        fill: impl FnOnce(&Arc<Overlay>, &Volumes) -> Result<()> + Send + 'static,
    ) -> Result<Snapshot> {
        let (session, member) = self.with(|running| (running.open_session(), running.member)).await?;
        let (overlay, stream) = (session.overlay.clone(), session.overlay.stream);
        let steps = async {
            self.request(Action::Stage { stream, member, volumes }).await?;
            let staged = self.control().stream(stream).ok_or(Error::Fenced)?.volumes.clone();
            let filling = try_blocking::<_, Error>(move || fill(&overlay, &staged).and_then(|()| overlay.sync()));
            tokio::select! {
                filled = filling => filled?,
                error = self.quorum_lost() => return Err(error),
                error = self.quota_exceeded() => return Err(error),
            }
            self.with(|running| running.check_stage()).await??;
            let _rehearsal = self.rehearse().await?;
            self.stop_writer(stream).await?;
            let safety = tokio::select! {
                safety = self.snapshot(Reason::Safety) => safety?,
                () = session.closed.cancelled() => return Err(Error::Fenced),
            };
            self.request(Action::Swap { stream }).await.map(|_| safety)
        };
        steps.await.map_err(|error| match error {
            Error::Fenced => Error::Unavailable(
                "a replica has no room for the new contents or has stalled, or another restore or import began\n\
                 Nothing changed. Delete snapshots if space is short, and try again."
                    .into(),
            ),
            error => error,
        })
    }

    /// With much data, takes a first snapshot while the app still runs. The safety snapshot, for which it is stopped,
    /// then has only the changes to copy. From version 4 on, snapshots are not copied.
    async fn rehearse(self: &Arc<Self>) -> Result<Option<Temporary>> {
        let used = self.with(|running| running.used(&running.replica.control().volumes)).await??;
        let control = self.control();
        if used < REHEARSAL_BYTES_MIN
            || control.writer.is_none()
            || !(version::SECOND..version::FOURTH).contains(&control.version())
        {
            return Ok(None);
        }
        Ok(Some(Temporary(self.clone(), self.snapshot(Reason::Safety).await?.id)))
    }

    /// Returns when there is no writer, and none can attach. In a log of version 1, only the swap fences the writer.
    async fn stop_writer(&self, stream: u64) -> Result<()> {
        if self.control().version() < version::SECOND {
            return Ok(());
        }
        self.request(Action::StopWriter { stream, fence: false }).await?;
        let (asked, mut seen) = (Instant::now(), Instant::now());
        while let Some(writer) = self.control().writer.as_ref().map(|writer| writer.member) {
            if self.with(move |running| running.replica.is_in_step(writer)).await? {
                seen = Instant::now();
            }
            if asked.elapsed() > STOP_MAX || seen.elapsed() > ABSENCE_MAX || self.control().stream(stream).is_none() {
                self.request(Action::StopWriter { stream, fence: true }).await?;
            }
            sleep(POLL_EVERY).await;
        }
        Ok(())
    }

    async fn quota_exceeded(&self) -> Error {
        loop {
            sleep(POLL_EVERY).await;
            if let Ok(Err(error)) = self.with(|running| running.check_stage()).await {
                return error;
            }
        }
    }

    /// On a slow link or disk the barrier waits behind the new contents, so any progress also shows a quorum.
    async fn quorum_lost(&self) -> Error {
        let applied = || self.with(|running| running.replica.control().applied);
        loop {
            sleep(REQUEST_MAX).await;
            let before = applied().await.ok();
            if let Err(error) = self.request(Action::Barrier).await
                && applied().await.ok() <= before
            {
                return error;
            }
        }
    }
}
