//! A model of the runners' volume service: one Raft group that follows the plans which the daemons give it.
//!
//! It advances in ticks, and has no messages: an entry commits at once on every replica that is in step, or not at all.
//! The real group has a simulation of its own.

pub(crate) mod faults;
mod replica;
mod members;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::replica::{Log, Plan, Replica};
use crate::{
    scenario::Volume,
    world::{MILLI, SECOND},
};

/// The writer commits one write in each.
pub(crate) const TICK: u64 = 250 * MILLI;
const ELECTION: u64 = 3 * SECOND;
/// A successor waits this long for the lease of a writer that has not detached.
const LEASE_WAIT: u64 = 5_500 * MILLI;

/// Whether two nodes' replicas can work together now. For a node and itself: whether its replica works.
pub(crate) type Links<'a> = &'a dyn Fn(u32, u32) -> bool;

#[derive(Debug, Default)]
pub(crate) struct Group {
    /// By node.
    pub(crate) replicas: BTreeMap<u32, Replica>,
    size_bytes: u64,
    copied_per_tick: u64,
    written_per_tick: u64,
    /// Founders have the id 0.
    last_id: u64,
}

impl Group {
    pub(crate) fn new(spec: &Volume) -> Self {
        let per_tick = |kbit: u64| kbit * (TICK / MILLI) / 8;
        Self {
            size_bytes: spec.size_bytes(),
            copied_per_tick: per_tick(spec.link_mbit * 1_000),
            written_per_tick: per_tick(spec.write_kbit),
            ..Self::default()
        }
    }

    /// Creates the replica if there is none. With `founders` it writes the first entry, and otherwise starts empty.
    pub(crate) fn configure(&mut self, node: u32, plan: &Plan, founders: Option<&[u32]>) {
        let replica = self.replicas.entry(node).or_insert_with(|| {
            self.last_id += 1;
            match founders.filter(|_| plan.epoch == 0) {
                Some(founders) => Replica::new(0, Some(Log::founded(founders))),
                None => Replica::new(self.last_id, None),
            }
        });
        replica.adopt(plan);
    }

    /// Returns the nodes whose writers had a write acknowledged.
    pub(crate) fn tick(&mut self, at: u64, links: Links<'_>) -> Vec<u32> {
        let mut wrote = Vec::new();
        for node in self.replicas.keys().copied().collect::<Vec<_>>() {
            let replica = self.replica(node);
            if !links(node, node) || at >= replica.heard + ELECTION {
                replica.leader = None;
            }
            if !links(node, node) {
                continue;
            }
            replica.restart_if_chosen(node);
            if replica.leader != Some(node) {
                self.campaign(node, at, links);
            }
            if self.replicas[&node].leader == Some(node) && self.lead(node, at, links) {
                wrote.push(node);
            }
        }
        wrote
    }

    /// Whether a replica that `node` reaches knows that the group has removed it.
    pub(crate) fn has_removed(&self, node: u32, links: Links<'_>) -> bool {
        let own = &self.replicas[&node];
        let logs = self.replicas.iter().filter(|(peer, _)| links(node, **peer)).filter_map(|(_, it)| it.active());
        logs.filter(|log| log.epoch == own.plan.epoch && Some(log.position()) >= own.position())
            .any(|log| !log.members.contains_key(&node) && !log.plan.wants(node))
    }

    /// Whether the replica on `node` is the one that the log names, and has not left the log's epoch.
    pub(crate) fn is_member(&self, log: &Log, node: u32) -> bool {
        let both = self.replicas.get(&node).zip(log.members.get(&node));
        both.is_some_and(|(replica, seat)| replica.id == seat.id && replica.plan.epoch == log.epoch)
    }

    fn replica(&mut self, node: u32) -> &mut Replica {
        self.replicas.get_mut(&node).expect("it is a replica's node")
    }

    /// With a pre-vote. The leader hands over to a writer, and when it is no longer desired.
    fn campaign(&mut self, node: u32, at: u64, links: Links<'_>) {
        let own = &self.replicas[&node];
        let Some(log) = own.active().filter(|log| log.votes(node)) else { return };
        let leader = own.leader.filter(|it| links(node, *it)).and_then(|it| self.replicas.get_key_value(&it));
        let takes_over = leader.is_some_and(|(leader, its)| {
            let is_better = log.plan.voters.contains(&node) && !log.plan.voters.contains(leader);
            own.may_write() && own.claim > its.claim || is_better && !its.may_write()
        });
        let grants = |voter: &u32| {
            links(node, *voter) && self.is_member(log, *voter) && {
                let it = &self.replicas[voter];
                (takes_over || it.leader.is_none()) && it.position() <= own.position()
            }
        };
        if !grants(&node) {
            return;
        }
        let votes: BTreeSet<u32> = log.voters().filter(grants).collect();
        if !log.is_quorum(&votes) {
            return;
        }
        let term = votes.iter().map(|voter| self.replicas[voter].term).max().unwrap_or(0) + 1;
        for voter in votes {
            let it = self.replica(voter);
            (it.term, it.leader, it.heard) = (term, Some(node), at);
        }
    }

    /// Returns whether it committed a write.
    fn lead(&mut self, node: u32, at: u64, links: Links<'_>) -> bool {
        let own = &self.replicas[&node];
        let (Some(mut log), term) = (own.active().cloned(), own.term) else { return false };
        let claim = own.claim.filter(|_| own.may_write());
        let reached: BTreeSet<u32> =
            log.members.keys().copied().filter(|it| links(node, *it) && self.is_member(&log, *it)).collect();
        if let Some(later) = reached.iter().map(|it| self.replicas[it].term).find(|it| *it > term) {
            let own = self.replica(node);
            (own.term, own.leader) = (later, None);
            return false;
        }
        if !log.is_quorum(&reached) {
            return false;
        }
        let in_step = self.copy(&log, &reached);
        let mut writes = false;
        if log.is_quorum(&in_step) {
            (log.term, log.index) = (term, log.index + 1);
            writes = self.write(&mut log, node, claim, at, &in_step);
            self.review_members(&mut log, node, &in_step, links);
        }
        for member in reached {
            let it = self.replica(member);
            (it.term, it.leader, it.heard, it.writer_leads) = (term, Some(node), at, writes);
            if in_step.contains(&member) {
                (it.log, it.in_step) = (Some(log.clone()), Some(at));
            }
        }
        writes
    }

    /// Shares the link among those that lack something, and returns the others. An interrupted copy resumes.
    fn copy(&mut self, log: &Log, reached: &BTreeSet<u32>) -> BTreeSet<u32> {
        let (size_bytes, written) = (self.size_bytes, self.written_per_tick);
        let lacks = |it: &Replica| {
            let missed = it.active().map(|own| log.writes.saturating_sub(own.writes).saturating_mul(written));
            // A volume is empty until its first write.
            missed.unwrap_or(u64::MAX).min(if log.writes == 0 { 0 } else { size_bytes })
        };
        let copies = reached.iter().filter(|it| lacks(&self.replicas[it]) > 0).count();
        let share = self.copied_per_tick / copies.max(1) as u64;
        let mut in_step = reached.clone();
        in_step.retain(|node| {
            let replica = self.replica(*node);
            replica.fetch(share, lacks(replica))
        });
        in_step
    }

    fn write(&self, log: &mut Log, node: u32, claim: Option<u64>, at: u64, in_step: &BTreeSet<u32>) -> bool {
        log.writer.take_if(|writer| in_step.contains(writer) && self.replicas[writer].claim.is_none());
        log.deposed = log.writer.filter(|writer| *writer != node).map(|_| log.deposed.unwrap_or(at));
        let Some(lease) = claim else { return false };
        if let Some(deposed) = log.deposed.take() {
            log.writable_at = deposed + LEASE_WAIT;
        }
        (log.writer, log.lease) = (Some(node), lease);
        log.writes += u64::from(at >= log.writable_at);
        at >= log.writable_at
    }
}
