//! A voter that has had no link to a member's node for long says so in the log, and takes it back once it has one: see
//! `cell::state`'s misses. One whose operator was excluded it misses at once. A word that is not heard is said again, to itself by who leads, else to the leader.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_base::{
    id::{NodeId, OperatorId, ReplicaId},
    time::{Instant, Timestamp},
};
use bocage_membership::identity::Admitted;

use super::Replica;
use crate::cell::{
    Command, Member, Missed, State,
    state::{RULES_OF_MISSED_COPIES, RULES_OF_MISSES},
};

/// A member's node that this one has had no link to for so long is missed. Observers call a dead node down within seconds; this
/// is for what they cannot say any more.
pub(super) const MISSED_AFTER: Duration = Duration::from_mins(5);
/// One that this node has had no link to for so long is away: it is not waited for, and is told what it missed when it is back.
const AWAY_AFTER: Duration = Duration::from_mins(1);
/// A node that has restarted is told of no lost link. A member that it has not reached by then is unreachable.
pub(super) const UNLINKED_AFTER: Duration = Duration::from_secs(5);
/// It is looked so often.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A word that the state does not show is said again after so long; to another leader at once.
const AGAIN: Duration = Duration::from_secs(15);

/// Which members' nodes this one is linked to, and since when it is not.
#[derive(Debug, Default)]
pub(super) struct Missing {
    /// Of the cell's nodes; bounded by this node's links. One left out would be missed though it is there.
    linked: BTreeSet<NodeId>,
    /// When it was noticed first that there is no link.
    since: BTreeMap<NodeId, Instant>,
    /// Nobody watches the nodes of those who were excluded, so nobody calls them down.
    admitted: Admitted,
    looked: Instant,
    /// The last word, and when.
    said: Option<(Said, Instant)>,
}

/// What was said of whom, and to whom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Said {
    member: ReplicaId,
    missed: bool,
    leader: NodeId,
}

impl Missing {
    pub(super) fn link(&mut self, node: NodeId, up: bool) {
        if up {
            self.linked.insert(node);
            self.since.remove(&node);
        } else {
            self.linked.remove(&node);
        }
    }

    pub(super) fn is_linked(&self, node: NodeId) -> bool {
        self.linked.contains(&node)
    }

    pub(super) fn counts(&self, operator: OperatorId) -> bool {
        self.admitted.counts(&operator)
    }

    pub(super) fn is_unreached(&self, node: NodeId, now: Instant) -> bool {
        self.since.get(&node).is_some_and(|since| now.since(*since) >= UNLINKED_AFTER)
    }

    pub(super) fn unlinked_for(&self, me: NodeId, now: Instant) -> BTreeMap<NodeId, Duration> {
        self.since.iter().filter(|(node, _)| **node != me).map(|(node, since)| (*node, now.since(*since))).collect()
    }

    fn look(&mut self, state: &State, now: Instant) {
        self.looked = now;
        self.since.retain(|node, _| state.members().any(|member| member.node == *node));
        for member in state.members().filter(|member| !self.linked.contains(&member.node)) {
            self.since.entry(member.node).or_insert(now);
        }
    }

    /// What there is to say of a member: that it is missed, or that it is not; nothing as long as that is open.
    fn misses(&self, Member { node, operator, .. }: &Member, now: Instant) -> Option<bool> {
        if self.admitted.excluded(operator) {
            return Some(true);
        }
        if self.linked.contains(node) {
            return Some(false);
        }
        let since = self.since.get(node)?;
        (now.since(*since) >= MISSED_AFTER).then_some(true)
    }
}

impl Replica {
    /// Whether it was told that there is a link to a node.
    pub fn is_linked(&self, node: NodeId) -> bool {
        self.missing.is_linked(node)
    }

    /// Who counts is another set from now on.
    pub(super) fn counted(&mut self, admitted: Admitted) {
        self.missing.admitted = admitted;
        if self.word_due().is_some() {
            self.wake();
        }
    }

    /// Says whom this voter misses, or misses no more: one word at a time.
    pub(super) fn tick_missing(&mut self) {
        let now = self.now.instant;
        let Some(state) = self.state.as_ref().filter(|_| now >= self.missing.looked + LOOK_EVERY) else { return };
        self.missing.look(state, now);
        let Some((member, missed)) = self.word_due() else { return };
        let Some(leader) = self.leader() else { return };
        let said = Said { member, missed, leader };
        if self.missing.said.is_some_and(|(before, at)| before == said && now < at + AGAIN) {
            return;
        }
        self.missing.said = Some((said, now));
        // A clock that was set back must not keep a word from being taken back.
        let before = self.state.as_ref().and_then(|state| state.last_missed_word(member, self.id));
        let made = self.now.wall.max(before.map_or(Timestamp::default(), |at| at + Duration::from_millis(1)));
        let word = Missed { cell: self.cell, voter: self.id, member, missed, made };
        self.tell_leader(leader, Command::Miss(self.identity.seal(&word)));
    }

    /// A member of whom the state does not show what this voter would say of it.
    pub(super) fn word_due(&self) -> Option<(ReplicaId, bool)> {
        let state = self.state.as_ref().filter(|state| state.rules() >= RULES_OF_MISSES)?;
        let votes = |member: &Member| member.replica == self.id && member.votes;
        if state.removed().is_some() || !state.members().any(votes) {
            return None;
        }
        let mut others = state.members().filter(|member| member.node != self.me);
        let due = |member: &Member| {
            let missed = self.missing.misses(member, self.now.instant)?;
            (state.is_missed_by(member.replica, self.id) != missed).then_some((member.replica, missed))
        };
        others.find_map(due)
    }

    /// The members whose nodes are away, as this one sees it.
    pub(super) fn away(&self, state: &State) -> BTreeSet<ReplicaId> {
        let now = self.now.instant;
        let away = |member: &&Member| {
            let since = self.missing.since.get(&member.node);
            member.node != self.me && since.is_some_and(|since| now.since(*since) >= AWAY_AFTER)
        };
        state.members().filter(away).map(|member| member.replica).collect()
    }

    /// The members that most voters miss, and this one too. Of copies away only those whose operator was excluded: else the end of a long
    /// cut would have them replaced by whoever is reached first.
    pub(super) fn missed(&self, state: &State) -> BTreeSet<ReplicaId> {
        let is_waited_for = |member: &Member| {
            let is_out = state.rules() >= RULES_OF_MISSED_COPIES && self.missing.admitted.excluded(&member.operator);
            !is_out && state.copies().any(|copy| copy.replica == member.replica)
        };
        let gone = |member: &&Member| {
            let linked = self.missing.linked.contains(&member.node);
            member.node != self.me && !linked && state.is_missed(member.replica) && !is_waited_for(member)
        };
        state.members().filter(gone).map(|member| member.replica).collect()
    }
}
