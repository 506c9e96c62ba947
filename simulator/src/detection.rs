//! How deaths are noticed: how long after it others count a dead node as down, and how often a living one is. Of whichever
//! detector nodes have; the checker of evictions says what of it must not be.
use std::collections::{BTreeMap, BTreeSet};

use crate::measure::{Measures, Samples};

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Detection {
    /// Nodes that died and did not start again.
    dead: BTreeMap<u32, Death>,
    first: Samples,
    each: Samples,
    /// Until 99 of 100 of those who are to know did, each death.
    known_99: Samples,
    /// By whom, about whom: one that stood still is counted as down.
    written_off: BTreeSet<(u32, u32)>,
    /// From when both were awake until it was counted as alive again.
    forgiven: Samples,
    /// Once for each node that thought so.
    well: u64,
    still: u64,
}

#[derive(Debug)]
struct Death {
    at: u64,
    /// It stood still, and somebody counted it as down before it died: how soon that is known says nothing.
    foreseen: bool,
    seen_by: BTreeSet<u32>,
    /// Who is to know, as of when the first node did, in the order of their numbers; empty before, and once 99 of 100 do.
    concerned: Vec<u32>,
    /// So many of them do, the last one after so long.
    known: (usize, u64),
}

impl Death {
    /// After how long 99 of 100 knew, if they do now.
    fn known_to_enough(&mut self) -> Option<u64> {
        let (knowers, took) = self.known;
        (knowers > 0 && knowers >= enough(self.concerned.len())).then(|| {
            self.concerned = Vec::new();
            took
        })
    }
}

/// A node counts another as down for the first time since its death.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Detected {
    /// After so long, in nanoseconds.
    pub(crate) took: u64,
    /// Nobody did before.
    pub(crate) first: bool,
}

impl Detection {
    /// A process ended, and what it had counted with it.
    pub(crate) fn died(&mut self, at: u64, node: u32) {
        let foreseen = self.written_off.iter().any(|(_, about)| *about == node);
        self.dead.insert(node, Death { at, foreseen, seen_by: BTreeSet::new(), concerned: Vec::new(), known: (0, 0) });
        // Nobody waits for it to hear of other deaths.
        for death in self.dead.values_mut().filter(|death| !death.seen_by.contains(&node)) {
            if let Ok(place) = death.concerned.binary_search(&node) {
                death.concerned.remove(place);
                if let Some(took) = death.known_to_enough() {
                    self.known_99.add(took);
                }
            }
        }
        self.written_off.retain(|(by, about)| *by != node && *about != node);
    }

    pub(crate) fn started(&mut self, node: u32) {
        self.dead.remove(&node);
    }

    /// When, if it is dead.
    pub(crate) fn died_at(&self, node: u32) -> Option<u64> {
        self.dead.get(&node).map(|death| death.at)
    }

    /// A node that ran when another died counts it as down: who came later says nothing of how soon a death is known. `concerns`: who
    /// is to know by now; `is_concerned`: this is one of them, and not somebody abroad who asked.
    pub(crate) fn noticed(
        &mut self,
        at: u64,
        by: u32,
        about: u32,
        is_concerned: bool,
        concerns: impl FnOnce() -> Vec<u32>,
    ) -> Option<Detected> {
        let death = self.dead.get_mut(&about).filter(|death| !death.foreseen)?;
        let (took, first) = (at - death.at, death.seen_by.is_empty());
        if !death.seen_by.insert(by) {
            return None;
        }
        self.each.add(took);
        if first {
            self.first.add(took);
            death.concerned = concerns();
            death.concerned.sort_unstable();
        }
        if is_concerned && !death.concerned.is_empty() {
            death.known = (death.known.0 + 1, took);
            if let Some(took) = death.known_to_enough() {
                self.known_99.add(took);
            }
        }
        Some(Detected { took, first })
    }

    /// A node counts one as down that is well.
    pub(crate) const fn mistaken(&mut self) {
        self.well += 1;
    }

    /// A node counts one as down that stands still, or did just now.
    pub(crate) fn wrote_off(&mut self, by: u32, about: u32) {
        self.still += 1;
        self.written_off.insert((by, about));
    }

    /// A node counts another as alive again. `awake`: since when both are.
    pub(crate) fn forgave(&mut self, at: u64, by: u32, about: u32, awake: u64) {
        if self.written_off.remove(&(by, about)) {
            self.forgiven.add(at.saturating_sub(awake));
        }
    }

    pub(crate) fn measures(&self, measures: &mut Measures) {
        measures.note("detect_first_p50_ms", self.first.percentile_ms(500));
        measures.note("detect_first_max_ms", self.first.percentile_ms(1_000));
        measures.note("detect_p50_ms", self.each.percentile_ms(500));
        measures.note("detect_p99_ms", self.each.percentile_ms(990));
        measures.note("death_known_99_max_ms", self.known_99.percentile_ms(1_000));
        measures.note("stall_forgiven_p99_ms", self.forgiven.percentile_ms(990));
        measures.note("stall_forgiven_max_ms", self.forgiven.percentile_ms(1_000));
    }

    /// How often one that is well, and one that stood still, was counted as down; how many deaths 99 of 100 knew of, and after how
    /// many stalls somebody still waits.
    pub(crate) fn counts(&self) -> [(&'static str, u64); 4] {
        [
            ("false_deaths_of_the_well", self.well),
            ("false_deaths_of_the_stalled", self.still),
            ("deaths_known", self.known_99.len() as u64),
            ("stalls_unforgiven", self.written_off.len() as u64),
        ]
    }
}

/// 99 of 100 of them.
const fn enough(of: usize) -> usize {
    (of * 99).div_ceil(100)
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: u64 = 1_000_000_000;

    #[test]
    fn a_death_is_detected_once_by_each_and_a_node_that_came_back_is_not_dead() {
        let mut detection = Detection::default();
        detection.died(2 * S, 7);
        let seen = [(5, 1), (6, 1), (7, 2)].map(|(at, by)| detection.noticed(at * S, by, 7, true, || vec![1, 2]));
        let expected = [Some((3 * S, true)), None, Some((5 * S, false))];
        assert_eq!(seen, expected.map(|seen| seen.map(|(took, first)| Detected { took, first })));
        assert_eq!(detection.known_99.iter().collect::<Vec<_>>(), [5 * S], "both are to know");
        detection.started(7);
        assert_eq!((detection.noticed(9 * S, 3, 7, true, || vec![1, 2]), detection.died_at(7)), (None, None));
    }

    #[test]
    fn who_knows_abroad_stands_in_for_nobody_at_home() {
        let mut detection = Detection::default();
        detection.died(0, 7);
        for (by, at_home) in [(1, false), (2, true), (3, false), (4, true)] {
            detection.noticed(u64::from(by) * S, by, 7, at_home, || vec![2, 4]);
        }
        assert_eq!(detection.known_99.iter().collect::<Vec<_>>(), [4 * S]);
    }

    #[test]
    fn who_dies_too_neither_takes_its_knowledge_with_it_nor_is_waited_for() {
        let mut detection = Detection::default();
        detection.died(0, 7);
        detection.noticed(2 * S, 1, 7, true, || vec![1, 2, 3]);
        detection.died(3 * S, 1);
        assert_eq!(detection.noticed(4 * S, 2, 7, true, Vec::new), Some(Detected { took: 4 * S, first: false }));
        detection.died(9 * S, 3);
        assert_eq!(detection.known_99.iter().collect::<Vec<_>>(), [4 * S]);
    }

    #[test]
    fn a_stall_is_forgiven_from_when_both_are_awake() {
        let mut detection = Detection::default();
        detection.wrote_off(1, 7);
        detection.wrote_off(2, 7);
        detection.forgave(13 * S, 1, 7, 12 * S);
        detection.forgave(14 * S, 1, 7, 12 * S);
        assert_eq!(detection.forgiven.iter().collect::<Vec<_>>(), [S]);
        assert_eq!(detection.counts()[3], ("stalls_unforgiven", 1), "node 2 waits");
    }

    #[test]
    fn a_death_that_was_called_before_it_came_is_not_timed() {
        let mut detection = Detection::default();
        detection.wrote_off(1, 7);
        detection.died(10 * S, 7);
        assert_eq!(detection.noticed(70 * S, 2, 7, true, || vec![2]), None);
        assert_eq!(detection.counts()[2], ("deaths_known", 0));
        assert_eq!(detection.died_at(7), Some(10 * S));
    }
}
