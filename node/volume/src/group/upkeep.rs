//! A group's background work: copying snapshots, collecting garbage, the daily snapshot and verification.
use std::{sync::Arc, time::Duration};

use bocage_blob::Hash;
use bocage_task::{internal::Backoff, lock, try_blocking};
use tokio::time::{sleep, timeout};

use super::Group;
use crate::{
    Error, Result,
    codec::small,
    condition::without_paths,
    host::{boot_time, unix_seconds},
    replica::{
        command::{Action, Reason},
        control::Record,
        version,
    },
};

const DAY: Duration = Duration::from_hours(24);
const UPKEEP_EVERY: Duration = Duration::from_mins(10);
/// After a daily snapshot that found no room. The app is degraded until the next attempt, but each reads the volumes.
const NO_ROOM_PAUSE_MIN: Duration = Duration::from_secs(30);
const NO_ROOM_PAUSE_MAX: Duration = Duration::from_hours(1);
/// Between two daily snapshots that are deleted for room, so that a shortage cannot delete the history at once.
const THIN_EVERY: Duration = Duration::from_hours(12);
const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(15);

impl Group {
    pub(super) async fn run_upkeep(self: Arc<Self>) {
        tokio::join!(
            self.follow_snapshots(),
            self.follow_history(),
            self.collect_garbage(),
            self.take_dailies(),
            self.verify_snapshots(),
            self.expire_trash()
        );
    }

    async fn follow_snapshots(self: &Arc<Self>) {
        let (mut changes, mut pause) = (self.control.subscribe(), RETRY_MIN);
        loop {
            let stored = || self.blobs().map_or(0, |blobs| blobs.total_usage());
            let (control, before) = (changes.borrow_and_update().clone(), stored());
            let round = async {
                let mut failure = None;
                for (id, record) in control.snapshots.iter().rev() {
                    if let Err(error) = self.hold(*id, record).await {
                        tracing::debug!(group = ?self.id, snapshot = id, %error, "cannot copy a snapshot yet");
                        failure = failure.or(Some(error).filter(|_| !record.holders.is_empty()));
                    }
                }
                failure
            };
            let failure = tokio::select! {
                failure = round => failure,
                // A caller is waiting for a new snapshot, so it goes before old ones. A transfer resumes.
                _ = changes.wait_for(|new| !new.snapshots.keys().eq(control.snapshots.keys())) => continue,
            };
            let wait = if failure.is_some() { pause } else { UPKEEP_EVERY };
            // A transfer that gets further with each attempt is only slow.
            pause = if failure.is_some() && stored() <= before { RETRY_MAX.min(2 * pause) } else { RETRY_MIN };
            let lasting = failure.filter(|error| matches!(error, Error::Invalid(_)) || pause == RETRY_MAX);
            lock(&self.health).holding_problem = lasting.map(|error| problem("copy a snapshot", &error));
            let changed = changes.wait_for(|new| new.snapshots != control.snapshots || new.members != control.members);
            drop(timeout(wait, changed).await);
        }
    }

    async fn hold(self: &Arc<Self>, snapshot: u64, record: &Record) -> Result<()> {
        let member = self.with(|running| running.member).await?;
        let is_new = !record.holders.contains(&member);
        if is_new {
            // Makes room, and waits for any collection that began before the snapshot was listed.
            let _ = self.collect().await;
        }
        let obtained = self.obtain(record).await;
        lock(&self.last_cut).take_if(|(tree, _)| tree.root().0 == record.content.root);
        let may_decline = !record.complete && self.control().version() >= version::SECOND;
        match obtained {
            Ok(()) if is_new => self.request(Action::Hold { member, snapshot }).await.map(drop),
            Err(Error::Invalid(_)) if may_decline => {
                self.request(Action::Decline { member, snapshot }).await.and(obtained)
            }
            _ => obtained,
        }
    }

    async fn collect_garbage(&self) {
        let (mut changes, mut pause) = (self.control.subscribe(), RETRY_MIN);
        loop {
            let (control, is_done) = (self.control(), matches!(self.collect().await, Ok(true)));
            pause = if is_done { RETRY_MIN } else { RETRY_MAX.min(2 * pause) };
            tokio::select! {
                () = sleep(if is_done { UPKEEP_EVERY } else { pause }) => {}
                () = self.garbage.notified() => {}
                _ = changes.wait_for(|new| !new.snapshots.keys().eq(control.snapshots.keys())) => {}
            }
        }
    }

    /// Deletes the blobs that are neither listed nor in use. Returns false if it has to be repeated, because an
    /// unlisted one is in use: nothing reports the end of a read or a transfer.
    pub(super) async fn collect(&self) -> Result<bool> {
        let turn = self.collecting.clone().lock_owned().await;
        // Before the state is read, so that a new snapshot is always in one of the two.
        lock(&self.unlisted).retain(|_, (_, until)| boot_time() < *until);
        lock(&self.last_cut).take_if(|(_, until)| boot_time() >= *until);
        let roots = self.with(|running| {
            let replica = &running.replica;
            let listed = replica.control().snapshots.values().map(|record| record.content);
            let roots = listed.chain(replica.vault().all().map(|kept| kept.1)).map(|content| Hash(content.root));
            // A replica that lags may hold snapshots that its state does not list.
            (replica.has_replayed() && (replica.is_current() || running.is_full)).then(|| roots.collect::<Vec<_>>())
        });
        let (roots, blobs) = (roots.await?.ok_or_else(Error::no_quorum)?, self.blobs()?);
        try_blocking(move || {
            blobs.collect(&roots, Duration::ZERO)?;
            drop(turn);
            Ok(blobs.has_only(&roots))
        })
        .await
    }

    async fn take_dailies(self: &Arc<Self>) {
        let (mut pause, mut thin_at) = (UPKEEP_EVERY, Duration::ZERO);
        let mut backoff = Backoff::new(NO_ROOM_PAUSE_MIN, NO_ROOM_PAUSE_MAX);
        loop {
            sleep(pause).await;
            let lacks_room = matches!(self.take_daily(unix_seconds(), &mut thin_at).await, Err(Error::Invalid(_)));
            if lacks_room {
                pause = backoff.pause();
                backoff.lengthen();
            } else {
                pause = UPKEEP_EVERY;
                backoff.reset();
            }
        }
    }

    /// On the leader, if one is due. From `thin_at` on, the oldest daily snapshot makes room unless it is the only one
    /// or, on a guarded replica, within its retention.
    async fn take_daily(self: &Arc<Self>, now: u64, thin_at: &mut Duration) -> Result<()> {
        let (control, mut result) = (self.control(), Ok(()));
        if self.with(|running| running.replica.is_leader()).await? && control.needs_daily_snapshot(now) {
            result = self.snapshot(Reason::Daily).await.map(drop);
            let mut dailies = control.snapshots.iter().filter(|(_, record)| record.is_daily() && record.is_available());
            if let (Err(Error::Invalid(_)), Some((&oldest, _)), Some(_)) = (&result, dailies.next(), dailies.next())
                && boot_time() >= *thin_at
                && self.with(move |running| running.replica.has_expired(oldest)).await?
            {
                tracing::warn!(group = ?self.id, snapshot = oldest, "deleting the oldest daily snapshot to make room");
                *thin_at = boot_time() + THIN_EVERY;
                self.request(Action::DeleteSnapshot(oldest)).await?;
                result = self.snapshot(Reason::Daily).await.map(drop);
            }
        }
        lock(&self.health).daily_problem = result.as_ref().err().map(|error| problem("take the daily snapshot", error));
        result.inspect_err(|error| tracing::warn!(group = ?self.id, %error, "cannot take the daily snapshot"))
    }

    /// Verifies one snapshot, a different one each day.
    async fn verify_snapshots(self: &Arc<Self>) {
        loop {
            sleep(DAY).await;
            let ids: Vec<u64> = self.control().snapshots.keys().copied().collect();
            let Some(turn) = (unix_seconds() / DAY.as_secs()).checked_rem(ids.len() as u64) else { continue };
            let snapshot = ids[small(turn)];
            if let Err(error) = self.open_snapshot(snapshot).await {
                tracing::warn!(group = ?self.id, snapshot, %error, "a snapshot is damaged");
            }
        }
    }
}

fn problem(action: &str, error: &Error) -> String {
    format!("cannot {action}: {}", without_paths(error.to_string().lines().next().unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Desired, GroupId, Node, Service};

    #[tokio::test]
    async fn at_the_quota_one_old_daily_snapshot_makes_room_and_then_the_failure_shows() {
        let (directory, id, me) = (tempfile::tempdir().unwrap(), GroupId([1; 32]), Node([1; 32]));
        let service = Service::open(directory.path()).unwrap();
        let desired = Desired {
            me,
            revision: 1,
            recovery: 0,
            founders: vec![me],
            may_found: true,
            voters: vec![me],
            learners: Vec::new(),
            volumes: [("data".into(), 16 << 20)].into(),
            snapshots_kept: 30,
        };
        service.shared.configure(id, desired).await.unwrap();
        let (group, mut thin_at) = (service.shared.group(id).unwrap(), Duration::ZERO);
        let mut noise = blake3::Hasher::new().finalize_xof();
        // Five of them fit.
        for day in 1..=7 {
            let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
            header.set_size(15 << 20);
            header.set_mode(0o600);
            archive.append_data(&mut header, "file", std::io::Read::take(&mut noise, 15 << 20)).unwrap();
            let safety =
                group.import("data".into(), std::io::Cursor::new(archive.into_inner().unwrap())).await.unwrap();
            group.request(Action::DeleteSnapshot(safety.id)).await.unwrap();
            assert_eq!(group.take_daily(u64::MAX, &mut thin_at).await.is_ok(), day < 7, "day {day}");
        }
        assert_eq!(group.control().snapshots.keys().copied().collect::<Vec<_>>(), [4, 6, 8, 10, 12]);
        assert!(group.condition().unwrap().snapshot_problem.unwrap().contains("quota of 80 MiB"));
        service.shutdown().await;
    }
}
