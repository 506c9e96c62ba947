//! Connects measured round trips to this node's links and planner.

use super::{HandOver, Node};
use crate::{
    birth::Goal,
    id::CellId,
    membership::Address,
    reach::{self, Wanter, address},
};

/// A survey of no cell: an errand that looks for its peer, and ends.
const PROBE: Wanter = Wanter::Survey(CellId([0; 32]));

impl Node {
    pub(super) fn link_for_measuring(&mut self) {
        for ((peer, law), wanted) in self.balance.take_links() {
            if wanted && law != self.identity.certificate().jurisdiction {
                self.hand(HandOver::Reach(reach::Input::Stands { peer, law }));
            }
            self.want(PROBE, peer, wanted);
        }
    }

    pub(super) fn note_own_addresses(&mut self, addresses: &[Address]) {
        self.balance.is_on_loopback =
            !addresses.is_empty() && addresses.iter().all(|it| address::scope(it) == address::Scope::Loopback);
    }

    /// Call it just before the coordinator starts on `goal`.
    pub(super) fn locate(&mut self, goal: &Goal) {
        let apps = goal.near().map(|(tenant, app)| self.router.apps(tenant, Some(&app))).unwrap_or_default();
        let near = apps.iter().find(|it| !it.shadowed).map(|it| it.cell);
        self.sponsor.locate(self.balance.round_trips(), near);
    }
}
