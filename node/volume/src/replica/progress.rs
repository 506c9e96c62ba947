//! How far each member has come. The leader observes it, and reports it with its heartbeats.
use std::{collections::BTreeSet, time::Duration};

use super::{
    Replica, SILENCE_MAX,
    disk::Disk,
    message::{Report, Shortage},
    version,
};
use crate::Node;

/// A lagging member that is silent for longer is no longer taken to be catching up.
const COPYING_SILENCE_MAX: Duration = Duration::from_secs(30);

/// A leader that can commit nothing for this long no longer counts as one, so that the tenant can recover.
const INQUORATE_MAX: Duration = Duration::from_mins(1);

/// A member that is out of step.
#[derive(Clone, Copy)]
pub(super) struct Lag {
    since: Duration,
    matched: u64,
    /// When its log reached `matched`.
    advanced: Duration,
}

impl<D: Disk> Replica<D> {
    pub(super) fn track_members(&mut self) {
        self.leading_since = self.is_leader().then(|| self.leading_since.unwrap_or(self.now));
        let lagging = self.control.members.keys().filter(|id| self.is_leader() && !self.keeps_up(**id));
        let update = |id: &u64| {
            let new = Lag { since: self.now, matched: self.matched(*id), advanced: self.now };
            let old = self.lagging.get(id).copied().unwrap_or(new);
            (*id, if new.matched > old.matched { Lag { since: old.since, ..new } } else { old })
        };
        self.lagging = lagging.map(update).collect();
    }

    /// On the leader: for how long the member has been out of step.
    pub(super) fn lag(&self, id: u64) -> Duration {
        self.lagging.get(&id).map_or(Duration::ZERO, |lag| self.now.saturating_sub(lag.since))
    }

    /// On the leader: for how long the member has been out of step without gaining an entry.
    pub(super) fn stall(&self, id: u64) -> Duration {
        self.lagging.get(&id).map_or(Duration::ZERO, |lag| self.now.saturating_sub(lag.advanced))
    }

    pub(super) fn was_heard(&self, id: u64, within: Duration) -> bool {
        let peer = self.control.node_of(id).and_then(|node| self.peers.get(&node));
        id == self.me.id || peer.is_some_and(|peer| peer.id == id && self.now <= peer.heard + within)
    }

    /// On the leader: whether the member answers, and is at most two heartbeats behind.
    pub(super) fn keeps_up(&self, id: u64) -> bool {
        id == self.me.id || (self.was_heard(id, SILENCE_MAX) && self.matched(id) >= self.marks[0])
    }

    pub(super) fn matched(&self, id: u64) -> u64 {
        self.node.raft.prs().get(id).map_or(0, |progress| progress.matched)
    }

    pub(super) fn make_report(&self) -> Report {
        let ids = || self.control.members.keys().copied();
        let in_step: BTreeSet<u64> = ids().filter(|id| self.keeps_up(*id)).collect();
        // No member can fetch a snapshot whose holders are all down.
        let snapshots = || {
            self.control.snapshots.values().filter(|record| record.complete && !record.holders.is_disjoint(&in_step))
        };
        let followers = in_step.iter().filter(|id| **id != self.me.id).filter_map(|id| self.control.node_of(*id));
        Report {
            floor: ids().map(|id| self.matched(id)).min().unwrap_or(0),
            caught_up: in_step
                .iter()
                .copied()
                .filter(|id| snapshots().all(|record| record.holders.contains(id)))
                .collect(),
            sources: Some(followers.filter(|node| self.supported_by(*node) > version::FIRST).collect()),
            copying: Some(ids().any(|id| !in_step.contains(&id) && self.was_heard(id, COPYING_SILENCE_MAX))),
            in_step: Some(in_step),
        }
    }

    pub(super) fn fresh_report(&self) -> Option<&Report> {
        self.report.as_ref().filter(|(_, time)| self.now <= *time + SILENCE_MAX).map(|(report, _)| report)
    }

    /// Whether the member is in step and holds the snapshots.
    pub(crate) fn is_caught_up(&self, id: u64) -> bool {
        self.fresh_report().is_some_and(|report| report.caught_up.contains(&id))
    }

    pub(crate) fn is_in_step(&self, id: u64) -> bool {
        self.fresh_report().is_some_and(|report| report.in_step().contains(&id))
    }

    pub(crate) fn has_leader(&self) -> bool {
        let is_stuck = self.control.is_guarded() && self.now > self.quorate_at + INQUORATE_MAX;
        self.node.raft.leader_id != 0 && self.fresh_report().is_some() && !is_stuck
    }

    pub(crate) fn is_quorate(&self) -> bool {
        self.control.voters().filter(|id| self.is_in_step(*id)).count() > self.control.voters().count() / 2
    }

    pub(crate) fn writer_leads(&self) -> bool {
        let raft = &self.node.raft;
        let lease = self.control.lease.filter(|lease| (lease.member, lease.term) == (raft.leader_id, raft.term));
        self.has_leader() && lease.is_some_and(|lease| self.control.stream(lease.stream).is_some())
    }

    pub(crate) fn is_current(&self) -> bool {
        self.is_in_step(self.me.id) && self.control.plan.is_some()
    }

    /// The log has every write that was acknowledged before this time. Without a quorum in step, the leader may have
    /// been deposed.
    pub(crate) fn current_at(&self) -> Option<Duration> {
        let is_known = self.is_current() && self.is_quorate();
        self.report.as_ref().filter(|_| is_known).map(|(_, time)| time.saturating_sub(SILENCE_MAX))
    }

    /// Whether its state has reached everything that it may have applied before it was opened.
    pub(crate) fn has_replayed(&self) -> bool {
        !self.is_dormant() && self.control.applied >= self.inherited.min(self.node.raft.raft_log.last_index())
    }

    /// The shortage that a write from here cannot avoid: this replica's own, or that of the best quorum.
    pub(crate) fn write_shortage(&self) -> Option<Shortage> {
        let live = self.control.voters().filter(|id| self.was_heard(*id, SILENCE_MAX));
        let mut shortages: Vec<_> = live.map(|id| self.peers.get(&self.control.node_of(id)?)?.shortage).collect();
        shortages.sort_unstable();
        self.shortage.max(shortages.get(self.control.voters().count() / 2).copied().flatten())
    }

    /// The nodes to ask for an image, best first. The leader comes last, because it usually serves the app.
    pub(crate) fn sources(&self, leader: Node) -> Vec<Node> {
        self.sources.iter().copied().filter(|node| self.trusts(*node)).chain([leader]).collect()
    }

    /// The index up to which no member needs the log.
    pub(crate) fn floor(&self) -> u64 {
        self.report.as_ref().map_or(0, |(report, _)| report.floor)
    }

    pub(crate) fn has_paused_member(&self) -> bool {
        self.me.guard.as_ref().is_some_and(|guard| guard.has_paused_member == Some(true))
    }

    pub(crate) fn is_any_copying(&self) -> bool {
        self.report.as_ref().is_some_and(|(report, _)| report.copying == Some(true))
    }
}
