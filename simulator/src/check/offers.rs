//! Honest offers: what an honest node offers comes to every honest node of its jurisdiction, and soon. Each change and
//! each node that it should come to is one pair.
use std::collections::{BTreeMap, BTreeSet};

/// A change of an offer, and whom it should come to.
#[derive(Debug)]
struct Change {
    at: u64,
    by: u32,
    /// Nodes that it has not come to yet.
    waiting: BTreeSet<u32>,
    /// After how long it came to each of the others, the first first.
    took: Vec<u64>,
}

/// How long a change took until it had come to 99 of 100 of those whom it should.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Spread {
    pub(crate) by: u32,
    pub(crate) at: u64,
    pub(crate) took: u64,
}

/// The checker's memory.
#[derive(Debug, Default)]
pub(crate) struct Offers {
    changes: BTreeMap<usize, Change>,
    /// Nodes that heard of one only after [`ECLIPSED_AFTER`].
    late: BTreeSet<u32>,
    /// Nodes that heard of any.
    heard: BTreeSet<u32>,
}

/// A node that hears nothing for so long, while there is something to hear, is eclipsed.
const ECLIPSED_AFTER: u64 = 10_000_000_000;

impl Offers {
    /// An honest node changed its offer; these honest nodes should hear of it.
    pub(crate) fn changed(&mut self, at: u64, change: usize, by: u32, listeners: impl Iterator<Item = u32>) {
        self.changes.insert(change, Change { at, by, waiting: listeners.collect(), took: Vec::new() });
    }

    /// It came to a node, and with it whatever the same node had changed before.
    pub(crate) fn came(&mut self, at: u64, change: usize, node: u32) {
        let Some(by) = self.changes.get(&change).map(|change| change.by) else { return };
        for (_, change) in self.changes.range_mut(..=change).filter(|(_, change)| change.by == by) {
            if change.waiting.remove(&node) {
                let took = at - change.at;
                change.took.push(took);
                self.heard.insert(node);
                if took >= ECLIPSED_AFTER {
                    self.late.insert(node);
                }
            }
        }
    }

    /// A process ended: nothing that it waited for counts.
    pub(crate) fn ended(&mut self, node: u32) {
        self.changes.values_mut().for_each(|change| _ = change.waiting.remove(&node));
    }

    /// Of each change that concerns anybody. One that is still on its way counts with what it has taken until `now`, if its node `counts`:
    /// else a mesh that loses changes would look faster. Nobody waits for a node that does not count any more.
    pub(crate) fn spreads(&self, now: u64, counts: impl Fn(u32) -> bool) -> impl Iterator<Item = Spread> {
        self.changes.values().filter_map(move |Change { at, by, waiting, took }| {
            let waiting = waiting.iter().filter(|node| counts(**node)).count();
            let last = ((took.len() + waiting) * 99).div_ceil(100).checked_sub(1)?;
            let took = took.get(last).copied().or_else(|| counts(*by).then(|| now - at))?;
            Some(Spread { by: *by, at: *at, took })
        })
    }

    /// Of each pair that is done.
    fn took(&self) -> impl Iterator<Item = u64> {
        self.changes.values().flat_map(|change| change.took.iter().copied())
    }

    fn missing(&self) -> u64 {
        self.changes.values().map(|change| change.waiting.len() as u64).sum()
    }

    /// The time within which 99 of 100 pairs were done; `None` when fewer were.
    pub(crate) fn p99_ns(&self) -> Option<u64> {
        let mut sorted: Vec<u64> = self.took().collect();
        sorted.resize(sorted.len() + usize::try_from(self.missing()).unwrap_or(usize::MAX / 2), u64::MAX);
        sorted.sort_unstable();
        let rank = (sorted.len() * 99).div_ceil(100).max(1);
        sorted.get(rank - 1).copied().filter(|nanos| *nanos != u64::MAX)
    }

    /// Pairs, and those of them that were done within `within`.
    pub(crate) fn in_time(&self, within: u64) -> (u64, u64) {
        let done = self.took().filter(|took| *took <= within).count() as u64;
        (self.took().count() as u64 + self.missing(), done)
    }

    /// Whether a node missed what was said, by `now`, though it may have heard of it later. Unknown while there was nothing to hear.
    pub(crate) fn eclipsed(&self, now: u64, node: u32) -> Option<bool> {
        let overdue = |change: &Change| change.at + ECLIPSED_AFTER <= now && change.waiting.contains(&node);
        let missed = self.late.contains(&node) || self.changes.values().any(overdue);
        (missed || self.heard.contains(&node)).then_some(missed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offer_that_comes_late_or_never_is_missed() {
        let mut checker = Offers::default();
        checker.changed(0, 0, 9, 1..=4);
        checker.came(10, 0, 1);
        checker.came(20, 0, 2);
        checker.came(900, 0, 3);
        checker.came(999, 0, 3);
        assert_eq!(checker.in_time(20), (4, 2));
        assert_eq!(checker.p99_ns(), None, "one of four never came");
        checker.ended(4);
        assert_eq!((checker.in_time(20), checker.p99_ns()), ((3, 2), Some(900)));
    }

    /// Only those were timed that came by their own records: of a cut of a hundred seconds the longest was ten.
    #[test]
    fn a_change_has_spread_when_a_later_one_has_and_else_takes_until_now() {
        let mut checker = Offers::default();
        for (change, (at, by, listeners)) in
            [(0, 9, 1..3), (10, 9, 1..3), (20, 8, 1..3), (30, 7, 1..3), (40, 6, 0..0)].into_iter().enumerate()
        {
            checker.changed(at, change, by, listeners);
        }
        checker.came(5, 0, 1);
        checker.came(15, 1, 1);
        checker.came(100, 1, 2);
        let spreads: Vec<_> = checker.spreads(500, |node| node != 7).map(|it| (it.by, it.took)).collect();
        assert_eq!(spreads, [(9, 100), (9, 90), (8, 480)]);
        assert_eq!(checker.spreads(500, |_| false).count(), 2, "those that had spread before");
    }

    #[test]
    fn a_node_that_hears_nothing_is_eclipsed_once_it_lasts() {
        let mut checker = Offers::default();
        checker.changed(5, 0, 9, 1..=2);
        checker.came(6, 0, 1);
        assert_eq!(checker.eclipsed(ECLIPSED_AFTER, 2), None);
        assert_eq!([1, 2, 3].map(|node| checker.eclipsed(ECLIPSED_AFTER + 5, node)), [Some(false), Some(true), None]);
        checker.came(ECLIPSED_AFTER * 2, 0, 2);
        assert_eq!(checker.eclipsed(ECLIPSED_AFTER * 2, 2), Some(true), "it was, for a while");
    }
}
