//! What must be true of the replicas in memory, taken together.
use super::Cells;
use crate::{
    cell::State,
    id::NodeId,
    machine::Machine as _,
    property::{Properties, Witness},
};

impl Properties for Cells {
    fn properties(&self, witness: &mut dyn Witness) {
        let me = self.identity.node();
        for (cell, replica) in &self.open {
            replica.properties(witness);
            witness.always("a replica is in memory or rests, not both", cell, !self.resting.contains_key(cell));
            let is_armed = replica.poll_timeout().is_none() || self.agenda.has(cell);
            witness.always("a replica that wants waking is woken", cell, is_armed);
            let state = replica.state().filter(|_| replica.stopped().is_none());
            let others = state.into_iter().flat_map(State::members).filter(|member| member.node != me);
            let errs = others.filter(|member| replica.is_linked(member.node) != self.linked.contains(&member.node));
            witness.eventually("a replica knows which members are linked", errs.map(|member| (cell, member.node)));
        }
        witness.eventually("a founded replica becomes durable", &self.founding);
    }
}

impl Cells {
    /// Whom they take for linked.
    pub(crate) fn linked_peers(&self) -> impl Iterator<Item = NodeId> {
        self.linked.iter().copied()
    }
}
