//! A cut heals: somebody is linked again who was dialled in vain. Then others may be in reach again too, and whoever is wanted is
//! dialled soon, instead of when a back-off of a long cut ends.
//!
//! A peer that is truly gone costs some dials more by it, each time that somebody comes back.
use std::time::Duration;

use super::{
    BACK_OFF, Output, Reach,
    peer::{Peer, State, Way},
};
use crate::{id::NodeId, io::Path, time::Now};

/// Who comes and goes has the others dialled so often, at most.
const HEAL_EVERY: Duration = Duration::from_secs(2);
/// From here a back-off goes on: the next failed dial is repeated after half a second, and so forth.
const FAILURES_AFTER_IT: u32 = 1;

impl Peer {
    /// One dial into a cut takes so long that it may have been the only one.
    const fn was_cut_off(&self) -> bool {
        self.failures > 0
    }
}

impl Reach {
    /// Whether a link to this peer, if it comes up now, is a sign that a cut heals.
    pub(super) fn was_cut_off(&self, id: NodeId) -> bool {
        self.peers.get(&id).is_some_and(|peer| peer.was_cut_off())
    }

    /// Who was dialled in vain, and lives, is dialled at once: his observers would else go by the word of others until a back-off ends.
    pub(super) fn dial_the_living(&mut self, now: Now, id: NodeId) {
        let lost = self.peers.get_mut(&id).filter(|peer| peer.was_cut_off() && !peer.refused);
        if let Some(State::Idle { dial_at }) = lost.map(|peer| &mut peer.state) {
            *dial_at = now.instant.min(*dial_at);
            self.dial_if_due(now, id);
        }
    }

    /// Dials those again soon who were dialled in vain, or still are.
    pub(super) fn dial_the_lost(&mut self, now: Now) {
        if self.healed.is_some_and(|at| now.instant.since(at) < HEAL_EVERY) {
            return;
        }
        self.healed = Some(now.instant);
        let is_lost = |peer: &Peer| peer.was_cut_off() || matches!(peer.state, State::Dialling { .. });
        let lost = self.peers.iter().filter(|(_, peer)| is_lost(peer) && peer.is_needed());
        let lost: Vec<NodeId> = lost.map(|(id, _)| *id).collect();
        for id in lost {
            let soon = now.instant + self.rng.duration_below(BACK_OFF);
            let Some(peer) = self.peers.get_mut(&id) else { continue };
            peer.failures = peer.failures.min(FAILURES_AFTER_IT);
            match &mut peer.state {
                State::Idle { dial_at } => *dial_at = soon.min(*dial_at),
                // What this dial said was lost in the cut, and it may be seconds until it says it again.
                State::Dialling { direct: Way::Trying, .. } => {
                    let (direct, _) = self.ways(id);
                    self.outbox.push(Output::Dial { peer: id, via: Path::Direct(direct) });
                }
                State::Dialling { .. } | State::Greeting | State::Linked => {}
            }
            self.arm(id);
        }
    }
}
