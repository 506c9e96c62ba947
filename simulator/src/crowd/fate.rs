//! Who of a crowd stops and starts when. Nothing that nodes do has a say in it, so it is all drawn before the run, and two variants of a
//! scenario see the same.
use bocage_protocol::random::Seed;
use rustc_hash::FxHashMap;

use super::sector::Death;
use crate::{
    report::FaultShown,
    scenario::{Scenario, What},
    seating::{Place, Seating},
    timeline::{self, Due, REPLACED_MS, Timeline},
    world::{MILLI, SECOND},
};

/// What happens to a node.
#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    Stop(Death),
    Start,
}

/// See the module. Times are nanoseconds after the mesh stood.
pub(super) struct Fate {
    /// Of all nodes that there ever are.
    pub(super) places: Vec<Place>,
    /// When, to which node, what.
    pub(super) changes: Vec<(u64, u32, Change)>,
    /// The declared faults, then the churn.
    pub(super) lines: Vec<FaultShown>,
    /// Each fault with when it heals, and how many nodes it touched.
    pub(super) befell: Vec<(Due, u64, u64)>,
    /// From when each node runs, after all that was drawn so far.
    runs_from: Vec<u64>,
    /// Where among the changes the last start of a node is.
    starts: FxHashMap<u32, usize>,
    /// Everything heals then.
    over: u64,
}

/// When a node runs again that is gone.
const NEVER: u64 = u64::MAX;

impl Fate {
    pub(super) fn new(scenario: &Scenario, seating: &Seating, seed: Seed) -> Self {
        let Timeline { mut faults, lines } = Timeline::new(scenario, seating, seed);
        let places = seating.places.clone();
        let (runs_from, over) = (vec![0; places.len()], scenario.duration_s * SECOND);
        let (changes, befell, starts) = (Vec::new(), Vec::new(), FxHashMap::default());
        let mut this = Self { places, changes, lines, befell, runs_from, starts, over };
        faults.sort_by_key(|due| due.after);
        for due in faults {
            this.befall(seating, due);
        }
        this.changes.retain(|(at, ..)| *at != NEVER);
        this
    }

    fn befall(&mut self, seating: &Seating, due: Due) {
        let Due { after: at, spec: ref fault, stream, .. } = due;
        // As among whole nodes: chance takes those that run, a name also those that are down.
        let runs_by = if fault.who.any.is_some() { at } else { NEVER - 1 };
        let matching = self
            .nodes(|node, place| self.runs_from[node as usize] <= runs_by && seating.matches(&fault.who, node, place));
        let chosen = timeline::drawn(matching, &fault.who, stream);
        self.lines[due.line].touched += chosen.len() as u64;
        let heals = due.lasts.map_or(self.over, |lasts| self.over.min(at + lasts));
        for node in chosen.iter().copied() {
            match fault.what {
                What::Crash => self.stop(node, Death::Heard, at, heals),
                What::Power => self.stop(node, Death::Silent, at, heals),
                What::Leave | What::Fire => self.stop(node, Death::Silent, at, NEVER),
                What::Replace => {
                    let back = self.runs_from[node as usize];
                    self.stop(node, Death::Silent, at, NEVER);
                    let ([least, most], mut rng) = (REPLACED_MS, stream.split_for("start", &node.to_be_bytes()).rng());
                    self.settle(
                        self.places[node as usize],
                        back.max(at + least * MILLI + rng.below((most - least) * MILLI)),
                    );
                }
                _ => unreachable!("a crowd with any other fault is refused"),
            }
        }
        if fault.what == What::Fire {
            self.darken_campus(&due, &chosen, heals);
        }
        self.befell.push((due, heals, chosen.len() as u64));
    }

    /// Beside those that burnt the power is gone, and comes back to one site after the other.
    fn darken_campus(&mut self, due: &Due, burnt: &[u32], heals: u64) {
        let mut burnt: Vec<Place> = burnt.iter().map(|node| self.places[*node as usize]).collect();
        burnt.dedup_by(|one, other| one.shares_a_campus(other));
        let is_near = |place: &Place| burnt.iter().any(|burnt| burnt.shares_a_campus(place));
        for node in self.nodes(|node, place| self.runs_from[node as usize] != NEVER && is_near(place)) {
            let mut rng = due.stream.split_for("back", &self.places[node as usize].site.to_be_bytes()).rng();
            self.stop(node, Death::Silent, due.after, heals + rng.below(due.spec.back_s * SECOND + 1));
        }
    }

    fn nodes(&self, is_meant: impl Fn(u32, &Place) -> bool) -> Vec<u32> {
        (0..).zip(&self.places).filter(|(node, place)| is_meant(*node, place)).map(|(node, _)| node).collect()
    }

    /// A node does not run from `at` until `back`, or for longer if it is down already.
    fn stop(&mut self, node: u32, death: Death, at: u64, back: u64) {
        let runs_from = self.runs_from[node as usize];
        if runs_from <= at {
            self.changes.push((at, node, Change::Stop(death)));
        } else if let Some(start) = self.starts.get(&node) {
            self.changes[*start].0 = NEVER;
        }
        self.start(node, back.max(runs_from));
    }

    fn start(&mut self, node: u32, at: u64) {
        self.runs_from[node as usize] = at;
        self.starts.insert(node, self.changes.len());
        self.changes.push((at, node, Change::Start));
    }

    fn settle(&mut self, place: Place, at: u64) {
        let node = u32::try_from(self.places.len()).expect("nodes are fewer than numbers");
        self.places.push(place);
        self.runs_from.push(at);
        self.start(node, at);
    }
}
