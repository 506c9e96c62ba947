//! Whose silence the driver notices: whoever is linked and relied on. See [`crate::vigil`].
use super::{
    Output, Reach,
    peer::{Peer, State},
};
use crate::{frame::Frame, id::NodeId};

impl Peer {
    /// Whether it matters that it lives. Who was called silent is listened to until it is heard or the link ends, even when nobody relies on
    /// it any more: else it would be silent for ever to whoever was told. An older version does not answer.
    fn is_relied_on(&self) -> bool {
        matches!(self.state, State::Linked)
            && self.sleeps
            && (self.silent || self.wanted_by.iter().any(|by| by.relies()))
    }
}

impl Reach {
    /// Tells the driver if it matters now whether a peer lives, or no longer.
    pub(super) fn mind_vigil(&mut self, id: NodeId) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let kept = peer.is_relied_on();
        if std::mem::replace(&mut peer.vigil, kept) != kept {
            let wire = kept.then_some(peer.wire);
            self.outbox.push(Output::Vigil { peer: id, wire });
        }
    }

    pub(super) fn fell_silent(&mut self, id: NodeId) {
        let linked = self.peers.get_mut(&id).filter(|peer| matches!(peer.state, State::Linked));
        if linked.is_some_and(|peer| !std::mem::replace(&mut peer.silent, true)) {
            self.outbox.push(Output::Silent(id));
        }
    }

    pub(super) fn is_heard(&mut self, id: NodeId) {
        if self.peers.get_mut(&id).is_some_and(|peer| std::mem::take(&mut peer.silent)) {
            self.outbox.push(Output::Heard(id));
        }
    }

    /// Whether a peer reads this frame: one that does not let cells sleep, or knows no recoveries or no converging stores, is
    /// told nothing of them. What is about a recovery may wait for a link, and is judged when that has come.
    pub(super) fn understands(&self, to: NodeId, frame: &Frame) -> bool {
        match frame {
            Frame::Cell { message, .. } if message.is_about_sleep() => {
                self.admits(to) && self.peers.get(&to).is_some_and(|peer| peer.sleeps)
            }
            Frame::Cell { message, .. } if message.is_about_recovery() => {
                !self.admits(to) || self.peers.get(&to).is_some_and(|peer| peer.recovers)
            }
            Frame::Converge { .. } => self.admits(to) && self.peers.get(&to).is_some_and(|peer| peer.converges),
            _ => true,
        }
    }
}
