//! What must be true of the router.
use super::{Due, Router};
use crate::{
    id::NodeId,
    property::{Properties, Witness},
};

impl Properties for Router {
    fn properties(&self, witness: &mut dyn Witness) {
        let followed = self.apps.iter().filter(|(_, known)| known.is_followed() && !known.has_ended());
        let unasked = followed.filter(|(cell, _)| !self.agenda.has(&Due::Subscribe(**cell)));
        witness.eventually("a cell that is followed is asked for news", unasked.map(|(cell, _)| cell));
        let is_armed = |id: &u64| self.agenda.has(&Due::Waiting(*id));
        witness.always_each("who waits for a host has a deadline", self.waiting.keys(), is_armed);
    }
}

impl Router {
    /// Whom it takes for linked.
    pub(crate) fn linked_peers(&self) -> impl Iterator<Item = NodeId> {
        self.peers.keys().copied()
    }
}
