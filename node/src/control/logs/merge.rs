//! Passes each line on once, although several nodes have a copy of it.

use std::collections::BTreeMap;

use bocage_protocol::id::NodeId;

/// Distinct lines that one reader's merge remembers. Copies come at the start, so later lines need no check.
const REMEMBERED_MAX: usize = 200_000;

#[derive(Default)]
pub(super) struct Merge {
    /// How often each node has sent a line, by its hash. An app may repeat a line within a millisecond.
    counts: BTreeMap<(u64, NodeId), u32>,
}

impl Merge {
    pub(super) fn is_new(&mut self, from: NodeId, line: &[u8]) -> bool {
        let hash = blake3::hash(line).as_bytes().first_chunk().copied().map_or(0, u64::from_le_bytes);
        let senders = self.counts.range((hash, NodeId([0; 32]))..=(hash, NodeId([0xff; 32])));
        let passed = senders.map(|(_, count)| *count).max().unwrap_or(0);
        if passed == 0 && self.counts.len() >= REMEMBERED_MAX {
            return true;
        }
        let count = self.counts.entry((hash, from)).or_default();
        *count = count.saturating_add(1);
        *count > passed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_dropped_and_a_repetition_is_kept() {
        let mut merge = Merge::default();
        for (node, line, expected) in [(1, "a", true), (2, "a", false), (2, "a", true), (1, "a", false), (1, "b", true)]
        {
            assert_eq!(merge.is_new(NodeId([node; 32]), line.as_bytes()), expected);
        }
    }
}
