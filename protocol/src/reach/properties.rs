//! What must be true of reach.
use super::{
    Reach, Timer, Wanter,
    peer::{Peer, State},
};
use crate::{
    id::NodeId,
    io::Over,
    property::{Properties, Rare, Witness},
};

impl Properties for Reach {
    fn properties(&self, witness: &mut dyn Witness) {
        for (id, peer) in self.peers.iter() {
            self.properties_of(*id, peer, witness);
        }
        let sought = self.finds.targets();
        witness.sometimes(Rare::PeerSought, !sought.is_empty());
        witness.sometimes(Rare::ClockOff, self.clock_off);
    }
}

impl Reach {
    fn properties_of(&self, id: NodeId, peer: &Peer, witness: &mut dyn Witness) {
        let is_armed = || self.agenda.has(&Timer::Peer(id));
        match peer.state {
            State::Linked => witness.always("who is linked has shown a certificate", id, peer.certificate.is_some()),
            State::Greeting => witness.always("who has not introduced himself has a deadline", id, is_armed()),
            State::Dialling { .. } => witness.eventually("a dial ends", [(id, peer.failures)]),
            State::Idle { .. } if peer.is_needed() => {
                let is_left = self.book.knows(id) && !is_armed();
                witness.eventually("who is needed and has an address is dialled", is_left.then_some(id));
                let is_given_up = self.is_missing(id, peer) && !self.finds.is_under_way(id) && !is_armed();
                witness.eventually("who is needed and has no address is looked for", is_given_up.then_some(id));
            }
            State::Idle { .. } => {
                witness.eventually("who is not needed is to be forgotten", (!is_armed()).then_some(id));
            }
        }
        witness.eventually("a frame that waits is sent or dropped", peer.waiting.front().map(|(since, _)| (id, since)));
        witness.eventually("who is silent is heard again, or his link ends", peer.silent.then_some(id));
        let errands = peer.wanted_by.iter().filter(|by| matches!(by, Wanter::Transfer(_) | Wanter::Survey(_)));
        witness.eventually("who is wanted for an errand is wanted no longer", errands.map(|by| (id, by)));
        witness.sometimes(Rare::FramesWait, !peer.waiting.is_empty());
        witness.sometimes(Rare::PeerSilent, peer.silent);
        witness.sometimes(Rare::LinkRelayed, peer.over.is_some_and(Over::is_relayed));
    }
}
