//! What is to befall a mesh, and when: the scenario's faults and its churn, for whole nodes and crowds alike.
//!
//! Each fault draws from a stream of its own, named after what and when it is and among whom, and chooses nodes by a rank that each has in that stream.
//! So two variants of a scenario, or one scenario with a fault taken out, see the same of all others, as long as the same nodes run.
use bocage_protocol::random::{Seed, mix};

use crate::{
    report::FaultShown,
    scenario::{Churn, Fault, Scenario, Select, What},
    seating::Seating,
    world::{MILLI, SECOND},
};

/// A stall without `for_s` lasts so long.
const STALL: u64 = 5 * SECOND;

/// A node that takes another's place starts so long after it left.
pub(crate) const REPLACED_MS: [u64; 2] = [500, 3_000];

/// What results call the faults that nobody declared one by one.
pub(crate) const CHURN: &str = "churn";

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    /// The declared ones in their order, then the churn.
    pub(crate) faults: Vec<Due>,
    /// Of the report: one for each declared fault, then one for each kind of churn.
    pub(crate) lines: Vec<FaultShown>,
}

/// A fault at its time. Times are nanoseconds.
#[derive(Clone, Debug)]
pub(crate) struct Due {
    pub(crate) spec: Fault,
    /// It begins so long after the mesh stood.
    pub(crate) after: u64,
    /// Left out: until everything heals.
    pub(crate) lasts: Option<u64>,
    /// Its line in the report.
    pub(crate) line: usize,
    pub(crate) declared: bool,
    /// All its randomness.
    pub(crate) stream: Seed,
}

impl Due {
    /// What results call it: as a grid's keys do.
    pub(crate) fn name(&self) -> String {
        if self.declared { format!("fault.{}", self.line) } else { CHURN.to_owned() }
    }
}

impl Timeline {
    pub(crate) fn new(scenario: &Scenario, seating: &Seating, seed: Seed) -> Self {
        let mut this = Self::default();
        for spec in scenario.fault.iter().map(|fault| fault.get_ref().clone()) {
            this.lines.push(FaultShown { what: spec.what, at_s: spec.at_s, is_churn: false, touched: 0 });
            let lasts = spec.for_s.map(|seconds| seconds * SECOND).or((spec.what == What::Stall).then_some(STALL));
            this.add(spec.at_s * SECOND, spec, lasts, true, seed);
        }
        let churn = &scenario.churn;
        this.add_churn(scenario, What::Replace, churn.replaced_per_mille, seed);
        this.add_churn(scenario, What::Crash, churn.crashed_per_mille, seed);
        this.add_model(churn, scenario.duration_s * SECOND, seating, seed);
        this
    }

    fn add(&mut self, after: u64, spec: Fault, lasts: Option<u64>, declared: bool, seed: Seed) {
        let whom = named(&spec.who);
        let is_alike =
            |other: &&Due| (other.after, other.spec.what) == (after, spec.what) && named(&other.spec.who) == whom;
        // Those that nothing else tells apart go by their order.
        let alike = if declared { self.faults.iter().filter(is_alike).count() as u64 } else { 0 };
        let name = [&after.to_be_bytes(), &alike.to_be_bytes(), whom.as_bytes()].concat();
        let stream = seed.split("faults").split_for(spec.what.name(), &name);
        self.faults.push(Due { spec, after, lasts, line: self.lines.len() - 1, declared, stream });
    }

    /// Evenly spread. What is left over of a whole one happens by chance, so that the rate is right on the average of many seeds.
    fn add_churn(&mut self, scenario: &Scenario, what: What, per_mille_per_minute: u64, seed: Seed) {
        if per_mille_per_minute == 0 {
            return;
        }
        self.lines.push(FaultShown { what, at_s: 0, is_churn: true, touched: 0 });
        let stream = seed.split("churn");
        let count =
            (scenario.churned_per_mille(per_mille_per_minute) + stream.split(what.name()).rng().below(1_000)) / 1_000;
        for number in 0..count {
            let mut rng = stream.split_for(what.name(), &number.to_be_bytes()).rng();
            let share = scenario.duration_s * SECOND / count;
            let after = number * share + rng.below(share);
            let spec = Fault { who: Select { any: Some(1), ..Select::default() }, ..Fault::new(0, what) };
            let [least, most] = scenario.churn.down_ms;
            let lasts =
                (what == What::Crash).then(|| least * MILLI + rng.below(most.saturating_sub(least) * MILLI + 1));
            self.add(after, spec, lasts, false, seed);
        }
    }

    /// Each node comes and goes as the model says, some together with their site.
    fn add_model(&mut self, churn: &Churn, duration: u64, seating: &Seating, seed: Seed) {
        let Some(model) = churn.model else { return };
        self.lines.push(FaultShown { what: What::Power, at_s: 0, is_churn: true, touched: 0 });
        let stream = seed.split("churn").split(model.name());
        let [stays, stays_away] = model.fits(churn.family);
        for (node, place) in (0_u32..).zip(&seating.places) {
            let mut rng = stream.split_for("node", &node.to_be_bytes()).rng();
            let mut at = 0;
            loop {
                let (up, down) = (stays.lasts(&mut rng, churn.faster), stays_away.lasts(&mut rng, churn.faster));
                let whole_site = rng.chance(churn.whole_site_per_mille);
                at += up;
                if at >= duration {
                    break;
                }
                let site = whole_site.then(|| seating.site_name(place).to_owned());
                let who = Select { node: site.is_none().then_some(node), site, ..Select::default() };
                self.add(at, Fault { who, ..Fault::new(0, What::Power) }, Some(down), false, seed);
                at += down;
            }
        }
    }
}

/// Among whom a fault chooses. Not how many: a variant that takes more takes those of one that takes fewer, too.
fn named(who: &Select) -> String {
    toml::to_string(&Select { any: None, ..who.clone() }).expect("it was read from TOML")
}

/// As many of those that match as are asked for, by their ranks in a stream; in the order of their numbers.
pub(crate) fn drawn(mut matching: Vec<u32>, select: &Select, stream: Seed) -> Vec<u32> {
    if let Some(any) = select.any.map(|any| any as usize).filter(|any| *any < matching.len()) {
        let base = stream.split("any").rng().next();
        matching.select_nth_unstable_by_key(any.saturating_sub(1), |node| (mix(base ^ mix(u64::from(*node))), *node));
        matching.truncate(any);
        matching.sort_unstable();
    }
    matching
}

/// What is to be said of the lines of a report that touched nothing, unless the scenario does not mind.
pub(crate) fn idle(lines: &[FaultShown], scenario: &Scenario) -> Vec<String> {
    let said = |FaultShown { what, at_s, is_churn, .. }: &FaultShown| match what {
        _ if *is_churn => format!("the declared churn ({}) touched nothing", what.name()),
        What::DiskFull => format!(
            "the declared {what:?} at {at_s} s touched nothing: no store needed a new segment meanwhile; lower disk.segment_kib"
        ),
        _ => format!("the declared {what:?} at {at_s} s touched nothing"),
    };
    lines.iter().filter(|line| scenario.check.faults && line.touched == 0).map(said).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chance::seed_of;

    fn timeline(more: &str, seed: u64) -> Timeline {
        let mesh = "name = \"t\"\nduration_s = 60\npopulation = [{ jurisdiction = \"FR\", operators = 10 }]\n";
        let scenario = Scenario::parse(&format!("{mesh}{more}")).expect("it is a scenario");
        Timeline::new(&scenario, &Seating::new(&scenario.population), seed_of(seed))
    }

    #[test]
    fn churn_of_one_and_a_half_is_that_on_the_average() {
        let all: usize = (0..400).map(|seed| timeline("churn.crashed_per_mille = 150", seed).faults.len()).sum();
        assert!((560..640).contains(&all), "{all} in 400 runs");
    }

    #[test]
    fn a_fault_keeps_its_stream_without_another_of_its_kind_and_time() {
        let crash =
            |nodes: &str| format!("[[fault]]\nat_s = 1\nwhat = \"crash\"\nwho = {{ nodes = {nodes}, any = 1 }}\n");
        let (first, second) = (crash("[0, 4]"), crash("[5, 9]"));
        let streams = |faults: &str| timeline(faults, 1).faults.iter().map(|due| due.stream.0).collect::<Vec<_>>();
        assert_eq!(streams(&format!("{first}{second}"))[1], streams(&second)[0]);
        let twins = streams(&second.repeat(2));
        assert_ne!(twins[0], twins[1]);
    }

    #[test]
    fn who_is_drawn_does_not_depend_on_those_who_are_not() {
        let three = Select { any: Some(3), ..Select::default() };
        let of_all = drawn((0..50).collect(), &three, seed_of(1));
        let fewer = (0..50).filter(|node| node % 2 == 0 || of_all.contains(node)).collect();
        assert_eq!(drawn(fewer, &three, seed_of(1)), of_all);
    }
}
