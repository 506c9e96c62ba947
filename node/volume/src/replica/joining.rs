//! How a replica enters and leaves a group: founding, joining, forced recovery and removal.
use std::{collections::BTreeSet, io};

use raft::eraftpb::{Entry, HardState};

use super::{
    ELECTION_TICKS, Event, HEARTBEAT_TICKS, Identity, Replica,
    command::{Genesis, Plan},
    control::Control,
    disk::{Disk, GENESIS},
    integrity::EMPTY,
    message::{Body, Note, Position},
    planted,
    standing::Standing,
    version,
};
use crate::{Node, codec::encode};

impl Identity {
    /// The identity of an empty replica. Founders agree on their ids without talking, and others take `fresh_id`.
    pub(crate) fn new(node: Node, plan: Plan, may_found: bool, fresh_id: u64) -> Self {
        let place = plan.founders.iter().position(|founder| *founder == node).filter(|_| may_found);
        let id = place.filter(|_| plan.recovery == 0).map_or(fresh_id, |place| place as u64 + 1);
        let standing = Some(Standing { copy: fresh_id, anchor: Some(EMPTY), doubted: None });
        Self { node, id, may_found: place.is_some(), plan, guard: None, standing }
    }

    pub(super) fn supports(&self) -> u64 {
        if self.guard.is_some() { version::LATEST } else { version::THIRD }
    }
}

/// Every founder writes the same first entry.
pub(super) fn found(me: &Identity, disk: &mut impl Disk) -> io::Result<()> {
    if !me.may_found || me.plan.recovery > 0 || *disk.range().end() > 0 {
        return Ok(());
    }
    begin(disk, &Genesis { recovery: 0, lineage: 0, voters: (1..).zip(me.plan.founders.iter().copied()).collect() })
}

/// Commits the whole log with it: the lost quorum may have acknowledged entries that look uncommitted here.
fn begin(disk: &mut impl Disk, genesis: &Genesis) -> io::Result<()> {
    let (term, index) = (disk.hard_state().term + 1, disk.range().end() + 1);
    let entry = Entry { entry_type: GENESIS, term, index, data: encode(genesis), ..Entry::default() };
    disk.append(&[entry], &HardState { term, commit: index, ..HardState::default() })
}

impl<D: Disk> Replica<D> {
    /// The nodes that this replica talks to, and the only ones that it listens to.
    pub(crate) fn contacts(&self) -> BTreeSet<Node> {
        let mut nodes: BTreeSet<Node> = self.me.plan.nodes().chain(self.introduced.iter().copied()).collect();
        if !self.is_dormant() {
            nodes.extend(self.control.members.values().map(|member| member.node));
            nodes.extend(self.control.plan.iter().flat_map(Plan::nodes));
        } else if self.me.may_found || (self.control.applied == 0 && self.me.plan.nodes().eq([self.me.node])) {
            nodes.extend(&self.me.plan.founders);
        }
        nodes.remove(&self.me.node);
        nodes
    }

    pub(crate) fn trusts(&self, node: Node) -> bool {
        node != self.me.node && (self.me.plan.wants(node) || self.contacts().contains(&node))
    }

    pub(crate) fn position(&self) -> Position {
        let log = &self.node.raft.raft_log;
        match self.control.applied {
            0 if self.me.may_found => Position::Unfounded,
            0 => Position::Empty,
            _ => Position::Log { recovery: self.control.recovery, term: log.last_term(), index: log.last_index() },
        }
    }

    pub(super) fn greet(&mut self) {
        let is_due = self.ticks < ELECTION_TICKS || self.ticks.is_multiple_of(HEARTBEAT_TICKS);
        if is_due && (self.fresh_report().is_none() || !self.me.plan.wants(self.me.node)) {
            let position = self.position();
            self.outgoing.extend(self.contacts().into_iter().map(|node| (node, Body::Hello(position))));
        }
    }

    pub(super) fn answer_hello(&mut self, sender: Node, position: Position) {
        let control = &self.control;
        let Some(plan) = control.plan.as_ref().filter(|_| !self.is_dormant()) else { return };
        if plan.wants(sender) || control.member_at(sender).is_some() {
            self.outgoing.push((sender, Body::Members(control.members.values().map(|member| member.node).collect())));
            if control.is_guarded() {
                self.tell(sender, Note::Guarded);
            }
        } else if !control.recovering && (position <= Position::Unfounded || self.is_staffed(plan)) {
            // From version 4 on, the log omits a revision that changes nothing.
            let revision = plan.revision.max(if plan.is_like(&self.me.plan) { self.me.plan.revision } else { 0 });
            self.outgoing.push((sender, Body::Removed { revision, applied: (control.term, control.applied) }));
        }
    }

    /// Deleting data takes both the daemon's plan and a peer whose committed state is at least as new as our
    /// whole log. An entry that has not applied here yet may have added this replica again.
    ///
    /// A copy from an earlier recovery epoch may hold writes that the group lacks, so only the daemon deletes it.
    /// From version 4 on, so does one with retained snapshots, and the word of one operator is not enough.
    pub(super) fn consider_removal(&mut self, sender: Node, revision: u64, applied: (u64, u64)) {
        let log = &self.node.raft.raft_log;
        let is_covered =
            if self.is_dormant() { self.control.applied == 0 } else { applied >= (log.last_term(), log.last_index()) };
        let is_current = revision >= self.me.plan.revision && is_covered;
        if !is_current || self.me.plan.wants(self.me.node) {
            return;
        }
        self.dismissals.insert(sender);
        let is_confirmed = self.are_convincing(&self.dismissals) && !self.vault.retains_any();
        if is_confirmed || !self.control.is_guarded() || planted!(OneDismissalSuffices) {
            self.events.push(Event::Removed);
        }
    }

    /// Restarts the group from this copy if all desired voters have reported theirs and none is better. A peer
    /// reports only once it has left the old epoch, so its position is final.
    pub(super) fn recover(&mut self) {
        let (plan, me, own) = (&self.me.plan, self.me.node, self.position());
        let position = |node: &Node| if *node == me { Some(own) } else { self.peers.get(node)?.position };
        let is_best = |nodes: &BTreeSet<Node>| {
            nodes.iter().all(|node| position(node).is_some_and(|other| (other, *node) <= (own, me)))
        };
        let is_eligible = match own {
            Position::Empty => false,
            // An app can gain its first volume after a recovery. If no founder ever had a replica, there is no data.
            Position::Unfounded => {
                is_best(&plan.founders) && plan.founders.iter().all(|node| position(node) == Some(own))
            }
            Position::Log { .. } => plan.voters.contains(&me),
        };
        if is_eligible && is_best(&plan.voters) && self.introduced.is_empty() && !self.halted {
            let genesis = Genesis { recovery: plan.recovery, lineage: self.me.id, voters: [(self.me.id, me)].into() };
            self.failure = begin(self.disk_mut(), &genesis).err();
            self.halted = true;
            self.events.push(Event::Reopen);
        }
    }

    /// The hard state with which to continue from a fetched image, or `None` if the image must not replace the log.
    pub(crate) fn adopt(&self, image: &Control) -> Option<HardState> {
        if self.halted || image.recovery != self.me.plan.recovery || image.node_of(self.me.id) != Some(self.me.node) {
            return None;
        }
        let fresh = HardState { term: image.term, commit: image.applied, ..HardState::default() };
        if self.is_dormant() {
            return Some(fresh);
        }
        let (raft, log) = (&self.node.raft, &self.node.raft.raft_log);
        // A log that contains the image's last entry may hold acknowledged entries after it.
        if image.lineage != self.control.lineage
            || image.applied <= log.committed
            || log.match_term(image.applied, image.term)
        {
            return None;
        }
        Some(if raft.term < image.term { fresh } else { HardState { term: raft.term, vote: raft.vote, ..fresh } })
    }
}
