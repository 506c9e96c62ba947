//! Tells the eviction checker when the dominance cap justifies moving a healthy node's vote.
use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::{cell::Description, shares::OPERATORS_MIN};

use super::{SECOND, World};

/// A move can finish this long after the excess that prompted it has ended.
const MOVE_WITHIN: u64 = 120 * SECOND;

/// When each operator last held more than the cap in its jurisdiction.
#[derive(Debug, Default)]
pub(super) struct Excess {
    votes: BTreeMap<u32, u64>,
    leaders: BTreeMap<u32, u64>,
}

impl World {
    pub(super) fn note_excess(&mut self) {
        let Some(cap) = self.population.cap_permille() else { return };
        let held: Vec<_> = self.held().into_iter().collect();
        // A single placement cannot be spread.
        let exceeds = |count: u64, total: u64| count > 1 && count * 1_000 > total * u64::from(cap);
        for country in held.chunk_by(|((a, _), _), ((b, _), _)| a == b) {
            let votes = country.iter().map(|(_, held)| held.votes).sum();
            let leaders = country.iter().map(|(_, held)| held.leaders).sum();
            for ((_, operator), held) in country {
                self.excess.votes.extend(exceeds(held.votes, votes).then_some((*operator, self.at)));
                self.excess.leaders.extend(exceeds(held.leaders, leaders).then_some((*operator, self.at)));
            }
        }
    }

    /// Whether `cell` has replaced the vote of `node` by another operator's, in order to reduce an excess.
    pub(super) fn sheds_excess(&self, cell: &Description, node: u32) -> bool {
        let operator = self.network.place(node).operator;
        let had = |excess: &BTreeMap<u32, u64>| excess.get(&operator).is_some_and(|at| at + MOVE_WITHIN > self.at);
        let voters = cell.voters().filter_map(|voter| self.numbers.get(&voter));
        let others = voters.filter(|voter| self.network.place(**voter).operator != operator).count();
        // A sole voter can give up the leadership only with its vote.
        let is_due = had(&self.excess.votes) || (cell.policy.voters == 1 && had(&self.excess.leaders));
        is_due && others >= cell.policy.voters as usize && self.operators_beside(node) >= OPERATORS_MIN
    }

    /// The operators in a node's jurisdiction, including its own.
    fn operators_beside(&self, node: u32) -> usize {
        let places = self.numbers.values().map(|other| self.network.place(*other));
        let local = places.filter(|it| it.jurisdiction == self.network.place(node).jurisdiction);
        local.map(|it| it.operator).collect::<BTreeSet<_>>().len()
    }
}
