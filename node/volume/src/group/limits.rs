//! Keeps a replica's log, history, stage and blobs within its room on the disk and its quota.
use std::{
    io::{self, Read},
    sync::Arc,
    time::Duration,
};

use tokio_util::sync::CancellationToken;

use super::{Group, Volumes, running::Running};
use crate::{
    Error, Result,
    host::{boot_time, free_bytes, unix_ms},
    replica::command::{Plan, Reason},
    space::{self, Claim},
};

/// The log is kept for an absent member until it exceeds the stored data by this much. An image is cheaper then.
const LOG_SLACK_BYTES: u64 = 64 << 20;
const LOG_ENTRIES_MAX: usize = 1 << 20;
/// For a member that is copying, it is kept up to the quota and this much more.
const COPYING_SLACK_BYTES: u64 = 1 << 30;
/// Without any room, it is still kept for a member that is a moment behind.
const LOG_BYTES_MIN: u64 = 16 << 20;
/// Between two checks of the room. A stage of this size needs none.
const STEP_BYTES: u64 = 1 << 20;
/// Without any room, this much history is kept, so that backups can follow the changes.
const HISTORY_BYTES_MIN: u64 = 16 << 20;
/// With less free space the history is deleted, well before the ballast is needed.
const HISTORY_FREE_BYTES_MIN: u64 = 48 << 20;
/// The history is also deleted if writes outrun its shortening by twice the quota and this much.
const HISTORY_SLACK_BYTES: u64 = 1 << 30;
/// After a past state was read, its copy does not push that state out of the history for this long.
const HISTORY_GRACE: Duration = Duration::from_mins(15);

impl Running {
    pub(super) fn used(&self, volumes: &Volumes) -> io::Result<u64> {
        volumes.values().map(|volume| self.store().used(volume.tree)).sum()
    }

    /// Reports this replica's use of the disk, and cancels a stage that has no room.
    pub(super) fn claim_space(&mut self, plan: &Plan) -> io::Result<()> {
        let group = &self.group;
        let other =
            self.replica.disk().wal.bytes() + self.replica.disk().history.bytes() + group.blobs()?.total_usage();
        let other = other + self.earlier.iter().map(|it| it.history.bytes()).sum::<u64>();
        group.space.claim(group.id, Claim { size: plan.size(), live: self.store().disk_bytes()?, other });
        if let Some(stage) = self.replica.control().stage.as_ref().filter(|_| !self.replica.control().bars_writers())
            && self.used(&stage.volumes)? > STEP_BYTES
            && group.space.room(group.id)?.urgent == 0
        {
            self.replica.cancel_stage();
        }
        Ok(())
    }

    /// How much of the log to keep for lagging members.
    pub(super) fn log_bytes_max(&self) -> io::Result<u64> {
        let wal = &self.replica.disk().wal;
        Ok(if !wal.has_old_segments() || self.is_full {
            0
        } else if self.group.space.room(self.group.id)?.urgent == 0 {
            LOG_BYTES_MIN
        } else if self.replica.has_paused_member() {
            u64::MAX
        } else if self.replica.is_any_copying() {
            self.quota().saturating_add(COPYING_SLACK_BYTES)
        } else if wal.entries() > LOG_ENTRIES_MAX {
            LOG_BYTES_MIN
        } else {
            let trees = self.replica.control().trees().into_keys();
            trees.map(|tree| self.store().used(tree)).sum::<io::Result<u64>>()? + LOG_SLACK_BYTES
        })
    }

    pub(super) fn tend_history(&mut self) -> io::Result<()> {
        let window_ms = self.ageing.window_ms();
        let bytes = if window_ms > Some(0) { self.history_bytes_max()? } else { None };
        if let Some(window_ms) = window_ms {
            self.expire_earlier(bytes.map_or(0, |_| window_ms));
        }
        let (files, control) = self.replica.disk_and_control();
        files.history.uptime_ms = self.ageing.uptime_ms();
        match (window_ms, bytes) {
            (Some(window_ms), Some(bytes)) if control.plan.is_some() => files.tend_history(control, window_ms, bytes),
            (Some(_), None) => files.history.clear(),
            // A recovery or the daemon is about to supply the bounds.
            _ => {}
        }
        let has_history = self.replica.disk().history.earliest_ms(u64::MAX).is_some();
        if std::mem::replace(&mut self.had_history, has_history) && !has_history && window_ms > Some(0) {
            self.group.report_lost_history(unix_ms(), "its disk was full, or has failed");
        }
        Ok(())
    }

    /// Fast writes can use up the last free space between two ticks, so the history also gives way as it grows.
    pub(super) fn check_history_growth(&mut self) -> io::Result<()> {
        let history = &mut self.replica.disk_mut().history;
        if history.unchecked_bytes < STEP_BYTES {
            return Ok(());
        }
        history.unchecked_bytes = 0;
        if free_bytes(&self.group.directory)? < HISTORY_FREE_BYTES_MIN { self.tend_history() } else { Ok(()) }
    }

    /// `None` if the history must go at once.
    fn history_bytes_max(&mut self) -> io::Result<Option<u64>> {
        let (control, history, now) = (self.replica.control(), &self.replica.disk().history, boot_time());
        let (used, bytes) = (self.used(&control.volumes)?, history.bytes());
        // Removing a volume from the plan must not delete its history.
        let volumes = control.volumes.values().chain(control.trashed().iter().map(|trashed| &trashed.volume));
        let quota = space::quota(volumes.map(|volume| volume.size).fold(0, u64::saturating_add));
        if self.is_full
            || free_bytes(&self.group.directory)? < HISTORY_FREE_BYTES_MIN
            || bytes > quota.saturating_mul(3).saturating_add(HISTORY_SLACK_BYTES)
        {
            return Ok(None);
        }
        let room = self.group.space.room(self.group.id)?;
        if history.is_being_read() {
            self.history_read = Some(now);
            return Ok(Some(quota.saturating_mul(2)));
        }
        // Normally it leaves room for one more copy of the data: a snapshot, an export or a stage.
        let (quota, available) = match self.history_read {
            Some(time) if now < time + HISTORY_GRACE => (quota.saturating_mul(2), bytes + room.urgent),
            _ => (quota, (bytes + room.spare).saturating_sub(used)),
        };
        Ok(Some(available.saturating_sub(HISTORY_BYTES_MIN).clamp(HISTORY_BYTES_MIN, quota)))
    }

    fn quota(&self) -> u64 {
        space::quota(self.replica.control().plan.as_ref().map_or(0, Plan::size))
    }

    /// The data beyond the sizes in the plan, which includes all of an unlisted volume.
    fn excess(&self, volumes: &Volumes) -> io::Result<u64> {
        let planned = |name| self.replica.control().plan.as_ref()?.volumes.get(name).copied();
        volumes
            .iter()
            .map(|(name, volume)| Ok(self.store().used(volume.tree)?.saturating_sub(planned(name).unwrap_or(0))))
            .sum()
    }

    /// Fails if swapping the stage in would take the excess data over the quota, or further over it.
    pub(super) fn check_stage(&self) -> Result<()> {
        let control = self.replica.control();
        let staged = control.stage.iter().flat_map(|stage| stage.volumes.clone());
        let after = self.excess(&control.volumes.clone().into_iter().chain(staged).collect())?;
        if after > self.quota().max(self.excess(&control.volumes)?) {
            return Err(space::over_quota("the new contents", self.quota()));
        }
        Ok(())
    }
}

/// What one piece of work may write.
#[derive(Clone)]
pub(super) struct Allowance {
    group: Arc<Group>,
    what: &'static str,
    is_urgent: bool,
    /// The quota, if it applies, and the part of it that excess data takes.
    quota: Option<(u64, u64)>,
}

impl Allowance {
    pub(super) fn spare(group: &Arc<Group>, what: &'static str) -> Self {
        Self { group: group.clone(), what, is_urgent: false, quota: None }
    }

    pub(super) fn urgent(group: &Arc<Group>, what: &'static str) -> Self {
        Self { is_urgent: true, ..Self::spare(group, what) }
    }

    /// The replica that took the snapshot has checked the quota.
    pub(super) fn to_hold(group: &Arc<Group>, reason: Reason) -> Self {
        if reason == Reason::Safety {
            Self::urgent(group, "a snapshot of the current contents")
        } else {
            Self::spare(group, "the snapshot")
        }
    }

    /// A safety snapshot is exempt from the quota, so that a restore stays possible.
    pub(super) async fn to_take(group: &Arc<Group>, reason: Reason) -> Result<Self> {
        let quota = group.with(|running| {
            let control = running.replica.control();
            let trashed = control.trashed().iter().map(|trashed| running.store().used(trashed.volume.tree));
            io::Result::Ok((running.quota(), running.excess(&control.volumes)? + trashed.sum::<io::Result<u64>>()?))
        });
        Ok(Self { quota: Some(quota.await??).filter(|_| reason != Reason::Safety), ..Self::to_hold(group, reason) })
    }

    /// Fails unless `bytes` more fit. Returns the room on the disk.
    pub(super) fn check(&self, bytes: u64) -> Result<u64> {
        if let Some((quota, excess)) = self.quota
            && self.group.blobs()?.total_usage() + excess + bytes > quota
        {
            return Err(space::over_quota(self.what, quota));
        }
        let room = self.group.space.room(self.group.id)?;
        let room = if self.is_urgent { room.urgent } else { room.spare };
        if room > bytes { Ok(room) } else { Err(space::no_room(self.what)) }
    }

    /// The input of the work. Reading fails once the allowance is used up or the work is `cancelled`.
    pub(super) fn meter<R>(self, input: R, cancelled: CancellationToken) -> Metered<R> {
        Metered { allowance: self, input, cancelled, unchecked: 0 }
    }
}

pub(super) struct Metered<R> {
    allowance: Allowance,
    input: R,
    cancelled: CancellationToken,
    unchecked: u64,
}

impl<R> Metered<R> {
    pub(super) fn charge(&mut self, bytes: usize) -> io::Result<()> {
        if self.cancelled.is_cancelled() {
            return Err(Error::stopped().into());
        }
        if self.unchecked >= STEP_BYTES {
            self.allowance.check(0)?;
            self.unchecked = 0;
        }
        self.unchecked += bytes as u64;
        Ok(())
    }
}

impl<R: Read> Read for Metered<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        self.charge(length).map(|()| length)
    }
}
