//! The gates of each jurisdiction: a few nodes that its summaries name, which others may ask and which watch nodes
//! outside. Their content is `capacity`'s; the node hands them over.
use bocage_base::{flat::FlatMap, id::NodeId, resources::Jurisdiction};

use super::{
    io::{Address, GatesOf},
    wire::addresses_within_bounds,
};

/// Jurisdictions whose gates are kept: more than there are countries.
const JURISDICTIONS_MAX: usize = 256;

/// Gates kept of each.
const GATES_MAX: usize = 8;

/// See the top of this file.
#[derive(Clone, Debug, Default)]
pub(super) struct Gates {
    of: FlatMap<Jurisdiction, GatesOf>,
}

impl Gates {
    pub(super) fn new(gates: Vec<(Jurisdiction, GatesOf)>) -> Self {
        let mut of = FlatMap::default();
        for (jurisdiction, nodes) in gates.into_iter().take(JURISDICTIONS_MAX) {
            of.insert(jurisdiction, within_bounds(nodes));
        }
        Self { of }
    }

    pub(super) fn addresses_of(&self, node: NodeId) -> Option<Vec<Address>> {
        let mut all = self.of.values().flat_map(|nodes| nodes.iter());
        all.find(|(gate, _)| *gate == node).map(|(_, addresses)| addresses.clone())
    }

    /// All gates of the jurisdictions that `wanted` picks.
    pub(super) fn nodes(&self, wanted: impl Fn(Jurisdiction) -> bool) -> impl Iterator<Item = NodeId> {
        self.of.iter().filter(move |(it, _)| wanted(**it)).flat_map(|(_, nodes)| nodes.iter().map(|(node, _)| *node))
    }

    /// Whether gates are known of a jurisdiction.
    pub(super) fn knows(&self, jurisdiction: Jurisdiction) -> bool {
        self.of.contains_key(&jurisdiction)
    }

    /// Whether a node is a gate of its jurisdiction, as far as gates are known of it at all.
    pub(super) fn may_be_gate(&self, jurisdiction: Jurisdiction, node: NodeId) -> bool {
        self.of.get(&jurisdiction).is_none_or(|nodes| nodes.iter().any(|(gate, _)| *gate == node))
    }
}

/// As they were told, if all fit.
fn within_bounds(nodes: GatesOf) -> GatesOf {
    let fits = |(_, addresses): &&(NodeId, Vec<Address>)| addresses_within_bounds(addresses);
    if nodes.len() <= GATES_MAX && nodes.iter().all(|it| fits(&it)) {
        return nodes;
    }
    nodes.iter().filter(fits).take(GATES_MAX).cloned().collect::<Vec<_>>().into()
}
