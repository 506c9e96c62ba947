//! One node's copy of a volume.

use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::cell::data::{DataReport, DataState};

use super::ELECTION;

/// A [`VolumePlan`](bocage_protocol::cell::data::VolumePlan), by node number.
#[derive(Clone, Debug, Default)]
pub(crate) struct Plan {
    pub(crate) epoch: u64,
    pub(crate) revision: u64,
    pub(crate) voters: BTreeSet<u32>,
    pub(crate) learners: BTreeSet<u32>,
}

/// The committed state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Log {
    pub(crate) epoch: u64,
    /// The acknowledged writes that it holds.
    pub(crate) writes: u64,
    pub(super) term: u64,
    pub(super) index: u64,
    pub(super) plan: Plan,
    pub(super) members: BTreeMap<u32, Seat>,
    pub(super) writer: Option<u32>,
    /// The highest lease number that has attached.
    pub(super) lease: u64,
    /// When an entry first committed under another leader than that writer.
    pub(super) deposed: Option<u64>,
    pub(super) writable_at: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Seat {
    pub(super) id: u64,
    pub(super) votes: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Replica {
    /// `None` without a whole copy.
    pub(crate) log: Option<Log>,
    /// From its own daemon.
    pub(crate) plan: Plan,
    /// The lease number of the instance here that wants to write.
    pub(crate) claim: Option<u64>,
    /// Its disk has no room for a new copy.
    pub(crate) is_full: bool,
    pub(super) id: u64,
    pub(super) term: u64,
    pub(super) leader: Option<u32>,
    pub(super) writer_leads: bool,
    /// When it last heard that leader.
    pub(super) heard: u64,
    /// When it last had all that the leader had.
    pub(super) in_step: Option<u64>,
    fetched_bytes: u64,
    copied_permille: u32,
}

impl Plan {
    pub(crate) fn nodes(&self) -> impl Iterator<Item = u32> {
        self.voters.iter().chain(&self.learners).copied()
    }

    pub(super) fn wants(&self, node: u32) -> bool {
        self.nodes().any(|it| it == node)
    }
}

impl Log {
    pub(super) fn founded(founders: &[u32]) -> Self {
        let members = founders.iter().map(|node| (*node, Seat { id: 0, votes: true })).collect();
        Self {
            members,
            plan: Plan { voters: founders.iter().copied().collect(), ..Plan::default() },
            ..Self::default()
        }
    }

    pub(crate) const fn position(&self) -> (u64, u64, u64) {
        (self.epoch, self.term, self.index)
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = u32> {
        self.members.iter().filter(|(_, seat)| seat.votes).map(|(node, _)| *node)
    }

    pub(super) fn votes(&self, node: u32) -> bool {
        self.members.get(&node).is_some_and(|seat| seat.votes)
    }

    pub(crate) fn is_quorum(&self, nodes: &BTreeSet<u32>) -> bool {
        self.voters().filter(|voter| nodes.contains(voter)).count() > self.voters().count() / 2
    }
}

impl Replica {
    pub(super) fn new(id: u64, log: Option<Log>) -> Self {
        Self { log, id, ..Self::default() }
    }

    /// Its log, unless a recovery has ended that epoch.
    pub(crate) fn active(&self) -> Option<&Log> {
        self.log.as_ref().filter(|log| log.epoch == self.plan.epoch)
    }

    pub(super) fn position(&self) -> Option<(u64, u64, u64)> {
        self.log.as_ref().map(Log::position)
    }

    /// Whether an instance here wants to write, and has not been fenced.
    pub(super) fn may_write(&self) -> bool {
        self.active().is_some_and(|log| self.claim >= Some(log.lease))
    }

    /// The nodes that its daemon keeps links to.
    pub(crate) fn contacts(&self) -> impl Iterator<Item = u32> {
        let of_log = self.active().into_iter().flat_map(|log| log.members.keys().copied().chain(log.plan.nodes()));
        self.plan.nodes().chain(of_log)
    }

    pub(super) fn adopt(&mut self, plan: &Plan) {
        if plan.epoch > self.plan.epoch {
            *self = Self::new(self.id, self.log.take());
        }
        if (plan.epoch, plan.revision) > (self.plan.epoch, self.plan.revision) || self.plan.voters.is_empty() {
            self.plan = plan.clone();
        }
    }

    /// A new epoch starts from the plan's only voter, unless that is empty.
    pub(super) fn restart_if_chosen(&mut self, me: u32) {
        let plan = &self.plan;
        if let Some(log) = self.log.as_mut().filter(|log| log.epoch < plan.epoch && plan.voters.iter().eq([&me])) {
            let members = [(me, Seat { id: self.id, votes: true })].into();
            *log = Log { epoch: plan.epoch, writes: log.writes, plan: plan.clone(), members, ..Log::default() };
        }
    }

    /// Returns whether it now has all that it lacked.
    pub(super) fn fetch(&mut self, bytes: u64, lacked_bytes: u64) -> bool {
        if self.is_full && self.active().is_none() {
            return false;
        }
        let is_done = self.fetched_bytes + bytes >= lacked_bytes;
        self.fetched_bytes = if is_done { 0 } else { self.fetched_bytes + bytes };
        self.copied_permille = u32::try_from(self.fetched_bytes * 1_000 / lacked_bytes.max(1)).unwrap_or(1_000);
        is_done
    }

    /// On a disk that works.
    pub(crate) fn report(&self, me: u32, at: u64, size_bytes: u64) -> DataReport {
        let mut report = DataReport::default();
        report.has_leader = self.leader.is_some();
        report.state = match self.active() {
            Some(_) if report.has_leader && self.in_step.is_some_and(|then| at < then + ELECTION) => DataState::Current,
            Some(_) => DataState::Behind,
            None => DataState::Copying,
        };
        report.position = self.position();
        report.votes = self.active().is_some_and(|log| log.votes(me));
        report.writer_leads = report.has_leader && self.writer_leads;
        report.copied_permille = self.copied_permille;
        report.stored_bytes = if self.log.is_some() { size_bytes } else { 0 };
        report
    }
}
