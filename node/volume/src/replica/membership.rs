//! The leader steers the members towards the plan, one change at a time.
//!
//! A voter is demoted before it is removed. By the time that it deletes its data, a quorum therefore knows that its
//! vote is no longer needed.
use std::io;

use raft::eraftpb::{ConfChange, ConfChangeType};

use super::{
    Replica, SILENCE_MAX,
    command::{Change, Command, Plan},
    disk::{CHANGE, Disk},
    message::Report,
};
use crate::{MEMBERS_MAX, codec::encode};

impl<D: Disk> Replica<D> {
    pub(super) fn review_members(&mut self) {
        if !std::mem::take(&mut self.review) {
            return;
        }
        if !self.control.has_reached(&self.me.plan) {
            self.propose(encode(&Command::Configure(self.me.plan.clone())));
            return;
        }
        if !self.is_established() {
            return;
        }
        let report = self.make_report();
        if self.fresh_report().is_none_or(|last| last.caught_up != report.caught_up) {
            self.node.ping();
        }
        self.report = Some((report, self.now));
        let Some(plan) = self.control.plan.as_ref().filter(|_| !self.node.raft.has_pending_conf()) else { return };
        if let Some(change) = self.next_change(plan) {
            if let Some(index) = self.append(CHANGE, encode(&change)) {
                self.node.raft.pending_conf_index = index;
            }
        } else if !plan.voters.contains(&self.me.node) && self.claim.is_none() {
            let desired = plan.voters.iter().filter_map(|node| self.control.member_at(*node));
            if let Some(id) = desired.filter(|id| self.control.members[id].voter && self.keeps_up(*id)).min() {
                self.node.transfer_leader(id);
            }
        }
    }

    fn next_change(&self, plan: &Plan) -> Option<Change> {
        let members = &self.control.members;
        let is_staffed =
            plan.voters.iter().all(|node| self.control.member_at(*node).is_some_and(|id| members[&id].voter));
        let change = members.iter().filter(|(id, _)| **id != self.me.id).find_map(|(&id, member)| {
            // Its node has come back empty, under another id.
            let is_lost = self.peers.get(&member.node).is_some_and(|peer| peer.id != id);
            let should_vote = plan.voters.contains(&member.node);
            if member.voter {
                let writes = self.control.writer.as_ref().is_some_and(|writer| writer.member == id);
                let is_spare = is_lost || (!should_vote && is_staffed && !writes);
                (is_spare && self.can_spare(id)).then_some(Change::Demote(id))
            } else if is_lost || !plan.wants(member.node) {
                Some(Change::Remove(id))
            } else {
                // With the entry that added it in its log, it ignores the notice of an earlier removal.
                let has_joined = self.matched(id) >= self.node.raft.pending_conf_index;
                (should_vote && has_joined && self.is_caught_up(id)).then_some(Change::Promote(id))
            }
        });
        change.or_else(|| {
            let mut missing = plan.nodes().filter(|node| self.control.member_at(*node).is_none());
            missing.find_map(|node| {
                let peer = self.peers.get(&node)?;
                let may_join = self.now <= peer.heard + SILENCE_MAX
                    && !members.contains_key(&peer.id)
                    && members.len() < MEMBERS_MAX;
                may_join.then_some(Change::Add(peer.id, node))
            })
        })
    }

    /// Whether a quorum of the other voters is in step.
    fn can_spare(&self, id: u64) -> bool {
        let others = || self.control.voters().filter(|other| *other != id);
        others().filter(|other| self.is_caught_up(*other)).count() > others().count() / 2
    }

    pub(super) fn reconfigure(&mut self, change: Change) -> io::Result<()> {
        let (change_type, node_id) = match change {
            Change::Add(id, _) | Change::Demote(id) => (ConfChangeType::AddLearnerNode, id),
            Change::Promote(id) => (ConfChangeType::AddNode, id),
            Change::Remove(id) => (ConfChangeType::RemoveNode, id),
        };
        self.node
            .apply_conf_change(&ConfChange { change_type, node_id, ..ConfChange::default() })
            .map_err(io::Error::other)?;
        let raft = &mut self.node.raft;
        if !raft.promotable() && raft.state != raft::StateRole::Follower {
            raft.become_follower(raft.term, 0);
        }
        // A new member starts to fetch its image at the first heartbeat.
        self.node.ping();
        Ok(())
    }

    /// On the leader: whether the member answers, and is at most two heartbeats behind.
    pub(super) fn keeps_up(&self, id: u64) -> bool {
        let peer = self.control.node_of(id).and_then(|node| self.peers.get(&node));
        let answers = peer.is_some_and(|peer| peer.id == id && self.now <= peer.heard + SILENCE_MAX);
        id == self.me.id || (answers && self.matched(id) >= self.marks[0])
    }

    fn matched(&self, id: u64) -> u64 {
        self.node.raft.prs().get(id).map_or(0, |progress| progress.matched)
    }

    pub(super) fn make_report(&self) -> Report {
        let ids = || self.control.members.keys().copied();
        let snapshots = || self.control.snapshots.values().filter(|record| record.is_available());
        Report {
            floor: ids().map(|id| self.matched(id)).min().unwrap_or(0),
            caught_up: ids()
                .filter(|id| self.keeps_up(*id) && snapshots().all(|record| record.holders.contains(id)))
                .collect(),
        }
    }

    pub(super) fn fresh_report(&self) -> Option<&Report> {
        self.report.as_ref().filter(|(_, time)| self.now <= *time + SILENCE_MAX).map(|(report, _)| report)
    }

    pub(crate) fn is_caught_up(&self, id: u64) -> bool {
        self.fresh_report().is_some_and(|report| report.caught_up.contains(&id))
    }

    /// The index up to which no member needs the log.
    pub(crate) fn floor(&self) -> u64 {
        self.report.as_ref().map_or(0, |(report, _)| report.floor)
    }
}
