//! Which links membership wants, and why. Asks for each once however many reasons there are, and gives it up with the
//! last of them. Whom this node observes is asked for apart: it matters at once that he lives.
use bocage_base::{flat::FlatMap, id::NodeId};

/// Why a link is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    /// It is, or shall become, a neighbour in the overlay.
    Neighbour,
    /// This node watches it.
    Observe,
    /// It shall watch this node from outside.
    Observer,
    /// It watches a node that this one has subscribed to, and misses.
    Subscribed,
    /// A gate through which verdicts reach another jurisdiction.
    Gate,
}

impl Reason {
    /// Whether the peer is wanted to see whether it lives.
    pub(super) const fn observes(self) -> bool {
        matches!(self, Self::Observe)
    }

    const fn bit(self) -> u8 {
        1 << self as u8
    }

    /// The bits of all reasons that are asked for together with this one.
    const fn kind(self) -> u8 {
        if self.observes() { Self::Observe.bit() } else { !Self::Observe.bit() }
    }
}

/// See the top of this file. Each reason has its own bound where it is given.
#[derive(Debug, Default)]
pub(super) struct Wants {
    /// A bit for each.
    reasons: FlatMap<NodeId, u8>,
}

impl Wants {
    /// Adds a reason; true if it is the first of its kind.
    pub(super) fn add(&mut self, node: NodeId, reason: Reason) -> bool {
        let reasons = self.reasons.get_or_insert_with(node, || 0);
        let first = *reasons & reason.kind() == 0;
        *reasons |= reason.bit();
        first
    }

    /// Takes a reason away; true if it was the last of its kind.
    pub(super) fn remove(&mut self, node: NodeId, reason: Reason) -> bool {
        let Some(reasons) = self.reasons.get_mut(&node) else { return false };
        let last = *reasons & reason.kind() == reason.bit();
        *reasons &= !reason.bit();
        if *reasons == 0 {
            self.reasons.remove(&node);
        }
        last
    }

    pub(super) fn has(&self, node: NodeId, reason: Reason) -> bool {
        self.reasons.get(&node).is_some_and(|reasons| reasons & reason.bit() != 0)
    }

    /// Whether a node is wanted to see whether it lives; `None`: it is not wanted at all.
    pub(super) fn observes(&self, node: NodeId) -> Option<bool> {
        self.reasons.get(&node).map(|reasons| reasons & Reason::Observe.bit() != 0)
    }

    /// All nodes that are wanted for a reason, in order of their ids.
    pub(super) fn of(&self, reason: Reason) -> Vec<NodeId> {
        self.reasons.iter().filter(|(_, reasons)| *reasons & reason.bit() != 0).map(|(node, _)| *node).collect()
    }
}
