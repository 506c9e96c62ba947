//! Roll: once the faults are over all members know the newest charter and count the same operators. Whoever came with an invite is among them, and knows it; whoever a
//! majority voted out is not.
use std::collections::{BTreeMap, BTreeSet};

/// The checker's memory: of each node the newest version of the charter that it knows, and whom it counts, by name.
#[derive(Debug, Default)]
pub(crate) struct Rolls(BTreeMap<u32, (u64, BTreeSet<String>)>);

impl Rolls {
    /// A node said whom it counts.
    pub(crate) fn shown(&mut self, node: u32, version: u64, counted: BTreeSet<String>) {
        self.0.insert(node, (version, counted));
    }

    /// Nodes that count wrongly, each with its first mistake. Of operators that are neither, such as one who gave up waiting, all must say the same.
    pub(crate) fn ended(&self, newest: u64, members: &BTreeSet<&str>, excluded: &BTreeSet<&str>) -> Vec<(u32, String)> {
        let mut wrong = Vec::new();
        let mut first = None;
        for (node, (version, counted)) in &self.0 {
            let what = if *version != newest {
                format!("its newest charter is version {version}, and a majority has carried version {newest}")
            } else if let Some(name) = members.iter().find(|name| !counted.contains(**name)) {
                format!("it does not count {name}, who is a founder or came with an invite")
            } else if let Some(name) = excluded.iter().find(|name| counted.contains(**name)) {
                format!("it still counts {name}, whom a majority has voted out")
            } else {
                let (other, theirs) = *first.get_or_insert((node, counted));
                let Some(name) = counted.symmetric_difference(theirs).next() else { continue };
                format!("it and node {other} differ on whether {name} is a member")
            };
            wrong.push((*node, what));
        }
        wrong
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_member_a_counted_outcast_a_difference_and_an_old_charter_are_named() {
        let mut rolls = Rolls::default();
        for (node, counted) in
            (0..).zip(["alder", "alder birch cornel", "alder birch", "alder birch dogrose", "alder birch"])
        {
            rolls.shown(node, 1, counted.split(' ').map(str::to_owned).collect());
        }
        rolls.shown(5, 0, BTreeSet::new());
        let wrong = rolls.ended(1, &["alder", "birch"].into(), &["cornel"].into());
        let expected = [
            (0, "not count birch"),
            (1, "still counts cornel"),
            (3, "node 2 differ on whether dogrose"),
            (5, "is version 0"),
        ];
        assert_eq!(wrong.len(), expected.len(), "{wrong:?}");
        for ((node, what), (expected, words)) in wrong.iter().zip(expected) {
            assert!(*node == expected && what.contains(words), "{node}: {what}");
        }
    }
}
