//! How a node that nobody gets through to keeps others relaying for it: what `relays` decides, done with links.
use super::{
    FAILURES_BEFORE_FIND, Output, RELAY_ADDRESSES_MAX, ROUND_TRIP_UNKNOWN, Reach, Timer, Wanter, address,
    peer::{Peer, State},
    relays::{Candidate, Step},
};
use crate::{id::NodeId, time::Now};

impl Reach {
    /// Sees to it that enough others relay for this node, and says where it can be reached if that changed.
    pub(super) fn mind_relays(&mut self, now: Now) {
        let wanted = self.own.relays_wanted();
        let direct =
            |peer: &Peer| matches!(peer.state, State::Linked) && peer.over.is_some_and(|over| !over.is_relayed());
        let linked = self.peers.iter().filter(|(_, peer)| direct(peer)).filter_map(|(node, peer)| {
            let operator = peer.certificate.as_ref()?.operator;
            Some(Candidate { node: *node, operator, round_trip: peer.round_trip.unwrap_or(ROUND_TRIP_UNKNOWN) })
        });
        let candidates: Vec<Candidate> = (wanted > 0).then_some(linked).into_iter().flatten().collect();
        for step in self.relays.mind(wanted, &candidates, now.instant) {
            let (relay, wanted) = match step {
                Step::Reserve(relay) => (relay, true),
                Step::Release(relay) => (relay, false),
            };
            self.outbox.push(Output::Reserve { relay, wanted });
        }
        for relay in self.relays.worth_a_link(wanted) {
            if !self.peers.get(&relay).is_some_and(|peer| peer.wanted_by.contains(&Wanter::Relay)) {
                self.want(now, Wanter::Relay, relay, &[], true);
                self.arm(relay);
            }
        }
        self.agenda.set(Timer::Relays, self.relays.next_due());
        let mut relayed = Vec::new();
        for relay in self.relays.agreeing() {
            let (direct, _) = self.ways(relay);
            relayed.extend(direct.iter().take(RELAY_ADDRESSES_MAX).map(|at| address::through(relay, at)));
        }
        if let Some(addresses) = self.own.news(&relayed) {
            self.outbox.push(Output::Reachable(addresses));
        }
    }

    /// A node says whether it relays, or its presence has ended.
    pub(super) fn on_willing(&mut self, now: Now, node: NodeId, willing: bool) {
        self.relays.is_willing(node, willing);
        if !willing && self.peers.get_mut(&node).is_some_and(|peer| peer.wanted_by.remove(&Wanter::Relay)) {
            self.arm(node);
        }
        self.mind_relays(now);
    }

    /// A dial has failed. If it is not the first to a node that is wanted as a relay, others get their turn.
    pub(super) fn pass_over_relay(&mut self, now: Now, node: NodeId) {
        let is_away =
            |peer: &mut Box<Peer>| peer.failures >= FAILURES_BEFORE_FIND && peer.wanted_by.remove(&Wanter::Relay);
        if self.peers.get_mut(&node).is_some_and(is_away) {
            self.relays.is_away(node, now.instant);
            self.mind_relays(now);
        }
    }
}
