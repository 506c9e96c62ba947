//! Attribution: whoever's two statements of one version both came to honest nodes among which they spread, or to one, before any of a later version, is named
//! as their signer by honest nodes. The checker looks at what arrived, not at what a liar says that it did.
use std::collections::{BTreeMap, BTreeSet, HashMap};

use bocage_protocol::record::Order;

/// Who may compare two statements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Readers {
    /// All among whom they spread.
    All,
    /// One node abroad, which passes on nothing and keeps nothing on its disk.
    One { node: u32, life: u32 },
}

/// The checker's memory.
#[derive(Debug, Default)]
pub(crate) struct Attribution {
    /// Of each signer, kind and subject, and by its readers: the highest order that came to any honest node, and the first record of it.
    newest: HashMap<(u128, Readers), (Order, u32)>,
    /// Who contradicted itself, and when the second half came.
    told: BTreeMap<u32, u64>,
    /// By whom each was named.
    named: BTreeMap<u32, BTreeSet<u32>>,
}

impl Attribution {
    /// A record came to an honest node for the first time.
    pub(crate) fn arrived(
        &mut self,
        at: u64,
        readers: Readers,
        (slot, order): (u128, Order),
        record: u32,
        signer: u32,
    ) {
        let newest = self.newest.entry((slot, readers)).or_insert((order, record));
        if order > newest.0 {
            *newest = (order, record);
        } else if order == newest.0 && record != newest.1 {
            self.told.entry(signer).or_insert(at);
        }
    }

    /// An honest node holds a proof against a signer.
    pub(crate) fn named(&mut self, by: u32, signer: u32) {
        self.named.entry(signer).or_default().insert(by);
    }

    /// How many contradicted themselves.
    pub(crate) fn contradicted(&self) -> u64 {
        self.told.len() as u64
    }

    /// How many of them each of these nodes has named, in sum.
    pub(crate) fn named_by(&self, nodes: &[u32]) -> u64 {
        let named = self.told.keys().filter_map(|signer| self.named.get(signer));
        named.map(|by| nodes.iter().filter(|node| by.contains(node)).count() as u64).sum()
    }

    /// Who contradicted itself long before the end and is named by nobody.
    pub(crate) fn ended(&self, long_before: u64) -> Vec<(u32, String)> {
        let unnamed = self.told.iter().filter(|(signer, at)| **at <= long_before && !self.named.contains_key(signer));
        let what = "it contradicted itself before honest nodes, and none of them names it".to_owned();
        unnamed.map(|(signer, _)| (*signer, what.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn version(version: u64) -> (u128, Order) {
        (100, Order { line: 0, generation: 0, version })
    }

    #[test]
    fn abroad_both_halves_must_come_to_one_node_in_one_life() {
        let mut checker = Attribution::default();
        checker.arrived(5, Readers::One { node: 1, life: 1 }, version(1), 1, 7);
        checker.arrived(6, Readers::One { node: 2, life: 1 }, version(1), 2, 7);
        checker.arrived(7, Readers::One { node: 1, life: 2 }, version(1), 2, 7);
        assert_eq!(checker.contradicted(), 0);
        checker.arrived(8, Readers::One { node: 1, life: 2 }, version(1), 1, 7);
        assert_eq!(checker.contradicted(), 1);
    }

    #[test]
    fn a_contradiction_that_nobody_names_is_found() {
        let mut checker = Attribution::default();
        checker.arrived(5, Readers::All, version(1), 1, 7);
        checker.arrived(6, Readers::All, version(1), 1, 7);
        checker.arrived(7, Readers::All, version(2), 2, 7);
        assert!(checker.ended(90).is_empty(), "one statement of each version is no contradiction");
        checker.arrived(7, Readers::All, version(1), 4, 7);
        assert!(checker.ended(90).is_empty(), "nobody keeps what is outdated");
        checker.arrived(8, Readers::All, version(2), 3, 7);
        assert_eq!(checker.ended(90)[0].0, 7);
        assert!(checker.ended(7).is_empty(), "it came a moment ago");
        checker.named(1, 7);
        assert!(checker.ended(90).is_empty());
        checker.named(2, 7);
        assert_eq!((checker.contradicted(), checker.named_by(&[1, 3])), (1, 1), "2 has left, and 3 does not know");
    }
}
