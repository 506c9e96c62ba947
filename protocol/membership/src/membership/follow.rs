//! The nodes that this one subscribes to, and whom it asks about them. One that is heard speaks for itself: it passes on all that is said
//! of it, and names who watches it. Only while it is *missed* are others asked, and links made for that:
//!
//! ```text
//!   heard    this node ──→ the node itself
//!   missed   this node ──→ its observers (`rosters`), and a few linked nodes of each other jurisdiction
//! ```
//!
//! Observers take longer for a verdict than this node for noticing the same silence, so it mostly asks in time to hear the first. The
//! other side of this is `subscribe`.
use std::{collections::BTreeMap, time::Duration};

use bocage_base::{
    codec::Common,
    flat::FlatSet,
    id::NodeId,
    machine::Deadline,
    time::{Instant, Now},
};

use super::{
    Membership, Timer,
    io::Address,
    observe::ASKED_EVERY,
    wants::Reason,
    wire::{Message, SUBJECTS_MAX},
};
use crate::record::{Kind, Shared, Subject};

/// Linked peers of each other jurisdiction that are asked about who is missed, beside those who watch him.
const ASKED_ABROAD: usize = 3;

/// Changes within this are said together: the members of one cell, say.
const TOGETHER: Duration = Duration::from_millis(20);

/// See the module. Each map is bounded by [`SUBJECTS_MAX`] or by the links.
#[derive(Debug, Default)]
pub(super) struct Followed {
    subjects: FlatSet<Subject>,
    /// Who was missed when peers were last asked.
    missed: FlatSet<NodeId>,
    /// What each linked peer was last asked for, if for anything.
    asked: BTreeMap<NodeId, Vec<Subject>>,
    /// A change is about to be said.
    due: bool,
    /// When all is said again.
    renewal: Instant,
}

impl Membership {
    pub(super) fn subscribe(&mut self, now: Now, subject: Subject, wanted: bool) {
        if wanted {
            if self.followed.subjects.len() < SUBJECTS_MAX && self.followed.subjects.insert(subject) {
                self.ask_soon(now);
            }
            return;
        }
        let node = NodeId(subject.0);
        self.forget_roster(now, node);
        // At once: what comes from now on is dropped, and only who knows that says it again when he is asked again.
        if self.followed.subjects.remove(&subject) {
            self.say_subscriptions(now);
        }
        // No word of it comes any more, so none may stand: not now, and not when it is asked about again.
        let of_others = self.tally.votes_about(node).filter(|vote| vote.signer().0 != self.me.0);
        for record in self.set.take_asked(Kind::VERDICT, of_others.map(|vote| vote.body.subject)) {
            self.ended(now, record);
        }
        self.count(now, node);
    }

    /// Whether a record that would not come by itself is wanted here.
    pub(super) fn is_wanted(&self, record: &Shared) -> bool {
        self.followed.subjects.contains(&Self::subjects_of(record))
    }

    pub(super) fn follows(&self, node: NodeId) -> bool {
        self.followed.subjects.contains(&Subject(node.0))
    }

    /// Others may know about a node than before.
    pub(super) fn ask_anew_about(&mut self, now: Now, node: NodeId) {
        if self.followed.missed.contains(&node) {
            self.ask_soon(now);
        }
    }

    /// A node fell silent or is heard again, or is counted otherwise than before.
    pub(super) fn mind_followed(&mut self, now: Now, node: NodeId) {
        if self.follows(node) && self.is_missed(node) != self.followed.missed.contains(&node) {
            self.ask_soon(now);
        }
    }

    /// A link came or went, and with it what its peer was asked for.
    pub(super) fn follow_link(&mut self, now: Now, peer: NodeId) {
        let was_asked = self.followed.asked.remove(&peer).is_some();
        let is_abroad = self.links.get(&peer).is_some_and(|link| link.jurisdiction != self.home);
        let may_know = !self.followed.missed.is_empty() && (is_abroad || self.wants.has(peer, Reason::Subscribed));
        if was_asked || may_know || self.follows(peer) {
            self.ask_soon(now);
        }
    }

    fn is_missed(&self, node: NodeId) -> bool {
        node != self.me && (!self.hears(node) || self.tally.is_down(&node))
    }

    fn ask_soon(&mut self, now: Now) {
        if !std::mem::replace(&mut self.followed.due, true) {
            self.wake(Timer::Subscribe, now.instant + TOGETHER, "subscribe");
        }
    }

    /// Tells those peers of whom this node wants to hear other things than before, and all of them before that lapses.
    pub(super) fn say_subscriptions(&mut self, now: Now) {
        let nodes = self.followed.subjects.iter().map(|subject| NodeId(subject.0));
        self.followed.missed = nodes.filter(|node| self.is_missed(*node)).collect();
        self.want_observers();
        let asked = self.whom_to_ask();
        let before = std::mem::take(&mut self.followed.asked);
        let renews = self.followed.renewal <= now.instant;
        for peer in before.keys().filter(|peer| !asked.contains_key(peer)) {
            self.send(*peer, Message::Subscribe(Vec::new()));
        }
        for (peer, subjects) in asked.iter().filter(|(peer, subjects)| renews || before.get(peer) != Some(subjects)) {
            self.send(*peer, Message::Subscribe(subjects.clone()));
        }
        if renews {
            self.followed.renewal = now.instant + ASKED_EVERY;
        }
        (self.followed.asked, self.followed.due) = (asked, false);
        let renewal = Deadline { at: self.followed.renewal, reason: "renew subscriptions" };
        self.agenda.set(Timer::Subscribe, (!self.followed.subjects.is_empty()).then_some(renewal));
    }

    /// Linked peers, each with the subjects that it is to be asked for.
    fn whom_to_ask(&self) -> BTreeMap<NodeId, Vec<Subject>> {
        let envoys = if self.followed.missed.is_empty() { Vec::new() } else { self.envoys() };
        let mut asked = BTreeMap::<_, Vec<_>>::new();
        for subject in self.followed.subjects.iter().copied() {
            let node = NodeId(subject.0);
            let mut peers = vec![node];
            if self.followed.missed.contains(&node) {
                peers.extend(self.witnesses(node).map(|(witness, _)| *witness).chain(envoys.iter().copied()));
            }
            for peer in peers.into_iter().filter(|peer| self.links.contains_key(peer)) {
                let subjects = asked.entry(peer).or_default();
                if subjects.last() != Some(&subject) {
                    subjects.push(subject);
                }
            }
        }
        asked
    }

    /// Of each other jurisdiction the linked nodes that are nearest by id: its tree brings them all that is said there.
    fn envoys(&self) -> Vec<NodeId> {
        let abroad = self.member_links().filter(|(_, link)| link.jurisdiction != self.home);
        let mut abroad: Vec<_> =
            abroad.map(|(node, link)| (link.jurisdiction, node.distance(self.me), *node)).collect();
        abroad.sort_unstable();
        let nearest = abroad.chunk_by(|one, other| one.0 == other.0).flat_map(|there| there.iter().take(ASKED_ABROAD));
        nearest.map(|(_, _, node)| *node).collect()
    }

    fn witnesses(&self, of: NodeId) -> impl Iterator<Item = &(NodeId, Common<Vec<Address>>)> {
        self.rosters.of(of).into_iter().flat_map(|roster| &roster.witnesses)
    }

    /// Wants links to those who watch whom this node misses, and to no others.
    fn want_observers(&mut self) {
        let wanted: BTreeMap<_, _> =
            self.followed.missed.iter().flat_map(|node| self.witnesses(*node)).cloned().collect();
        for node in self.wants.of(Reason::Subscribed) {
            if !wanted.contains_key(&node) {
                self.unwant(node, Reason::Subscribed);
            }
        }
        for (node, addresses) in wanted {
            self.want_at(node, Reason::Subscribed, |_| addresses);
        }
    }
}
