//! Where nodes were said to be. Bounded: of too many nodes one is forgotten.
//!
//! Three sources count differently. What a node signed itself replaces what it signed before, so that a move is a move.
//! Where a link was made worked, and goes first. What others say is a hint: few are kept, they go behind, and whoever lies
//! costs a bounded number of dials and no more, for a dial reaches only the node with that key.
use std::{collections::VecDeque, ops::RangeInclusive};

use super::address;
use crate::{
    codec::Common,
    flat::FlatMap,
    id::NodeId,
    interned::{Fingerprint, Key as _, MixedMap},
    membership::Address,
};

/// Nodes whose signed addresses are in the book, of more of which any one is forgotten; and nodes with other addresses, of more of which
/// the one heard of first is.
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

/// What a node signed, which it shares with the record that says it. Of most nodes nothing else is known.
#[derive(Clone, Debug)]
struct Signed {
    addresses: Common<Vec<Address>>,
    /// Of their hash.
    print: [u8; 15],
    /// One of them is not on this very machine.
    elsewhere: bool,
}

/// Of a node that was dialled, or that others spoke of.
#[derive(Debug, Default)]
struct Tried {
    worked: Option<Address>,
    /// Oldest first.
    hints: Vec<Address>,
    /// One of them is not on this very machine.
    elsewhere: bool,
}

impl Signed {
    fn of(addresses: Common<Vec<Address>>) -> Self {
        let mut print = [0; 15];
        let mut hasher = blake3::Hasher::new();
        addresses.iter().fold(&mut hasher, |hasher, address| hasher.update(address.as_bytes()).update(&[0xff]));
        hasher.finalize_xof().fill(&mut print);
        Self { elsewhere: addresses.iter().any(is_elsewhere), print, addresses }
    }
}

impl Fingerprint for Signed {
    fn fingerprint(&self) -> u128 {
        self.print.iter().fold(0, |print, byte| print << 8 | u128::from(*byte))
    }
}

impl Tried {
    /// Somebody says this; it was said last.
    fn hint(&mut self, address: Address) {
        self.hints.retain(|known| *known != address);
        if self.hints.len() == HINTS_MAX {
            self.hints.remove(0);
        }
        self.hints.reserve_exact(1);
        self.hints.push(address);
    }

    fn all(&self) -> impl Iterator<Item = &Address> {
        self.worked.iter().chain(&self.hints)
    }

    fn changed(&mut self) {
        let any = self.all().any(is_elsewhere);
        self.elsewhere = any;
    }
}

#[derive(Debug, Default)]
pub(super) struct AddressBook {
    me: NodeId,
    /// All nodes of a jurisdiction have nearly the same.
    signed: MixedMap<NodeId, Signed>,
    tried: FlatMap<NodeId, Box<Tried>>,
    /// Of those, oldest first.
    heard: VecDeque<NodeId>,
}

impl AddressBook {
    /// Of this node.
    pub(super) fn of_node(me: NodeId) -> Self {
        Self { me, ..Self::default() }
    }

    /// It signed that it is there.
    pub(super) fn learn_signed(&mut self, node: NodeId, addresses: &Common<Vec<Address>>) {
        match self.signed.get(&node) {
            Some(known) if known.addresses == *addresses => return,
            None if self.signed.len() == NODES_MAX => {
                // Each node forgets another one, and can ask its fellows for him.
                let next =
                    self.signed.range(node.distance(self.me)..=NodeId([u8::MAX; 32])).next().map(|(next, _)| *next);
                next.or_else(|| self.signed.first_key()).map(|gone| self.signed.remove(&gone));
            }
            Some(_) | None => {}
        }
        let fits = addresses.len() <= SIGNED_MAX && addresses.iter().all(is_short);
        let some = || addresses.iter().filter(|it| is_short(it)).take(SIGNED_MAX).cloned().collect::<Vec<_>>().into();
        self.signed.insert(node, Signed::of(if fits { addresses.clone() } else { some() }));
    }

    /// Somebody else says that it is there, or a configuration does.
    pub(super) fn learn(&mut self, node: NodeId, addresses: &[Address]) {
        if addresses.is_empty() {
            return;
        }
        let tried = self.tried(node);
        for address in addresses.iter().filter(|it| is_short(it)).take(HINTS_MAX) {
            tried.hint(address.clone());
        }
        tried.changed();
    }

    /// This one worked: it goes first.
    pub(super) fn prefer(&mut self, node: NodeId, address: &Address) {
        if is_short(address) {
            let tried = self.tried(node);
            tried.worked = Some(address.clone());
            tried.changed();
        }
    }

    /// It did not work this time: no reason to try it first again.
    pub(super) fn doubt(&mut self, node: NodeId) {
        if let Some(tried) = self.tried.get_mut(&node)
            && let Some(address) = tried.worked.take()
        {
            // Kept behind: a node that was away for a while comes back where it was.
            tried.hint(address);
            tried.changed();
        }
    }

    /// All that is known, the best first. At most 17.
    pub(super) fn of(&self, node: NodeId) -> Vec<Address> {
        let tried = self.tried.get(&node);
        let mut said = self.signed.get(&node).map(|signed| signed.addresses.to_vec()).unwrap_or_default();
        address::sort(&mut said);
        let mut hints = tried.map(|tried| tried.hints.clone()).unwrap_or_default();
        address::sort(&mut hints);
        let mut all: Vec<Address> = Vec::new();
        for address in tried.and_then(|tried| tried.worked.clone()).into_iter().chain(said).chain(hints) {
            if !all.contains(&address) {
                all.push(address);
            }
        }
        all
    }

    /// Of the nodes that are [somewhere](Self::is_somewhere), `asker` aside, the `count` closest to `target`, the closest first.
    pub(super) fn closest(&self, target: NodeId, asker: NodeId, count: usize) -> Vec<NodeId> {
        // Whose id begins as the target's does is closer than all others: so many bits leave twice as many as are asked for.
        let mut bits = (self.signed.len() / (2 * count).max(1)).checked_ilog2().unwrap_or(0);
        loop {
            let near = beginning_as(target, bits);
            let signed = self.signed.range(near.clone()).filter(|(_, it)| it.elsewhere).map(|(node, _)| *node);
            let tried = self.tried.iter().filter(|(node, it)| near.contains(node) && it.elsewhere);
            let mut closest: Vec<NodeId> =
                signed.chain(tried.map(|(node, _)| *node)).filter(|node| *node != asker).collect();
            closest.sort_unstable_by_key(|node| node.distance(target));
            closest.dedup();
            if closest.len() >= count || bits == 0 {
                closest.truncate(count);
                return closest;
            }
            bits -= 1;
        }
    }

    /// Has from now on what a fellow has of the nodes whose presences both have: see `crate::node`'s `herald`.
    pub(super) fn take_over(&mut self, fellow: &Self, is_present: impl Fn(NodeId) -> bool) {
        let own = std::mem::replace(&mut self.signed, fellow.signed.clone());
        for node in fellow.signed.keys().filter(|node| !is_present(**node)) {
            self.signed.remove(node);
        }
        for (node, signed) in own.iter().filter(|(node, _)| !is_present(**node)) {
            self.signed.insert(*node, signed.clone());
        }
    }

    pub(super) fn knows(&self, node: NodeId) -> bool {
        self.tried.get(&node).is_some_and(|tried| tried.all().next().is_some()) || self.has_signed(node)
    }

    /// Whether it said itself where it is.
    pub(super) fn has_signed(&self, node: NodeId) -> bool {
        self.signed.get(&node).is_some_and(|signed| !signed.addresses.is_empty())
    }

    /// Whether it is said to be anywhere but on this very machine.
    pub(super) fn is_somewhere(&self, node: NodeId) -> bool {
        self.signed.get(&node).is_some_and(|it| it.elsewhere) || self.tried.get(&node).is_some_and(|it| it.elsewhere)
    }

    fn tried(&mut self, node: NodeId) -> &mut Tried {
        if !self.tried.contains_key(&node) {
            if self.heard.len() == NODES_MAX
                && let Some(oldest) = self.heard.pop_front()
            {
                self.tried.remove(&oldest);
            }
            self.heard.push_back(node);
        }
        self.tried.get_or_insert_with(node, Box::default)
    }
}

/// All ids whose first so many bits, fewer than 64, are those of this one.
fn beginning_as(node: NodeId, bits: u32) -> RangeInclusive<NodeId> {
    let rest = u64::MAX >> bits;
    let id = |head: u64, fill: u8| {
        let mut id = [fill; 32];
        id[..8].copy_from_slice(&head.to_be_bytes());
        NodeId(id)
    };
    id(node.head() & !rest, 0)..=id(node.head() | rest, u8::MAX)
}

fn is_elsewhere(address: &Address) -> bool {
    address::scope(address) != address::Scope::Loopback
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
    fn of_ever_more_nodes_no_more_are_kept_and_the_last_one_is() {
        let mut book = AddressBook::default();
        for number in 0..NODES_MAX + 500 {
            let node = NodeId::of(&number.to_le_bytes());
            book.learn_signed(node, &[at(1)].to_vec().into());
            book.learn(node, &[at(2)]);
            assert_eq!(book.of(node), [at(1), at(2)]);
        }
        assert_eq!([book.signed.len(), book.tried.len(), book.heard.len()], [NODES_MAX; 3]);
    }

    #[test]
    fn the_closest_are_those_whom_sorting_all_would_put_first() {
        let (mut book, mut somewhere) = (AddressBook::default(), Vec::new());
        let nodes: Vec<NodeId> = (0..600_u32).map(|number| NodeId::of(&number.to_le_bytes())).collect();
        for (number, node) in nodes.iter().enumerate() {
            let address = if number % 5 == 0 { "/ip4/127.0.0.1/tcp/1".to_owned() } else { at(1) };
            somewhere.extend((number % 5 != 0).then_some(*node));
            if number % 3 != 0 {
                book.learn_signed(*node, &vec![address.clone()].into());
            }
            if number % 3 != 1 {
                book.learn(*node, &[address]);
            }
        }
        for target in nodes.iter().step_by(13).copied() {
            somewhere.sort_by_key(|node| node.distance(target));
            let asker = somewhere[2];
            let others: Vec<NodeId> = somewhere.iter().copied().filter(|node| *node != asker).take(8).collect();
            assert_eq!(book.closest(target, asker, 8), others);
        }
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
