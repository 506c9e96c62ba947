//! Who of a crowd stops and starts when. Nothing that nodes do has a say in it, so it is all drawn before the run, and two variants of a
//! scenario see the same.
use bocage_protocol::random::{Rng, Seed};

use super::sector::Death;
use crate::{
    population::{Place, Population},
    report::FaultShown,
    scenario::{Fault, Scenario, Select, What},
    world::{MILLI, REPLACED_MS, SECOND},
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
    pub(super) shown: Vec<FaultShown>,
    /// From when each node runs, after all that was drawn so far.
    runs_from: Vec<u64>,
    /// Everything heals then.
    over: u64,
}

/// A fault at its time.
struct Due {
    at: u64,
    heals_after: Option<u64>,
    fault: Fault,
    shown: usize,
    stream: Seed,
}

/// When a node runs again that is gone.
const NEVER: u64 = u64::MAX;

impl Fate {
    pub(super) fn new(scenario: &Scenario, population: &Population, seed: Seed) -> Self {
        let places = population.places.clone();
        let (runs_from, over) = (vec![0; places.len()], scenario.duration_s * SECOND);
        let mut this = Self { places, changes: Vec::new(), shown: Vec::new(), runs_from, over };
        let mut all = this.declared(scenario, seed.split("faults"));
        all.extend(this.churn(scenario, What::Replace, scenario.churn.replaced_per_mille, seed.split("churn")));
        all.extend(this.churn(scenario, What::Crash, scenario.churn.crashed_per_mille, seed.split("churn")));
        all.sort_by_key(|due| due.at);
        for due in &all {
            this.befall(population, due);
        }
        this
    }

    fn declared(&mut self, scenario: &Scenario, seed: Seed) -> Vec<Due> {
        let due = |fault: Fault| {
            self.shown.push(FaultShown { what: fault.what, at_s: fault.at_s, touched: 0 });
            let stream = seed.split_for(fault.what.name(), &fault.at_s.to_be_bytes());
            let heals_after = fault.for_s.map(|seconds| seconds * SECOND);
            Due { at: fault.at_s * SECOND, heals_after, fault, shown: self.shown.len() - 1, stream }
        };
        scenario.fault.iter().map(|fault| fault.get_ref().clone()).map(due).collect()
    }

    fn churn(&mut self, scenario: &Scenario, what: What, per_mille_per_minute: u64, seed: Seed) -> Vec<Due> {
        let count = per_mille_per_minute * scenario.nodes() * scenario.duration_s / 60_000;
        self.shown.extend((count > 0).then_some(FaultShown { what, at_s: 0, touched: 0 }));
        let due = |number: u64| {
            let (stream, share) = (seed.split_for(what.name(), &number.to_be_bytes()), self.over / count);
            let mut rng = stream.rng();
            let at = number * share + rng.below(share);
            let fault = Fault { who: Select { any: Some(1), ..Select::default() }, ..Fault::new(0, what) };
            let heals_after = Some(within(&mut rng, scenario.churn.down_ms));
            Due { at, heals_after, fault, shown: self.shown.len() - 1, stream }
        };
        (0..count).map(due).collect()
    }

    fn befall(&mut self, population: &Population, due: &Due) {
        let Due { at, ref fault, stream, .. } = *due;
        let mut rng = stream.split("any").rng();
        let mut chosen = self
            .nodes(|node, place| self.runs_from[node as usize] <= at && population.matches(&fault.who, node, place));
        if let Some(any) = fault.who.any {
            chosen = (0..any).map_while(|_| Some(chosen.swap_remove(rng.index(chosen.len())?))).collect();
        }
        self.shown[due.shown].touched += chosen.len() as u64;
        let heals = due.heals_after.map_or(self.over, |after| self.over.min(at + after));
        for node in chosen.iter().copied() {
            match fault.what {
                What::Crash => self.stop(node, Death::Heard, at, heals),
                What::Power => self.stop(node, Death::Silent, at, heals),
                What::Leave | What::Fire => self.stop(node, Death::Silent, at, NEVER),
                What::Replace => {
                    self.stop(node, Death::Silent, at, NEVER);
                    self.settle(self.places[node as usize], at + within(&mut rng, REPLACED_MS));
                }
                _ => unreachable!("a crowd with any other fault is refused"),
            }
        }
        if fault.what == What::Fire {
            self.darken_campus(due, &chosen, heals);
        }
    }

    /// Beside those that burnt the power is gone, and comes back to one site after the other.
    fn darken_campus(&mut self, due: &Due, burnt: &[u32], heals: u64) {
        let mut burnt: Vec<Place> = burnt.iter().map(|node| self.places[*node as usize]).collect();
        burnt.dedup_by(|one, other| one.shares_a_campus(other));
        let is_near = |place: &Place| burnt.iter().any(|burnt| burnt.shares_a_campus(place));
        for node in self.nodes(|node, place| self.runs_from[node as usize] != NEVER && is_near(place)) {
            let mut rng = due.stream.split_for("back", &self.places[node as usize].site.to_be_bytes()).rng();
            self.stop(node, Death::Silent, due.at, heals + rng.below(due.fault.back_s * SECOND + 1));
        }
    }

    fn nodes(&self, is_meant: impl Fn(u32, &Place) -> bool) -> Vec<u32> {
        (0..).zip(&self.places).filter(|(node, place)| is_meant(*node, place)).map(|(node, _)| node).collect()
    }

    /// A node does not run from `at` until `back`, or for longer if it is down already.
    fn stop(&mut self, node: u32, death: Death, at: u64, back: u64) {
        let runs_from = &mut self.runs_from[node as usize];
        if *runs_from <= at {
            self.changes.push((at, node, Change::Stop(death)));
        } else {
            self.changes.retain(|(then, other, _)| *other != node || *then <= at);
        }
        *runs_from = back.max(*runs_from);
        self.changes.extend((back != NEVER).then_some((*runs_from, node, Change::Start)));
    }

    fn settle(&mut self, place: Place, at: u64) {
        let node = u32::try_from(self.places.len()).expect("nodes are fewer than numbers");
        self.places.push(place);
        self.runs_from.push(at);
        self.changes.push((at, node, Change::Start));
    }
}

/// Nanoseconds, of a range of milliseconds.
fn within(rng: &mut Rng, [least, most]: [u64; 2]) -> u64 {
    least * MILLI + rng.below(most.saturating_sub(least) * MILLI + 1)
}
