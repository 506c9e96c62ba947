//! Nodes that could be dialled, and on whose word. Each takes one line of a processor's cache.
use bocage_base::{codec::Common, flat::FlatMap, id::NodeId, resources::Jurisdiction, time::Timestamp};

use super::{io::Address, wire::Contact};

/// See the module. The overlay bounds them.
#[derive(Debug, Default)]
pub(super) struct Contacts(FlatMap<NodeId, Known>);

/// What is known of one.
#[derive(Debug)]
pub(super) struct Known {
    pub(super) addresses: Common<Vec<Address>>,
    pub(super) jurisdiction: Jurisdiction,
    /// When somebody last had a link to it.
    pub(super) seen: Timestamp,
    /// Who told of it, until it is met.
    told_by: Option<Teller>,
}

/// The beginning of a peer's id: nobody finds a key that has another's.
type Teller = [u8; 12];

fn teller(peer: NodeId) -> Option<Teller> {
    peer.0.first_chunk().copied()
}

impl Known {
    pub(super) fn contact(&self, node: NodeId) -> Contact {
        Contact { node, addresses: self.addresses.clone(), jurisdiction: self.jurisdiction, seen: self.seen }
    }

    /// Whether it is known from another's word alone.
    pub(super) const fn is_hearsay(&self) -> bool {
        self.told_by.is_some()
    }
}

impl Contacts {
    pub(super) const fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn get(&self, node: &NodeId) -> Option<&Known> {
        self.0.get(node)
    }

    /// All, by id.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&NodeId, &Known)> {
        self.0.iter()
    }

    /// The one that has so many before it.
    pub(super) fn nth(&self, nth: usize) -> Option<NodeId> {
        self.0.nth_key(nth)
    }

    /// Keeps a word of a node instead of the one before.
    pub(super) fn keep(&mut self, Contact { node, addresses, jurisdiction, seen }: Contact) {
        let told_by = self.0.get(&node).and_then(|known| known.told_by);
        self.0.insert(node, Known { addresses, jurisdiction, seen, told_by });
    }

    pub(super) fn remove(&mut self, node: &NodeId) {
        self.0.remove(node);
    }

    /// There is a link to a node at this time.
    pub(super) fn see(&mut self, node: &NodeId, wall: Timestamp) {
        if let Some(known) = self.0.get_mut(node) {
            known.seen = known.seen.max(wall);
        }
    }

    /// A node says where it is.
    pub(super) fn moved(&mut self, node: &NodeId, to: &Common<Vec<Address>>) {
        if let Some(known) = self.0.get_mut(node) {
            known.addresses = to.clone();
        }
    }

    /// A node is known on this peer's word, or on nobody's any more. False if it is not known at all.
    pub(super) fn credit(&mut self, node: &NodeId, peer: Option<NodeId>) -> bool {
        self.0.get_mut(node).map(|known| known.told_by = peer.and_then(teller)).is_some()
    }

    /// Those that are known on a peer's word.
    pub(super) fn told_by(&self, peer: NodeId) -> impl Iterator<Item = NodeId> {
        self.iter().filter(move |(_, known)| known.told_by == teller(peer)).map(|(node, _)| *node)
    }

    pub(super) fn prefetch(&self) {
        self.0.prefetch();
    }
}

const _: () = assert!(size_of::<(NodeId, Known)>() <= 64);
