//! Which nodes are needed for which cell: its members by whoever hosts a part of it, its instances by whoever routes to it.
//! Says what changed, so that a link is wanted as long as there is a reason and no longer.
use std::collections::{BTreeMap, BTreeSet};

use crate::id::{CellId, NodeId};

/// A need began or ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// Of which node.
    pub node: NodeId,
    /// It is needed from now on; false: no longer.
    pub needed: bool,
    /// For no other cell here: the first need of this node, or the last.
    pub sole: bool,
}

/// Who is needed for which cell. As large as the cells that it is told of and their members. A node may hold ten thousand cells of a
/// few nodes each, so nodes have short numbers here.
#[derive(Debug, Default)]
pub struct Ties {
    cells: BTreeMap<CellId, Box<[u64]>>,
    needed: BTreeMap<NodeId, Needed>,
    by_number: BTreeMap<u64, NodeId>,
    last: u64,
}

#[derive(Debug)]
struct Needed {
    number: u64,
    /// For so many cells.
    cells: usize,
}

impl Ties {
    /// From now on these are needed for a cell, and nobody else. Nobody at all: the cell is forgotten.
    pub fn keep(&mut self, cell: CellId, nodes: &BTreeSet<NodeId>) -> Vec<Change> {
        let before = self.cells.get(&cell).map_or(&[][..], |before| before);
        let before: BTreeSet<NodeId> = before.iter().map(|number| self.by_number[number]).collect();
        if before == *nodes {
            return Vec::new();
        }
        let begun = nodes.difference(&before).map(|node| self.begin(*node)).collect::<Vec<_>>();
        if nodes.is_empty() {
            self.cells.remove(&cell);
        } else {
            self.cells.insert(cell, nodes.iter().map(|node| self.needed[node].number).collect());
        }
        let ended = before.difference(nodes).map(|node| self.end(*node));
        begun.into_iter().chain(ended).collect()
    }

    fn begin(&mut self, node: NodeId) -> Change {
        let needed = self.needed.entry(node).or_insert_with(|| {
            self.last += 1;
            self.by_number.insert(self.last, node);
            Needed { number: self.last, cells: 0 }
        });
        needed.cells += 1;
        Change { node, needed: true, sole: needed.cells == 1 }
    }

    fn end(&mut self, node: NodeId) -> Change {
        let needed = self.needed.get_mut(&node).expect("what a cell no longer needs it needed before");
        needed.cells -= 1;
        let sole = needed.cells == 0;
        if sole {
            self.by_number.remove(&needed.number);
            self.needed.remove(&node);
        }
        Change { node, needed: false, sole }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_two_cells_need_is_given_up_with_the_second() {
        let (a, b) = (CellId([1; 32]), CellId([2; 32]));
        let (one, two) = (NodeId([1; 32]), NodeId([2; 32]));
        let mut ties = Ties::default();
        let needed = |node, sole| Change { node, needed: true, sole };
        let given_up = |node, sole| Change { node, needed: false, sole };
        assert_eq!(ties.keep(a, &[one, two].into()), [needed(one, true), needed(two, true)]);
        assert_eq!(ties.keep(a, &[one, two].into()), []);
        assert_eq!(ties.keep(b, &[two].into()), [needed(two, false)]);
        assert_eq!(ties.keep(a, &[one].into()), [given_up(two, false)]);
        assert_eq!(ties.keep(b, &[].into()), [given_up(two, true)]);
        assert_eq!(ties.keep(a, &[].into()), [given_up(one, true)]);
        assert_eq!(ties.keep(a, &[].into()), []);
        assert!(ties.cells.is_empty() && ties.needed.is_empty() && ties.by_number.is_empty());
    }
}
