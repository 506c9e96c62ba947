//! What a pause promises, judged by which machines are really switched off.

use std::collections::{BTreeMap, BTreeSet};

use crate::world::SECOND;

/// On a sound mesh where hosters are waiting, one of them may stop within this time.
const STANDSTILL_MAX: u64 = 240 * SECOND;

#[derive(Debug, Default)]
pub(crate) struct Turns {
    /// By node: when its pause ends, and until when the machine is off.
    absent: BTreeMap<u32, (u64, u64)>,
    /// When no pause was last owed.
    excused: u64,
}

impl Turns {
    /// A node is switched off because its pause has begun. `cells` are the voters of each cell.
    pub(crate) fn stops(
        &mut self,
        at: u64,
        node: u32,
        (paused_until, off_until): (u64, u64),
        mut cells: impl Iterator<Item = BTreeSet<u32>>,
    ) -> Result<(), String> {
        let is_absent = |other: &&u32| **other != node && self.is_absent(at, **other);
        let clash = cells.find_map(|voters| voters.iter().find(is_absent).copied().filter(|_| voters.contains(&node)));
        self.absent.insert(node, (paused_until, off_until));
        clash.map_or(Ok(()), |other| Err(format!("it pauses while node {other}, a voter of the same cell, is absent")))
    }

    fn is_absent(&self, at: u64, node: u32) -> bool {
        self.absent.get(&node).is_some_and(|(paused_until, off_until)| at < *paused_until.min(off_until))
    }

    /// A cell has changed its voters.
    pub(crate) fn swapped(&self, at: u64, before: &BTreeSet<u32>, after: &BTreeSet<u32>) -> Result<(), String> {
        let paused = before.difference(after).find(|node| self.is_absent(at, **node));
        paused.map_or(Ok(()), |node| Err(format!("node {node} is replaced during its pause")))
    }

    /// `is_owed`: a hoster is waiting, and nothing is wrong with the mesh.
    pub(crate) fn advance(&mut self, at: u64, is_owed: bool) -> Result<(), String> {
        let is_overdue = is_owed && at > self.excused + STANDSTILL_MAX;
        if is_overdue || !is_owed {
            self.excused = at;
        }
        if is_overdue { Err("no pause gets its turn, although the mesh is sound".into()) } else { Ok(()) }
    }
}
