//! How reach looks for somebody: whom it asks, what it answers, and what it does with answers.
use std::{collections::BTreeSet, time::Duration};

use super::{
    Output, Reach, Timer, Wanter, address,
    find::{self, Message, Place},
    peer::{Peer, State},
};
use crate::{
    frame::Frame,
    id::NodeId,
    machine::Deadline,
    membership::{Address, GatesOf},
    resources::Jurisdiction,
    time::Now,
};

/// A dial that takes so long may go to where somebody is no more. A handshake across 470 ms is over by then.
const DOUBTED_AFTER: Duration = Duration::from_secs(1);

impl Reach {
    /// When others are asked where somebody is, though he is being dialled. What he has signed, gossip keeps fresh; what was heard of
    /// him abroad may be days old, and two dials into nothing take longer than a client waits.
    pub(super) fn doubted_at(peer: &Peer) -> Option<Deadline> {
        let doubts = peer.by_hearsay && matches!(peer.state, State::Dialling { .. }) && peer.is_worth_finding();
        doubts.then(|| Deadline { at: peer.dialled_at + DOUBTED_AFTER, reason: "doubt an address" })
    }

    pub(super) fn doubt_hearsay(&mut self, now: Now, id: NodeId) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if Self::doubted_at(peer).is_some_and(|due| due.at <= now.instant) {
            peer.by_hearsay = false;
            self.look_for(now, id);
        }
    }

    /// Nobody else would do, and there is nothing to dial.
    pub(super) fn is_missing(&self, id: NodeId, peer: &Peer) -> bool {
        !peer.has_link() && peer.is_worth_finding() && !self.book.knows(id)
    }

    /// When somebody who is missing is looked for next: no dial of his fails, which would else see to that.
    pub(super) fn sought_at(&self, id: NodeId, peer: &Peer) -> Option<Deadline> {
        let at = self.finds.turn_of(id).filter(|_| self.is_missing(id, peer))?;
        Some(Deadline { at, reason: "look again" })
    }

    pub(super) fn look_if_missing(&mut self, now: Now, id: NodeId) {
        if self.peers.get(&id).is_some_and(|peer| self.is_missing(id, peer)) {
            self.look_for(now, id);
        }
    }

    /// A node that has just started may have looked for somebody before it knew of his jurisdiction.
    pub(super) fn on_gates(&mut self, now: Now, gates: Vec<(Jurisdiction, GatesOf)>) {
        let are_more = gates.len() > self.gates.len();
        self.gates = gates;
        if are_more {
            self.look_anew(now);
        }
    }

    /// Asks others where somebody is, who is wanted and not reached: first those to whom there is a link, and gates of jurisdictions
    /// where there is none, then those whom they name, if they are closer.
    pub(super) fn look_for(&mut self, now: Now, target: NodeId) {
        if !self.finds.may_begin(target, now.instant) {
            return;
        }
        let linked = self.members().filter(|(_, peer)| peer.finds);
        let certified = linked.filter_map(|(node, peer)| Some((*node, &peer.certificate.as_ref()?.certificate)));
        let mut known: Vec<_> = certified.map(|(node, by)| (node, by.jurisdiction)).collect();
        let met: BTreeSet<Jurisdiction> = known.iter().map(|(_, law)| *law).collect();
        let stands_in = self.peers.get(&target).and_then(|peer| peer.stands_in);
        let strange =
            self.gates.iter().filter(|(law, _)| !met.contains(law) && stands_in.is_none_or(|his| his == *law));
        known.extend(strange.flat_map(|(law, gates)| gates.iter().map(|(gate, _)| (*gate, *law))));
        known.retain(|(node, _)| *node != self.identity.node());
        // He may be a gate himself, and the only one.
        let was_known = self.book.knows(target);
        self.book.learn(target, &self.gate_addresses(target));
        self.finds.begin(target, stands_in, was_known, known);
        self.search(now, target);
        if !was_known {
            self.try_again(now, target);
        }
    }

    fn gate_addresses(&self, node: NodeId) -> Vec<Address> {
        let gates = self.gates.iter().flat_map(|(_, gates)| gates.iter());
        gates.filter(|(gate, _)| *gate == node).flat_map(|(_, addresses)| addresses.clone()).collect()
    }

    /// Whether others are asked where somebody is, from now on or already, or he was found at once.
    pub(super) fn is_looked_for(&mut self, now: Now, target: NodeId) -> bool {
        self.look_for(now, target);
        self.finds.is_under_way(target) || self.book.knows(target)
    }

    /// Asks the next, if there is anybody left to ask.
    fn search(&mut self, now: Now, target: NodeId) {
        for node in self.finds.next(target, now.instant) {
            if !self.peers.get(&node).is_some_and(|peer| peer.seems_dead()) {
                // Also who is linked is wanted: the link may be about to be let go, and the answer would go down with it.
                self.want(now, Wanter::Find(target), node, &self.gate_addresses(node), true);
                self.arm(node);
                self.ask(node, target);
            }
        }
        if !self.finds.is_under_way(target) {
            self.stop_wanting(target);
            let in_vain = !self.book.knows(target);
            if let Some(peer) = self.peers.get_mut(&target).filter(|peer| in_vain && !peer.has_link()) {
                peer.waiting.clear();
                self.arm(target);
            }
        }
        self.agenda.set(Timer::Finds, self.finds.next_due());
    }

    /// Somebody was silent for too long: the next are asked.
    pub(super) fn search_on(&mut self, now: Now) {
        for target in self.finds.targets() {
            self.search(now, target);
        }
    }

    /// A peer introduced itself: if it is awaited it is asked; if it was looked for it is found.
    pub(super) fn ask_now(&mut self, now: Now, peer: NodeId) {
        self.end_search(peer);
        for target in self.finds.awaits(peer).collect::<Vec<_>>() {
            self.ask(peer, target);
        }
        if self.members().nth(find::ASKING_MAX).is_none() {
            self.look_anew(now);
        }
    }

    /// With each of its first links a node looks anew for those of whom it has no address: just started, it had nobody to ask.
    fn look_anew(&mut self, now: Now) {
        let sought = self.peers.iter().filter(|(node, peer)| self.is_missing(**node, peer));
        for target in sought.map(|(node, _)| *node).collect::<Vec<_>>() {
            self.finds.forget(target);
            self.look_for(now, target);
        }
    }

    /// Who is not linked yet is asked when he is.
    fn ask(&mut self, peer: NodeId, target: NodeId) {
        if self.peers.get(&peer).is_some_and(|peer| peer.finds) {
            self.say(peer, Message::Find(target));
        }
    }

    pub(super) fn say(&mut self, to: NodeId, message: Message) {
        if let Some(wire) = self.wire(to) {
            self.outbox.push(Output::Send { to, wire, frame: Frame::Reach(message) });
        }
    }

    fn end_search(&mut self, target: NodeId) {
        if self.finds.is_under_way(target) {
            self.finds.forget(target);
            self.stop_wanting(target);
            self.agenda.set(Timer::Finds, self.finds.next_due());
        }
    }

    fn stop_wanting(&mut self, target: NodeId) {
        let asked = self.peers.iter_mut();
        let asked = asked.filter_map(|(node, peer)| peer.wanted_by.remove(&Wanter::Find(target)).then_some(*node));
        for node in asked.collect::<Vec<_>>() {
            self.arm(node);
        }
    }

    pub(super) fn on_message(&mut self, now: Now, from: NodeId, message: Message) {
        if !self.admits(from) || !message.is_within_bounds() {
            return;
        }
        match message {
            Message::Find(target) => {
                let places = self.closest(target, from);
                self.say(from, Message::Found { target, places });
            }
            Message::Found { target, mut places } => {
                if self.peers.get(&target).is_some_and(|peer| peer.stands_in.is_some()) {
                    places.retain(|place| place.node == target);
                }
                let named: Vec<NodeId> = places.iter().map(|place| place.node).collect();
                if !self.finds.answered(from, target, &named) {
                    return;
                }
                for place in places.iter().filter(|place| place.node != self.identity.node()) {
                    self.book.learn(place.node, &place.addresses);
                }
                if named.contains(&target) {
                    self.give_up_dial(now, target);
                }
                self.search(now, target);
                self.try_again(now, target);
            }
            Message::Needed(needed) => self.on_needed(from, needed),
            Message::Probe => self.say(from, Message::Alive),
            // Whatever comes shows that its sender lives, and the driver hears it.
            Message::Alive => {}
        }
    }

    /// A dial that takes long makes room for one at what is known by now. However often a liar answers, dials keep their distance.
    fn give_up_dial(&mut self, now: Now, target: NodeId) {
        let peer = self.peer(target, now.instant);
        if matches!(peer.state, State::Dialling { .. }) && now.instant >= peer.dialled_at + DOUBTED_AFTER {
            peer.state = State::Idle { dial_at: now.instant };
        }
    }

    /// There are new addresses of somebody who is looked for: he is dialled without waiting longer.
    fn try_again(&mut self, now: Now, target: NodeId) {
        if !self.book.knows(target) {
            return;
        }
        let peer = self.peer(target, now.instant);
        if let State::Idle { dial_at } = &mut peer.state {
            *dial_at = now.instant.min(*dial_at);
        }
        self.dial_if_due(now, target);
        self.arm(target);
    }

    /// Where somebody is, if this node has that from himself; else those whom it knows that are closest to him.
    fn closest(&self, target: NodeId, asker: NodeId) -> Vec<Place> {
        if target != asker && self.book.has_signed(target) && self.book.is_somewhere(target) {
            return vec![self.place(target)];
        }
        self.book.closest(target, asker, find::PLACES_MAX).into_iter().map(|node| self.place(node)).collect()
    }

    fn place(&self, node: NodeId) -> Place {
        let mut addresses = self.book.of(node);
        addresses.retain(|at| address::scope(at) != address::Scope::Loopback);
        addresses.truncate(find::PLACE_ADDRESSES_MAX);
        Place { node, addresses }
    }
}
