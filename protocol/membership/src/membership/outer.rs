//! Who watches this node from outside: gates of other jurisdictions, whom it draws and asks. They decide where too few operators are at
//! home, and say that a node is unreachable when its whole jurisdiction is.
//!
//! A jurisdiction has four gates however large it is, so they cannot watch everybody. Nodes of a large one leave them to those who need
//! them, each from a size of its own on: nobody has to be told, and no size has all of them make or end links at once.
use std::{
    collections::{BTreeMap, btree_map::Entry},
    time::Duration,
};

use bocage_base::{
    id::{NodeId, OperatorId},
    time::{Instant, Now},
};

use super::{
    Link, Membership,
    draw::{self, draw_asking},
    observe::ASKED_EVERY,
    tally::QUORUM_MIN,
    wants::Reason,
    wire::{Message, Parcel},
};
use crate::record::{Kind, Subject, Tier};

/// In a jurisdiction of so many nodes each is watched from outside.
const ALL_WATCHED_MAX: u64 = 48;

/// In a jurisdiction of more nodes only those are watched from outside whose observers at home make no quorum. Between the two sizes at
/// most 54 are, on average.
const ANY_WATCHED_MAX: u64 = 143;

/// Observers outside that stay without a link for so long are replaced.
const OUTER_LINK_MAX: Duration = Duration::from_secs(5);

/// See the module. Each map is bounded by the gates and the links.
#[derive(Debug, Default)]
pub(super) struct Outer {
    /// Since when each is without a link.
    observers: BTreeMap<NodeId, Instant>,
    /// Who had no link, and is not drawn until then, or until it has one.
    shunned: BTreeMap<NodeId, Instant>,
    /// How many were wanted at the last draw; `None`: something has changed abroad since. Most changes are at home.
    drawn: Option<usize>,
}

impl Outer {
    pub(super) fn observers(&self) -> impl Iterator<Item = NodeId> {
        self.observers.keys().copied()
    }

    /// The next draw may fall otherwise.
    pub(super) const fn outdate(&mut self) {
        self.drawn = None;
    }
}

/// Whether a node with so many `inner` observers is watched from outside, in a jurisdiction of so many `nodes`.
fn is_watched(node: NodeId, inner: usize, nodes: usize) -> bool {
    let up_to = ALL_WATCHED_MAX + draw::key(node) % (ANY_WATCHED_MAX - ALL_WATCHED_MAX + 1);
    inner < QUORUM_MIN || nodes as u64 <= up_to
}

impl Membership {
    /// How many shall watch a node of this jurisdiction from outside, beside its `inner` observers.
    pub(super) fn wanted_outside(&self, about: NodeId, inner: usize) -> usize {
        if is_watched(about, inner, self.field.len()) { self.config.observers.saturating_sub(inner) } else { 0 }
    }

    /// Who would watch a node of this jurisdiction from outside: gates, and linked nodes where no gates are known.
    pub(super) fn outside(&self, about: NodeId, of: OperatorId, inner: usize) -> Vec<NodeId> {
        let wanted = self.wanted_outside(about, inner);
        if wanted == 0 {
            return Vec::new();
        }
        let gates = self.gates.nodes(|jurisdiction| jurisdiction != self.home);
        let stands_in =
            |(_, link): &(&NodeId, &Link)| link.jurisdiction != self.home && !self.gates.knows(link.jurisdiction);
        let linked = self.member_links().filter(stands_in).map(|(node, _)| *node);
        let operator_if_fit = |node: NodeId| {
            // A summary may name anybody as a gate; where he stands, his link says.
            let is_abroad = self.links.get(&node).is_none_or(|link| self.is_gate_abroad(node, link));
            let fit = is_abroad && !self.outer.shunned.contains_key(&node) && !self.tally.is_down(&node);
            // Of a gate that was never met the operator is not known: each counts as one until it is.
            fit.then(|| self.operator_of(node).unwrap_or(OperatorId(node.0)))
        };
        draw_asking(gates.chain(linked), operator_if_fit, about, of, wanted)
    }

    fn is_gate_abroad(&self, node: NodeId, link: &Link) -> bool {
        link.jurisdiction != self.home && self.gates.may_be_gate(link.jurisdiction, node)
    }

    /// Gates, or what is known of a node abroad, may have changed.
    pub(super) fn redraw_abroad_soon(&mut self, now: Now) {
        self.outer.outdate();
        self.redraw_soon(now);
    }

    /// Draws who watches this node from outside, if that may have changed, and asks them.
    pub(super) fn draw_outer(&mut self, now: Now) {
        let inner = self.watch.lot.observers.len();
        let wanted = Some(self.wanted_outside(self.me, inner));
        if std::mem::replace(&mut self.outer.drawn, wanted) == wanted && !self.lacks_a_link_abroad() {
            return;
        }
        self.shun_unlinked(now);
        let drawn = self.outside(self.me, self.operator, inner);
        let gone: Vec<NodeId> = self.outer.observers().filter(|node| !drawn.contains(node)).collect();
        for node in gone {
            self.outer.observers.remove(&node);
            self.tell_observer(node);
            self.unwant(node, Reason::Observer);
        }
        for node in drawn {
            if let Entry::Vacant(entry) = self.outer.observers.entry(node) {
                entry.insert(now.instant);
                self.want(node, Reason::Observer);
                self.tell_observer(node);
            }
        }
        if self.lacks_a_link_abroad() {
            self.redraw_after(now, OUTER_LINK_MAX);
        }
    }

    /// Whether somebody who shall watch this node from outside is not linked.
    fn lacks_a_link_abroad(&self) -> bool {
        self.outer.observers().any(|node| !self.links.contains_key(&node))
    }

    fn shun_unlinked(&mut self, now: Now) {
        self.outer.shunned.retain(|_, until| *until > now.instant);
        for (node, since) in &mut self.outer.observers {
            if self.links.contains_key(node) {
                *since = now.instant;
            } else if now.instant.since(*since) > OUTER_LINK_MAX {
                self.outer.shunned.insert(*node, now.instant + ASKED_EVERY);
            }
        }
    }

    /// Tells a node that it shall watch this one, or that it need not any more.
    fn tell_observer(&mut self, node: NodeId) {
        let ended = (!self.outer.observers.contains_key(&node)).then_some(true);
        if let Some(presence) = self.set.find(Tier::Home, Kind::PRESENCE, Subject(self.me.0)).cloned() {
            self.send(node, Message::Watch { presence: Parcel(presence), ended });
        }
    }

    /// Tells the observers outside of a new presence, or again that they shall watch.
    pub(super) fn ask_all_to_watch(&mut self) {
        for node in self.outer.observers().collect::<Vec<_>>() {
            self.tell_observer(node);
        }
    }

    /// A link came up: to somebody who shall watch this node, perhaps.
    pub(super) fn greet_observer(&mut self, now: Now, node: NodeId) {
        self.outer.shunned.remove(&node);
        if self.outer.observers.contains_key(&node) {
            self.tell_observer(node);
        }
        if self.links.get(&node).is_some_and(|link| self.is_gate_abroad(node, link)) {
            self.redraw_abroad_soon(now);
        }
    }

    /// A link is gone: to somebody who watches this node, perhaps.
    pub(super) fn miss_observer(&mut self, now: Now, node: NodeId) {
        if let Some(since) = self.outer.observers.get_mut(&node) {
            *since = now.instant;
            self.redraw_after(now, OUTER_LINK_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of a jurisdiction of so many nodes are watched from outside, each with so many observers at home.
    fn watched(nodes: usize, inner: usize) -> usize {
        (0..nodes).filter(|n| is_watched(NodeId::of(&n.to_le_bytes()), inner, nodes)).count()
    }

    #[test]
    fn of_a_small_jurisdiction_all_are_watched_of_a_large_one_none_and_never_many() {
        assert_eq!([watched(48, 3), watched(144, 3)], [48, 0]);
        let between: Vec<usize> = (48..=144).map(|nodes| watched(nodes, 3)).collect();
        assert!(between.iter().all(|count| *count <= 70), "{between:?}");
        assert!(between.windows(2).all(|two| two[0].abs_diff(two[1]) <= 6), "few at a time: {between:?}");
    }

    #[test]
    fn who_has_no_quorum_at_home_is_watched_among_however_many() {
        assert_eq!([watched(1_000, 1), watched(1_000, 2)], [1_000, 0]);
    }
}
