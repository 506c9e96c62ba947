//! Watches a replica's disk, and works out the replica's status and condition.
use std::{io, time::Duration};

use super::{
    health::{Inventory, blank_status},
    home::Home,
    running::Running,
    salvage,
};
use crate::{
    Condition, GroupId, ReplicaState, Status,
    condition::Fault,
    host::{boot_time, free_bytes, unix_seconds},
};

/// An idle replica writes nothing else, so it would not notice a bad disk.
const PROBE_EVERY: Duration = Duration::from_secs(10);
/// A reopened replica counts as failed until it has run for this long and then written a checkpoint.
const PROBATION: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Monitor {
    /// The last failure in full, until the replica is open again.
    pub problem: Option<String>,
    pub fault: Option<Fault>,
    /// `None` until the current generation has been read.
    inventory: Option<Inventory>,
    current_at: Option<u64>,
    probe_at: Duration,
}

impl Monitor {
    pub(super) fn new(home: &Home) -> Self {
        Self { current_at: home.current_at(), ..Self::default() }
    }

    /// Call this when the generation has changed.
    pub(super) fn forget_copy(&mut self) {
        (self.inventory, self.current_at) = (None, None);
    }

    pub(super) fn failed(&mut self, fault: Fault, group: GroupId, home: &Home) {
        (self.fault, self.probe_at) = (Some(fault), Duration::ZERO);
        self.inventory.get_or_insert_with(|| {
            // Whatever made the replica panic may do so again.
            let read =
                || salvage::open(group, &home.path()).map(|view| Inventory::of(&view.store, &view.control, home.me.id));
            std::panic::catch_unwind(read).ok().and_then(Result::ok).unwrap_or_default()
        });
    }

    pub(super) fn tick(&mut self, now: Duration, home: &Home, running: &mut Running) -> io::Result<()> {
        let was_known = self.current_at.is_some();
        if let Some(time) = running.replica.current_at() {
            self.current_at = Some(unix_seconds().saturating_sub(boot_time().saturating_sub(time).as_secs() + 1));
        }
        if now >= self.probe_at || was_known != self.current_at.is_some() {
            running.replica.disk().wal.open_newest()?;
            home.probe(self.current_at)?;
            self.probe_at = now + PROBE_EVERY;
        }
        if self.fault.is_some() && now >= running.opened + PROBATION {
            running.save_now()?;
            self.fault = None;
        }
        Ok(())
    }

    pub(super) fn status(&mut self, group: GroupId, home: &Home, running: Option<&Running>) -> Status {
        let peers = home.me.plan.nodes().filter(|node| *node != home.me.node).collect();
        let mut status = Status { peers, problem: self.problem.clone(), ..blank_status(group) };
        if let Some(running) = running {
            self.inventory = Some(running.inventory());
            running.describe(&mut status);
        }
        if let Some(inventory) = &self.inventory {
            (status.volumes, status.snapshots) = (inventory.volumes.clone(), inventory.snapshots.clone());
        }
        status
    }

    /// As of the last call of `status`.
    pub(super) fn condition(&self, home: &Home, running: Option<&Running>, is_fetching: bool) -> Condition {
        let (unknown, replica) = (Inventory::default(), running.map(|running| &running.replica));
        let inventory = self.inventory.as_ref().unwrap_or(&unknown);
        let mut condition = Condition {
            state: if is_fetching || inventory.position.is_none() {
                ReplicaState::Copying
            } else {
                ReplicaState::Behind
            },
            position: inventory.position,
            votes: inventory.votes
                && inventory.position.is_some_and(|(recovery, ..)| recovery == home.me.plan.recovery),
            current_at: self.current_at,
            free_bytes: free_bytes(&home.directory).unwrap_or(0),
            volumes: inventory.volumes.clone(),
            newest_snapshot: inventory.newest_snapshot,
            log_version: inventory.log_version,
            ..Condition::default()
        };
        if let Some(fault) = self.fault.clone() {
            return fault.mark(condition);
        }
        if let Some(replica) = replica {
            (condition.has_leader, condition.writer_leads) = (replica.has_leader(), replica.writer_leads());
            if replica.is_current() {
                condition.state = ReplicaState::Current;
            }
        }
        if running.is_some_and(|running| running.is_full) {
            return Fault::of(&io::ErrorKind::StorageFull.into()).mark(condition);
        }
        condition
    }
}
