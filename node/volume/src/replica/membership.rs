//! The leader steers the members towards the plan, one change at a time.
//!
//! A voter is demoted before it is removed. By the time that it deletes its data, a quorum therefore knows that its
//! vote is no longer needed.
use std::{io, time::Duration};

use raft::eraftpb::{ConfChange, ConfChangeType};

use super::{
    Replica, SILENCE_MAX,
    command::{Change, Command, Plan},
    control::Member,
    disk::{CHANGE, Disk},
};
use crate::{MEMBERS_MAX, codec::encode};

/// A member that has been out of step for this long counts as dead or failed.
const LAG_MAX: Duration = Duration::from_secs(10);
/// A restore or import is cancelled if its member makes no progress for this long. Its own writes can make it lag.
const STAGE_STALL_MAX: Duration = Duration::from_secs(30);

impl<D: Disk> Replica<D> {
    pub(super) fn review_members(&mut self) {
        if !std::mem::take(&mut self.review) {
            return;
        }
        self.track_members();
        self.review_version();
        if !self.control.has_reached(&self.me.plan) {
            if let Ok(Some(entry)) = self.sealed(&Command::Configure(self.me.plan.clone()), None) {
                self.propose(entry);
            }
            return;
        }
        if !self.is_established() {
            return;
        }
        let report = self.make_report();
        if self.fresh_report().is_none_or(|last| last.caught_up != report.caught_up || last.in_step != report.in_step) {
            self.node.ping();
        }
        self.report = Some((report, self.now));
        if self.control.stage.as_ref().is_some_and(|stage| self.stall(stage.member) > STAGE_STALL_MAX) {
            self.cancel_stage();
        }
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
        let mut others = members.iter().filter(|(id, _)| **id != self.me.id);
        let change = others
            .find_map(|(id, member)| self.change_for(plan, *id, *member).filter(|it| self.control.follows_plan(*it)));
        change.or_else(|| {
            let mut missing = plan.nodes().filter(|node| self.control.member_at(*node).is_none());
            missing.find_map(|node| {
                let peer = self.peers.get(&node)?;
                let may_join = self.now <= peer.heard + SILENCE_MAX
                    && peer.supports >= self.control.version()
                    && !members.contains_key(&peer.id)
                    && members.len() < MEMBERS_MAX;
                may_join.then_some(Change::Add(peer.id, node))
            })
        })
    }

    fn change_for(&self, plan: &Plan, id: u64, member: Member) -> Option<Change> {
        // Its node has come back empty under another id, or with a build that cannot read the log.
        let is_lost =
            self.peers.get(&member.node).is_some_and(|peer| peer.id != id || peer.supports < self.control.version());
        let (should_vote, is_down) = (plan.voters.contains(&member.node), self.lag(id) > LAG_MAX);
        let writes = self.control.writer.as_ref().is_some_and(|writer| writer.member == id);
        let may_leave = is_down || (self.is_staffed(plan) && !(writes && member.voter));
        if member.voter {
            ((is_lost || (!should_vote && may_leave)) && self.can_spare(id)).then_some(Change::Demote(id))
        } else if is_lost {
            Some(Change::Remove(id))
        } else if plan.wants(member.node) {
            // With the entry that added it in its log, it ignores the notice of an earlier removal.
            let has_joined = self.matched(id) >= self.node.raft.pending_conf_index;
            (should_vote && has_joined && self.is_in_step(id)).then_some(Change::Promote(id))
        } else {
            let copies = if is_down { 1 } else { plan.voters.len() / 2 + 1 };
            let blocks_repair = self.control.members.len() == MEMBERS_MAX;
            (blocks_repair || (may_leave && self.has_handed_over(plan, id, copies))).then_some(Change::Remove(id))
        }
    }

    /// Whether every desired voter votes and is in step.
    pub(super) fn is_staffed(&self, plan: &Plan) -> bool {
        let serves = |id| self.control.members[&id].voter && self.is_in_step(id);
        plan.voters.iter().all(|node| self.control.member_at(*node).is_some_and(serves))
    }

    /// Whether each of the member's snapshots has this many `copies` among the desired voters.
    fn has_handed_over(&self, plan: &Plan, id: u64, copies: usize) -> bool {
        let stays = |id: &&u64| self.control.node_of(**id).is_some_and(|node| plan.voters.contains(&node));
        let mut held = self.control.snapshots.values().filter(|record| record.complete && record.holders.contains(&id));
        held.all(|record| record.holders.iter().filter(stays).count() >= copies)
    }

    /// Whether a quorum of the other voters is in step.
    fn can_spare(&self, id: u64) -> bool {
        let others = || self.control.voters().filter(|other| *other != id);
        others().filter(|other| self.is_in_step(*other)).count() > others().count() / 2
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
}
