//! A cell may have chosen other members while this node was away, and all whom its replica here knew may be gone since: nobody whom it believes can
//! tell it. A binding does, but anybody can sign one. So the replica stays as it is, and only this router goes by the binding, as that of any node
//! without a replica does, until the replica has a leader again or ends (`docs/design/routing.md`).
use std::sync::Arc;

use super::{Binding, Output, Router, Update};
use crate::{
    cell::{Description, Line},
    id::CellId,
    time::Now,
};

impl Router {
    /// The binding by which a cell has gone on without this node since a replica here heard of it last, unless that has a link to a leader.
    pub(super) fn went_on_without(&self, here: &Description) -> Option<Arc<Binding>> {
        if here.leader.is_some_and(|leader| leader == self.me || self.peers.contains_key(&leader)) {
            return None;
        }
        let (order, binding) = self.bindings.latest_of(here.cell, here.tenant)?;
        // Another line has a proof: see `lines`.
        let is_same_line = Line { number: order.line, recovered: binding.recovered } == here.which_line();
        // Who is still named speaks for the cell however little he knows: in a cut his side has nobody else to ask.
        let is_named = binding.voters.iter().any(|(node, _)| *node == self.me);
        (is_same_line && order.generation > here.rank() && !is_named).then_some(binding)
    }

    /// Those whom the binding names are asked. Until one answers, requests go where they went: in a cut none may.
    pub(super) fn leave_behind(&mut self, now: Now, here: &Description, binding: &Binding) {
        let last = Update { voters: Vec::new(), leader: None, ..self.update_of(here) };
        let Some(known) = self.apps.get_mut(&here.cell) else { return };
        (known.is_behind, known.asked) = (true, 0);
        (known.heard, known.heard_at) = (Some(Box::new(last)), now.instant);
        self.outbox.push(Output::Behind { cell: here.cell, is_behind: true });
        self.dismiss_subscribers(here.cell);
        self.follow(now, binding);
    }

    /// The replica is believed again, or gone. Whether it was behind.
    pub(super) fn end_behind(&mut self, cell: CellId) -> bool {
        let was_behind = self.apps.get_mut(&cell).is_some_and(|known| std::mem::take(&mut known.is_behind));
        if was_behind {
            self.outbox.push(Output::Behind { cell, is_behind: false });
        }
        was_behind
    }

    /// Whether an instance runs here by what a replica here knows. Then calls go to the voters that this knows, though it is behind: a stranger must
    /// not answer that instance's reads, nor give it a release.
    pub(super) fn has_an_instance(&self, here: &Description) -> bool {
        here.leases.iter().any(|lease| lease.node == self.me)
    }
}
