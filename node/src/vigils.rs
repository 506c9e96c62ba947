//! Whether linked peers live on whom the node relies: [`protocol::vigil`](bocage_protocol::vigil) with a real clock and real frames.
use std::collections::BTreeMap;

use bocage_protocol::{
    frame::Frame,
    id::NodeId,
    io::{Input, LinkChange},
    membership,
    reach::Message,
    time::Instant,
    vigil::{Step, Vigils},
};

use crate::effects::Network;

/// What the driver keeps of them.
#[derive(Debug)]
pub(crate) struct Watch {
    vigils: Vigils<NodeId>,
    /// In which version each is asked.
    wires: BTreeMap<NodeId, u16>,
}

impl Default for Watch {
    fn default() -> Self {
        Self { vigils: Vigils::new(membership::Config::default().probe), wires: BTreeMap::new() }
    }
}

impl Watch {
    /// The node relies on a peer from now on, whose link speaks this version; or no longer.
    pub(crate) fn keep(&mut self, now: Instant, peer: NodeId, wire: Option<u16>) {
        self.vigils.keep(now, peer, wire.is_some());
        match wire {
            Some(wire) => self.wires.insert(peer, wire),
            None => self.wires.remove(&peer),
        };
    }

    pub(crate) const fn next_look(&self) -> Option<Instant> {
        self.vigils.next_look()
    }

    /// What the node is to be told before this input, for its sender was silent.
    pub(crate) fn before(&mut self, now: Instant, input: &Input) -> Option<Input> {
        let Input::Received { from, .. } = input else { return None };
        let was_silent = self.vigils.heard(now, *from);
        was_silent.then_some(Input::Link { peer: *from, change: LinkChange::Heard })
    }

    /// Asks whom it is time to ask. Who is silent.
    pub(crate) fn look(&mut self, now: Instant, network: &dyn Network) -> Vec<NodeId> {
        let mut silent = Vec::new();
        for step in self.vigils.look(now) {
            match step {
                Step::Silent(peer) => silent.push(peer),
                Step::Ask(peer) => {
                    if let Some(wire) = self.wires.get(&peer) {
                        // What is lost is asked again at the next look.
                        let _ = network.send(peer, *wire, &Frame::Reach(Message::Probe));
                    }
                }
            }
        }
        silent
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::Mutex, time::Duration};

    use bocage_protocol::{identity::Verified, io::Path};

    use super::*;
    use crate::transport::{Busy, Sent};

    const PEER: NodeId = NodeId([9; 32]);

    /// Keeps what is sent.
    #[derive(Default)]
    struct Wire(Mutex<Vec<(NodeId, u16, Frame)>>);

    impl Network for Wire {
        fn dial(&self, _: NodeId, _: &Path) -> Result<(), Busy> {
            unreachable!("who asks dials nobody")
        }

        fn reserve(&self, _: NodeId, _: bool) {}

        fn hangup(&self, _: NodeId) {}

        fn count(&self, _: bocage_protocol::identity::Admitted) {}

        fn send(&self, to: NodeId, wire: u16, frame: &Frame) -> Sent {
            self.0.lock().expect("nobody panicked").push((to, wire, frame.clone()));
            Sent::Queued
        }
    }

    #[test]
    fn who_is_relied_on_is_asked_and_the_node_hears_of_its_silence_and_of_its_end() {
        let (mut watch, wire) = (Watch::default(), Wire::default());
        let at = |ms| Instant::START + Duration::from_millis(ms);
        let answer = Input::Received { from: PEER, frame: Verified::own(Frame::Reach(Message::Alive)) };
        assert_eq!(watch.next_look(), None);
        watch.keep(at(0), PEER, Some(2));
        let silent: Vec<NodeId> = (1..=6).flat_map(|look| watch.look(at(look * 500), &wire)).collect();
        assert_eq!(silent, [PEER]);
        let asked = wire.0.lock().expect("nobody panicked").clone();
        assert_eq!(asked.first(), Some(&(PEER, 2, Frame::Reach(Message::Probe))));
        let heard = Input::Link { peer: PEER, change: LinkChange::Heard };
        assert_eq!(watch.before(at(3_100), &answer), Some(heard));
        assert_eq!(watch.before(at(3_200), &answer), None);
        watch.keep(at(3_300), PEER, None);
        assert_eq!(watch.next_look(), None);
    }
}
