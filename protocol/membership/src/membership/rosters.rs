//! Who watches the nodes that this one subscribes to, as each has said itself: of one abroad no other verdicts count. A dead node names
//! nobody, so what those abroad have said is kept on disk.
use std::{collections::BTreeMap, time::Duration};

use bocage_base::{
    codec::{self, Blob, Common},
    flat::FlatSet,
    id::NodeId,
    kept,
    time::Now,
};
use minicbor::{Decode, Encode};

use super::{
    Membership, Timer,
    io::{Address, Output},
    tally::{QUORUM_MIN, RESERVES},
    wire::Contact,
};

/// Keys in the store begin so, and end with a node's id.
const PREFIX: &[u8] = b"membership/roster/";

/// Changes within this are written together. So long after a start those on disk are taken up: by then who lives has named his observers
/// anew, and these need not be dialled.
const KEPT_AFTER: Duration = Duration::from_secs(5);

/// Who watches a node.
#[derive(Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct Roster {
    /// In its jurisdiction.
    #[n(0)]
    pub(super) inner: Vec<NodeId>,
    /// Outside.
    #[n(1)]
    pub(super) outer: Vec<NodeId>,
    /// Who were last among `inner`, and are no more. They count as [`RESERVES`] do at home: a node that is about to be cut off hears fewer and
    /// fewer, and the last that it names may be too few for a quorum.
    #[n(2)]
    pub(super) reserves: Vec<NodeId>,
    /// Who is worth a link while the node is missed, and where.
    #[n(3)]
    pub(super) witnesses: Vec<(NodeId, Common<Vec<Address>>)>,
}

impl Roster {
    /// Whether that node's verdicts count.
    pub(super) fn names(&self, observer: NodeId) -> bool {
        [&self.inner, &self.outer, &self.reserves].iter().any(|nodes| nodes.contains(&observer))
    }
}

/// See the module. Bounded by the subjects of this life and of the last.
#[derive(Debug, Default)]
pub(super) struct Rosters {
    named: BTreeMap<NodeId, Roster>,
    /// As found on disk, until they are taken up.
    recalled: BTreeMap<NodeId, Roster>,
    /// Of whom the disk holds something else than it should.
    unkept: FlatSet<NodeId>,
}

impl Rosters {
    pub(super) fn of(&self, node: NodeId) -> Option<&Roster> {
        self.named.get(&node)
    }

    /// Of whom there is one: nodes abroad that this one follows.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.named.keys().copied()
    }
}

impl Membership {
    /// Reads those of an earlier run.
    pub(super) fn recall_rosters(&mut self, now: Now, keyed: &BTreeMap<Blob, Blob>) {
        self.rosters.recalled = kept::by_id(keyed, PREFIX, NodeId);
        for node in self.rosters.recalled.keys().copied().collect::<Vec<_>>() {
            self.keep_roster_soon(now, node);
        }
    }

    /// A node names who watches it. Of one at home all draw alike, and the tree brings all that is said.
    pub(super) fn on_observers(&mut self, now: Now, from: NodeId, inner: Vec<Contact>, outer: Vec<Contact>) {
        let is_abroad = self.links.get(&from).is_some_and(|link| link.jurisdiction != self.home);
        if !is_abroad || !self.follows(from) {
            return;
        }
        let nodes = |contacts: &[Contact]| contacts.iter().map(|it| it.node).collect();
        let before = self.rosters.of(from).into_iter().flat_map(|it| it.inner.iter().chain(&it.reserves));
        let reserves = before.copied().filter(|node| inner.iter().all(|it| it.node != *node)).take(RESERVES).collect();
        let mut roster = Roster { inner: nodes(&inner), outer: nodes(&outer), reserves, witnesses: Vec::new() };
        // Gates of this jurisdiction are spared, unless it is for them to decide.
        let outer_decide = inner.len() < QUORUM_MIN;
        let is_witness = |it: &Contact| it.node != self.me && (outer_decide || it.jurisdiction != self.home);
        roster.witnesses =
            inner.into_iter().chain(outer).filter(is_witness).map(|it| (it.node, it.addresses)).collect();
        if self.rosters.of(from) != Some(&roster) {
            self.keep_roster_soon(now, from);
        }
        self.take_roster(now, from, roster);
    }

    fn take_roster(&mut self, now: Now, of: NodeId, roster: Roster) {
        self.rosters.named.insert(of, roster);
        self.ask_anew_about(now, of);
        self.count(now, of);
        self.mind_the_accused(now, of);
    }

    /// A node is followed no more.
    pub(super) fn forget_roster(&mut self, now: Now, of: NodeId) {
        if self.rosters.named.remove(&of).is_some() {
            self.keep_roster_soon(now, of);
        }
    }

    fn keep_roster_soon(&mut self, now: Now, of: NodeId) {
        if self.rosters.unkept.is_empty() {
            self.wake(Timer::Rosters, now.instant + KEPT_AFTER, "keep who watches whom");
        }
        self.rosters.unkept.insert(of);
    }

    /// Writes down what has changed. One from the disk counts if its node is still followed, and has said nothing else.
    pub(super) fn keep_rosters(&mut self, now: Now) {
        for node in std::mem::take(&mut self.rosters.unkept).iter().copied() {
            let recalled = self.rosters.recalled.remove(&node);
            if let Some(roster) = recalled.filter(|_| self.follows(node) && self.rosters.of(node).is_none()) {
                self.take_roster(now, node, roster);
                continue;
            }
            let value = self.rosters.of(node).map(codec::encode);
            self.outbox.push(Output::Keep { key: [PREFIX, &node.0].concat().into(), value });
        }
    }
}
