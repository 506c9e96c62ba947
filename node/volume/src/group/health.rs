//! What the group's thread last published about its replica. Reading it never waits for that thread or for a disk.
use std::{io, time::Duration};

use super::seeding::WAIT_MAX;
use crate::{
    Condition, GroupId, ReplicaState, Status, VolumeStatus, condition::Fault, host::boot_time,
    replica::control::Control, store::Store,
};

/// A thread that publishes nothing for this long is taken to hang in its disk.
const STALL_MAX: Duration = Duration::from_secs(12);
/// The same while it opens the replica, which reads the whole log.
const OPEN_MAX: Duration = Duration::from_mins(1);
/// What it knew about the leader is out of date after this long.
const FRESH_FOR: Duration = Duration::from_secs(4);
/// The wait in the node's queue is the first step of a copy, and less than one per cent of it. It gains a thousandth
/// every five minutes, since a cell replaces a member that reports no progress for ten.
const QUEUED_PERMILLE: u32 = 9;

pub(super) struct Health {
    status: Status,
    condition: Condition,
    published: Duration,
    is_opening: bool,
    /// Of the attempt in progress, and of the best one so far.
    copied_permille: u32,
    best_permille: u32,
    /// Why the image that it needs cannot be stored.
    pub copy_fault: Option<Fault>,
    pub daily_problem: Option<String>,
    pub holding_problem: Option<String>,
}

impl Health {
    pub(super) fn new(group: GroupId) -> Self {
        Self {
            status: blank_status(group),
            condition: Condition::default(),
            published: boot_time(),
            is_opening: true,
            copied_permille: 0,
            best_permille: 0,
            copy_fault: None,
            daily_problem: None,
            holding_problem: None,
        }
    }

    pub(super) fn publish(&mut self, status: Status, condition: Condition) {
        if condition.state == ReplicaState::Current {
            (self.copy_fault, self.copied_permille, self.best_permille) = (None, 0, 0);
        }
        (self.status, self.condition, self.published, self.is_opening) = (status, condition, boot_time(), false);
    }

    pub(super) fn queued(&mut self, waited: Duration) {
        let steps = (1..=QUEUED_PERMILLE).rfind(|step| waited >= WAIT_MAX * *step / QUEUED_PERMILLE);
        self.copied_permille = self.copied_permille.max(steps.unwrap_or(0));
    }

    pub(super) fn best_permille(&self) -> u32 {
        self.best_permille
    }

    /// A fault lasts until an attempt gets clearly further than those that failed.
    pub(super) fn copied(&mut self, bytes: u64, total: u64) {
        let permille = bytes.saturating_mul(u64::from(1000 - QUEUED_PERMILLE)) / total.max(1);
        self.copied_permille = permille.saturating_add(QUEUED_PERMILLE.into()).min(999) as u32;
        if self.copy_fault.is_none() || self.copied_permille > self.best_permille + 10 {
            (self.copy_fault, self.best_permille) = (None, self.copied_permille);
        }
    }

    /// Nothing is known about the copy yet, which must not be taken for its absence.
    pub(super) fn is_opening(&self, now: Duration) -> bool {
        self.is_opening && now < self.published + OPEN_MAX
    }

    pub(super) fn condition(&self, now: Duration) -> Condition {
        let (mut condition, age) = (self.condition.clone(), now.saturating_sub(self.published));
        condition.snapshot_problem = self.daily_problem.clone().or_else(|| self.holding_problem.clone());
        let is_whole = condition.position.is_some() && condition.state != ReplicaState::Copying;
        condition.copied_permille = if is_whole { 1000 } else { self.copied_permille };
        if age > FRESH_FOR {
            (condition.has_leader, condition.writer_leads) = (false, false);
            if condition.state == ReplicaState::Current {
                condition.state = ReplicaState::Behind;
            }
        }
        match self.copy_fault.clone() {
            _ if age > STALL_MAX => Fault::of(&io::ErrorKind::TimedOut.into()).mark(condition),
            Some(fault) if matches!(condition.state, ReplicaState::Copying | ReplicaState::Behind) => {
                fault.mark(condition)
            }
            _ => condition,
        }
    }

    /// For when the thread does not answer.
    pub(super) fn last_status(&self) -> Status {
        let problem = Some("the replica is waiting for its disk".into());
        Status { leader: None, caught_up: false, problem, ..self.status.clone() }
    }
}

pub(super) fn blank_status(group: GroupId) -> Status {
    Status {
        group,
        leader: None,
        writer: None,
        replicas: Vec::new(),
        caught_up: false,
        peers: Vec::new(),
        volumes: Vec::new(),
        snapshots: Vec::new(),
        problem: None,
    }
}

/// What a copy holds. It stays known while the replica is closed.
#[derive(Default)]
pub(super) struct Inventory {
    pub position: Option<(u64, u64, u64)>,
    pub votes: bool,
    pub volumes: Vec<VolumeStatus>,
    pub snapshots: Vec<crate::Snapshot>,
    pub newest_snapshot: Option<u64>,
    pub log_version: u64,
}

impl Inventory {
    pub(super) fn of(store: &Store, control: &Control, member: u64) -> Self {
        let volumes = control.volumes.iter().map(|(name, volume)| VolumeStatus {
            name: name.clone(),
            size: control.limit(name, *volume),
            // The next tick reports a failure of the store.
            used: store.used(volume.tree).unwrap_or(0),
            listed: control.is_listed(name),
        });
        let available = || control.snapshots.iter().filter(|(_, record)| record.is_available());
        let held = available().filter(|(_, record)| record.holders.contains(&member));
        Self {
            position: (control.applied > 0).then_some((control.recovery, control.term, control.applied)),
            votes: control.voters().any(|id| id == member),
            volumes: volumes.collect(),
            snapshots: available().map(|(id, record)| record.content.describe(*id)).collect(),
            newest_snapshot: held.map(|(_, record)| record.content.time).max(),
            log_version: control.version(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queued_copy_reports_progress_every_five_minutes_and_more_once_it_runs() {
        let mut health = Health::new(GroupId([0; 32]));
        let mut reports = Vec::new();
        for minutes in (0..=WAIT_MAX.as_secs() / 60).step_by(5) {
            health.queued(Duration::from_mins(minutes));
            reports.push(health.condition(health.published).copied_permille);
        }
        assert!(reports.iter().all(|permille| *permille < 10), "{reports:?}");
        health.copied(2, 1000);
        reports.push(health.condition(health.published).copied_permille);
        assert!(reports.is_sorted_by(|earlier, later| earlier < later), "{reports:?}");
    }

    #[test]
    fn a_silent_thread_is_first_behind_and_then_failed() {
        let mut health = Health::new(GroupId([0; 32]));
        let current = Condition { state: ReplicaState::Current, has_leader: true, ..Condition::default() };
        health.publish(health.last_status(), current);
        let seen = [1, 5, 13].map(|seconds| health.condition(health.published + Duration::from_secs(seconds)));
        assert_eq!(
            seen.map(|condition| (condition.state, condition.has_leader)),
            [(ReplicaState::Current, true), (ReplicaState::Behind, false), (ReplicaState::Failed, false)]
        );
    }
}
