//! What must be true of membership.
use bocage_base::property::{Properties, Witness};

use super::{Membership, wants::Reason};

impl Properties for Membership {
    fn properties(&self, witness: &mut dyn Witness) {
        let wanted = self.wants.of(Reason::Neighbour);
        witness.always_each("a neighbour is linked", self.neighbours(), |node| self.links.contains_key(&node));
        witness.always_each("the link to a neighbour is wanted", self.neighbours(), |node| wanted.contains(&node));
        let is_neighbour = |node| self.overlay.active.contains_key(node);
        witness.always_each("trees grow along neighbours", self.trees.eager.iter(), |(_, node)| is_neighbour(node));
        let courted = wanted.iter().filter(|node| !is_neighbour(node));
        witness.eventually("who is courted becomes a neighbour, or is given up", courted);
    }
}
