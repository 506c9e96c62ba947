//! Where nodes were said to be. Bounded: of too many nodes the one heard of first is forgotten.
//!
//! Three sources count differently. What a node signed itself replaces what it signed before, so that a move is a move.
//! Where a link was made worked, and goes first. What others say is a hint: few are kept, they go behind, and whoever lies
//! costs a bounded number of dials and no more, for a dial reaches only the node with that key.
use std::collections::VecDeque;

use super::address;
use crate::{codec::Common, flat::FlatMap, id::NodeId, membership::Address};

/// Nodes in the book; of more, the one heard of first is forgotten.
const NODES_MAX: usize = 4_096;
/// Addresses that a node signs; the rest is not read.
const SIGNED_MAX: usize = 8;
/// Addresses that others say; of more, the oldest are forgotten. As many as a node signs, so that all of what it last said
/// is kept when another, or this node's own peer cache, repeats it.
const HINTS_MAX: usize = SIGNED_MAX;
/// Longer addresses are not written down.
const ADDRESS_BYTES_MAX: usize = 256;

/// Who says where a node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The node itself, in a record that it signed: replaces what it said before.
    Signed,
    /// Somebody else, or a configuration.
    Hint,
}

/// Of most nodes nothing is known but what they signed, which they share with the record that says it.
#[derive(Debug, Default)]
struct Entry {
    signed: Option<Common<Vec<Address>>>,
    tried: Option<Box<Tried>>,
    /// One of them is not on this very machine.
    elsewhere: bool,
}

/// Of a node that was dialled, or that others spoke of.
#[derive(Debug, Default)]
struct Tried {
    worked: Option<Address>,
    /// Oldest first.
    hints: VecDeque<Address>,
}

impl Tried {
    /// Somebody says this; it was said last.
    fn hint(&mut self, address: Address) {
        self.hints.retain(|known| *known != address);
        if self.hints.len() == HINTS_MAX {
            self.hints.pop_front();
        }
        self.hints.push_back(address);
    }
}

impl Entry {
    fn signed(&self) -> &[Address] {
        self.signed.as_ref().map_or(&[], |signed| signed.as_slice())
    }

    fn worked(&self) -> Option<&Address> {
        self.tried.as_ref()?.worked.as_ref()
    }

    fn hints(&self) -> impl Iterator<Item = &Address> {
        self.tried.iter().flat_map(|tried| &tried.hints)
    }

    fn all(&self) -> impl Iterator<Item = &Address> {
        self.worked().into_iter().chain(self.signed()).chain(self.hints())
    }

    fn changed(&mut self) {
        let elsewhere = |at: &Address| address::scope(at) != address::Scope::Loopback;
        let any = self.all().any(elsewhere);
        self.elsewhere = any;
    }
}

#[derive(Debug, Default)]
pub(super) struct AddressBook {
    entries: FlatMap<NodeId, Entry>,
    /// Oldest first.
    heard: VecDeque<NodeId>,
}

impl AddressBook {
    /// It signed that it is there.
    pub(super) fn learn_signed(&mut self, node: NodeId, addresses: &Common<Vec<Address>>) {
        let fits = addresses.len() <= SIGNED_MAX && addresses.iter().all(is_short);
        let some = || addresses.iter().filter(|it| is_short(it)).take(SIGNED_MAX).cloned().collect::<Vec<_>>().into();
        let entry = self.entry(node);
        entry.signed = Some(if fits { addresses.clone() } else { some() });
        entry.changed();
    }

    /// Somebody else says that it is there, or a configuration does.
    pub(super) fn learn(&mut self, node: NodeId, addresses: &[Address]) {
        if addresses.is_empty() {
            return;
        }
        let entry = self.entry(node);
        let tried = entry.tried.get_or_insert_default();
        for address in addresses.iter().filter(|it| is_short(it)).take(HINTS_MAX) {
            tried.hint(address.clone());
        }
        entry.changed();
    }

    /// This one worked: it goes first.
    pub(super) fn prefer(&mut self, node: NodeId, address: &Address) {
        if is_short(address) {
            let entry = self.entry(node);
            entry.tried.get_or_insert_default().worked = Some(address.clone());
            entry.changed();
        }
    }

    /// It did not work this time: no reason to try it first again.
    pub(super) fn doubt(&mut self, node: NodeId) {
        if let Some(entry) = self.entries.get_mut(&node)
            && let Some(tried) = &mut entry.tried
            && let Some(address) = tried.worked.take()
        {
            // Kept behind: a node that was away for a while comes back where it was.
            tried.hint(address);
            entry.changed();
        }
    }

    /// All that is known, the best first. At most 17.
    pub(super) fn of(&self, node: NodeId) -> Vec<Address> {
        let Some(entry) = self.entries.get(&node) else { return Vec::new() };
        let mut said = entry.signed().to_vec();
        address::sort(&mut said);
        let mut hints: Vec<Address> = entry.hints().cloned().collect();
        address::sort(&mut hints);
        let mut all: Vec<Address> = Vec::new();
        for address in entry.worked().cloned().into_iter().chain(said).chain(hints) {
            if !all.contains(&address) {
                all.push(address);
            }
        }
        all
    }

    /// All nodes in the book.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.entries.keys().copied()
    }

    pub(super) fn knows(&self, node: NodeId) -> bool {
        self.entries.get(&node).is_some_and(|entry| entry.all().next().is_some())
    }

    /// Whether it said itself where it is.
    pub(super) fn has_signed(&self, node: NodeId) -> bool {
        self.entries.get(&node).is_some_and(|entry| !entry.signed().is_empty())
    }

    /// Whether it is said to be anywhere but on this very machine.
    pub(super) fn is_somewhere(&self, node: NodeId) -> bool {
        self.entries.get(&node).is_some_and(|entry| entry.elsewhere)
    }

    fn entry(&mut self, node: NodeId) -> &mut Entry {
        if !self.entries.contains_key(&node) {
            if self.heard.len() == NODES_MAX
                && let Some(oldest) = self.heard.pop_front()
            {
                self.entries.remove(&oldest);
            }
            self.heard.push_back(node);
        }
        self.entries.get_or_insert_with(node, Entry::default)
    }
}

fn is_short(address: &Address) -> bool {
    address.len() <= ADDRESS_BYTES_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId([3; 32]);

    fn at(number: usize) -> Address {
        format!("/ip4/198.51.100.{number}/udp/4001/quic-v1")
    }

    #[test]
    fn who_lies_about_a_nodes_addresses_neither_hides_the_true_ones_nor_makes_many_dials() {
        let mut book = AddressBook::default();
        book.learn_signed(NODE, &[at(1)].to_vec().into());
        for number in 0..1_000 {
            book.learn(NODE, &[format!("/ip6/2001:db8::{number:x}/tcp/1")]);
        }
        let known = book.of(NODE);
        assert_eq!(known[0], at(1), "what it signed goes first");
        assert_eq!(known.len(), 1 + HINTS_MAX);
    }

    /// A peer cache repeats what a node signed: public addresses, this machine's own, and through relays that may be dead.
    #[test]
    fn no_address_of_a_word_pushes_out_another_of_the_same_word() {
        let said: Vec<Address> = (1..=SIGNED_MAX).map(at).collect();
        let mut book = AddressBook::default();
        for _ in 0..3 {
            book.learn(NODE, &said);
        }
        assert_eq!(book.of(NODE).len(), SIGNED_MAX);
        assert!(said.iter().all(|address| book.of(NODE).contains(address)));
    }

    #[test]
    fn a_node_that_moved_is_looked_for_where_it_is_now() {
        let mut book = AddressBook::default();
        book.learn_signed(NODE, &[at(1), at(2)].to_vec().into());
        book.prefer(NODE, &at(2));
        book.learn_signed(NODE, &[at(3)].to_vec().into());
        assert_eq!(book.of(NODE), [at(2), at(3)]);
        book.doubt(NODE);
        assert_eq!(book.of(NODE), [at(3), at(2)]);
    }
}
