//! How deaths are noticed: how long after it others count a dead node as down, and how often a living one is. Of whichever
//! detector nodes have; the checker of evictions says what of it must not be.
use std::collections::{BTreeMap, BTreeSet};

use crate::measure::{Measures, Samples, ms};

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Detection {
    /// Nodes that died and did not start again.
    dead: BTreeMap<u32, Death>,
    first: Samples,
    each: Samples,
    /// Until 99 of 100 of those who are to know did, each death.
    known_99: Samples,
    /// How long those lasted that were over before.
    unknown: Samples,
    /// By whom, about whom: one that stood still is counted as down.
    written_off: BTreeSet<(u32, u32)>,
    /// The same of all that are counted as down, dead or not, as far as this was told.
    counted_down: BTreeSet<(u32, u32)>,
    /// From when both were awake until it was counted as alive again.
    forgiven: Samples,
    /// Once for each node that thought so.
    well: u64,
    still: u64,
    disturbed: u64,
}

/// How a node is that runs, and is counted as down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Living {
    /// Nothing has befallen it or the network for a while.
    Well,
    /// It stands still or is slow, or was just now.
    Stalled,
    /// Any other way: some link is cut or loses frames by a fault, its clock is wrong, it has just started, it lies.
    Disturbed,
}

impl Living {
    /// As results call it.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Well => "well",
            Self::Stalled => "stalled",
            Self::Disturbed => "disturbed",
        }
    }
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
    /// How long it has lasted at `at`, if somebody knows of it and too few do.
    fn unknown_for(&self, at: u64) -> Option<u64> {
        (!self.concerned.is_empty()).then(|| at - self.at)
    }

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
        self.counted_down.extract_if((node, 0)..=(node, u32::MAX), |_| true).for_each(drop);
    }

    pub(crate) fn started(&mut self, at: u64, node: u32) {
        if let Some(lasted) = self.dead.remove(&node).and_then(|death| death.unknown_for(at)) {
            self.unknown.add(lasted);
        }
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
            // Who took it for down before will not notice anything.
            death.concerned.retain(|node| *node == by || !self.counted_down.contains(&(*node, about)));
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

    /// A node counts another as down from now on, until it [forgives](Self::forgave) it.
    pub(crate) fn counts_as_down(&mut self, by: u32, about: u32) {
        self.counted_down.insert((by, about));
    }

    /// A node counts one as down that runs.
    pub(crate) fn mistaken(&mut self, by: u32, about: u32, how: Living) {
        match how {
            Living::Well => self.well += 1,
            Living::Disturbed => self.disturbed += 1,
            Living::Stalled => {
                self.still += 1;
                self.written_off.insert((by, about));
            }
        }
    }

    /// A node counts another as alive again. `awake`: since when both are.
    pub(crate) fn forgave(&mut self, at: u64, by: u32, about: u32, awake: u64) {
        self.counted_down.remove(&(by, about));
        if self.written_off.remove(&(by, about)) {
            self.forgiven.add(at.saturating_sub(awake));
        }
    }

    /// As of `at`. A death that has not come to 99 of 100 counts with how long it has lasted, or a detector that tells nobody would look fast.
    pub(crate) fn measures(&self, at: u64, measures: &mut Measures) {
        let open = self.dead.values().filter_map(|death| death.unknown_for(at)).map(ms);
        let over = [&self.known_99, &self.unknown].into_iter().filter_map(|samples| samples.percentile_ms(1_000));
        measures.note("detect_first_p50_ms", self.first.percentile_ms(500));
        measures.note("detect_first_max_ms", self.first.percentile_ms(1_000));
        measures.note("detect_p50_ms", self.each.percentile_ms(500));
        measures.note("detect_p99_ms", self.each.percentile_ms(990));
        measures.note("death_known_99_max_ms", over.chain(open).max_by(f64::total_cmp));
        measures.note("stall_forgiven_p99_ms", self.forgiven.percentile_ms(990));
        measures.note("stall_forgiven_max_ms", self.forgiven.percentile_ms(1_000));
    }

    /// How often one that is well, and one that stood still, was counted as down; how many deaths 99 of 100 knew of; after how
    /// many stalls somebody still waits; and how often any that runs was counted as down.
    pub(crate) fn counts(&self) -> [(&'static str, u64); 5] {
        [
            ("false_deaths_of_the_well", self.well),
            ("false_deaths_of_the_stalled", self.still),
            ("deaths_known", self.known_99.len() as u64),
            ("stalls_unforgiven", self.written_off.len() as u64),
            ("false_deaths", self.well + self.still + self.disturbed),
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
        detection.started(8 * S, 7);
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
    fn a_death_that_too_few_hear_of_takes_as_long_as_it_lasts() {
        let longest_ms = |detection: &Detection, at: u64| {
            let mut measures = Measures::default();
            detection.measures(at * S, &mut measures);
            measures.0.get("death_known_99_max_ms").copied()
        };
        let mut detection = Detection::default();
        detection.died(10 * S, 7);
        assert_eq!(longest_ms(&detection, 11), None, "it may be back before anybody misses it");
        detection.noticed(12 * S, 1, 7, true, || vec![1, 2]);
        assert_eq!(longest_ms(&detection, 30), Some(20_000.0));
        detection.started(55 * S, 7);
        assert_eq!((longest_ms(&detection, 99), detection.counts()[2]), (Some(45_000.0), ("deaths_known", 0)));
    }

    #[test]
    fn nobody_waits_for_who_took_it_for_down_before_it_died() {
        let mut detection = Detection::default();
        (2..=3).for_each(|by| detection.counts_as_down(by, 7));
        detection.forgave(S, 3, 7, 0);
        detection.died(2 * S, 7);
        for by in [1, 3] {
            detection.noticed(u64::from(2 + by) * S, by, 7, true, || vec![1, 2, 3]);
        }
        assert_eq!(detection.known_99.iter().collect::<Vec<_>>(), [3 * S]);
    }

    #[test]
    fn a_stall_is_forgiven_from_when_both_are_awake() {
        let mut detection = Detection::default();
        detection.mistaken(1, 7, Living::Stalled);
        detection.mistaken(2, 7, Living::Stalled);
        detection.forgave(13 * S, 1, 7, 12 * S);
        detection.forgave(14 * S, 1, 7, 12 * S);
        assert_eq!(detection.forgiven.iter().collect::<Vec<_>>(), [S]);
        assert_eq!(detection.counts()[3], ("stalls_unforgiven", 1), "node 2 waits");
    }

    #[test]
    fn a_death_that_was_called_before_it_came_is_not_timed() {
        let mut detection = Detection::default();
        detection.mistaken(1, 7, Living::Stalled);
        detection.died(10 * S, 7);
        assert_eq!(detection.noticed(70 * S, 2, 7, true, || vec![2]), None);
        assert_eq!(detection.counts()[2], ("deaths_known", 0));
        assert_eq!(detection.died_at(7), Some(10 * S));
    }
}
