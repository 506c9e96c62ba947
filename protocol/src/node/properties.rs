//! What must be true of a node: of each part, and between them.
use super::Node;
use crate::{
    id::NodeId,
    property::{Properties, Witness},
};

impl Properties for Node {
    fn properties(&self, witness: &mut dyn Witness) {
        let parts: [&dyn Properties; 14] = [
            &self.reach,
            &self.membership,
            &self.cells,
            &self.caller,
            &self.leases,
            &self.host,
            &self.sponsor,
            &self.router,
            &self.away,
            &self.converge,
            &self.surveyor,
            &self.writes,
            &self.fetches,
            &self.loads,
        ];
        for part in parts {
            part.properties(witness);
        }
        let is_linked = |node: NodeId| self.reach.admits(node);
        witness.always_each("membership hears of a link that ends", self.membership.linked_peers(), is_linked);
        witness.always_each("the cells hear of a link that ends", self.cells.linked_peers(), is_linked);
        witness.always_each("the caller hears of a link that ends", self.caller.linked_peers(), is_linked);
        witness.always_each("the router hears of a link that ends", self.router.linked_peers(), is_linked);
        witness.always_each("who answers away hears of a link that ends", self.away.linked_peers(), is_linked);
        witness.always_each("converging stores hear of a link that ends", self.converge.linked_peers(), is_linked);
        witness.always_each("the surveyor hears of a link that ends", self.surveyor.linked_peers(), is_linked);
    }
}
