//! For experiments that begin with a mesh that stood long before: what reach has of presences is taken over from a fellow. See
//! `membership::herald`.
use super::Reach;
use crate::id::NodeId;

impl Reach {
    /// Knows from now on where those are who are present, as a fellow does. Whoever is wanted and had no address is dialled.
    pub(crate) fn take_over(&mut self, fellow: &Self, is_present: impl Fn(NodeId) -> bool) {
        self.book.take_over(&fellow.book, is_present);
        for peer in self.peers.keys().copied().collect::<Vec<_>>() {
            self.arm(peer);
        }
    }
}
