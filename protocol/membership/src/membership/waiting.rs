//! Headers that wait for company before they are told. Most go to several nodes, so each is kept once, with those who are to get it.
use std::{collections::BTreeMap, ops::RangeInclusive};

use bocage_base::{flat::FlatMap, id::NodeId};

use crate::record::{Header, Order};

/// See the module. Of each slot a node gets one header, the one in force. Emptied whenever its wake-up comes.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    headers: BTreeMap<Header, Vec<NodeId>>,
    /// A bit for each who may be among those, which others share: most who say what they have are told nothing here anyhow.
    bits: u128,
    /// A wake-up is set for them.
    timed: bool,
}

impl Waiting {
    pub(super) fn add(&mut self, header: Header, mut to: Vec<NodeId>) {
        let is_spent = |ours: &Header, nodes: &mut Vec<NodeId>| {
            if header.outranks(ours) {
                nodes.retain(|node| !to.contains(node));
            } else {
                to.retain(|node| !nodes.contains(node));
            }
            nodes.is_empty()
        };
        self.headers.extract_if(slot_of(&header), is_spent).for_each(drop);
        if !to.is_empty() {
            self.bits = to.iter().fold(self.bits, |bits, node| bits | bit(*node));
            self.headers.entry(header).and_modify(|nodes| nodes.extend(&to)).or_insert(to);
        }
    }

    /// A node has this record: it is told of none that is no newer.
    pub(super) fn is_known_to(&mut self, node: NodeId, header: &Header) {
        if self.bits & bit(node) == 0 {
            return;
        }
        for (_, nodes) in self.headers.range_mut(slot_of(header)).filter(|(ours, _)| !ours.outranks(header)) {
            nodes.retain(|it| *it != node);
        }
    }

    /// A node is told nothing.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.headers.retain(|_, nodes| {
            nodes.retain(|it| *it != node);
            !nodes.is_empty()
        });
    }

    /// Whether a wake-up is to be set, now.
    pub(super) fn begins(&mut self) -> bool {
        !self.headers.is_empty() && !std::mem::replace(&mut self.timed, true)
    }

    /// What each node is told, by slot.
    pub(super) fn by_node(self) -> FlatMap<NodeId, Vec<Header>> {
        let mut told = FlatMap::default();
        for (header, nodes) in self.headers {
            for node in nodes {
                told.get_or_insert_with(node, Vec::new).push(header);
            }
        }
        told
    }
}

const fn bit(node: NodeId) -> u128 {
    1 << (node.0[0] % 128)
}

/// All versions of a header's record.
fn slot_of(header: &Header) -> RangeInclusive<Header> {
    let with = |all: u64| Header { order: Order { line: all, generation: all, version: all }, hash: all, ..*header };
    with(0)..=with(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Kind, Tier};

    fn header(subject: u64, version: u64) -> Header {
        Header {
            tier: Tier::Home,
            kind: Kind::OFFER,
            subject,
            order: Order { line: 0, generation: 0, version },
            hash: 7,
        }
    }

    #[test]
    fn who_says_a_thousand_versions_takes_the_room_of_one() {
        let mut waiting = Waiting::default();
        (0..1_000).for_each(|version| waiting.add(header(5, version), vec![NodeId([1; 32])]));
        assert_eq!(waiting.headers.len(), 1);
    }

    #[test]
    fn each_node_is_told_the_newest_that_was_meant_for_it_unless_it_has_that() {
        let [ada, bob, cid] = [1, 2, 3].map(|byte| NodeId([byte; 32]));
        let mut waiting = Waiting::default();
        waiting.add(header(5, 2), vec![ada, bob, cid]);
        waiting.add(header(5, 3), vec![ada]);
        waiting.add(header(5, 1), vec![ada, bob]);
        waiting.add(header(6, 1), vec![cid]);
        waiting.is_known_to(ada, &header(5, 2));
        waiting.is_known_to(cid, &header(5, 2));
        let told = [(ada, vec![header(5, 3)]), (bob, vec![header(5, 2)]), (cid, vec![header(6, 1)])];
        assert!(waiting.by_node().into_iter().eq(told));
    }
}
