//! A hunt: a swarm of random experiments with all checkers on, on all cores. A seed that fails is shrunk and put into a
//! capsule.
mod calamity;
mod draw;
mod launches;
mod members;
mod moves;
mod redeploys;
mod shrink;
mod sizes;
mod terrain;

use std::{
    collections::BTreeMap,
    convert::Infallible,
    num::NonZero,
    ops::Range,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Instant,
};

use bocage_protocol::node::Node;
use serde::Serialize;
use toml::Spanned;

use crate::{
    Bug, Options, Property, Report, Violation,
    capsule::Capsule,
    cores::{each, held},
    results::Program,
    run_with,
    scenario::{Fault, Scenario, Sight},
};
pub use draw::{Load, ailing, breakdowns, lowland, scenario as drawn, sedentary, settled};
use shrink::{SHRINK_MAX, shrink};

/// So many failing seeds are shrunk; of others only the first violation is told.
const SHRUNK_MAX: usize = 8;

/// One of so many seeds is run under load, besides.
const BUSY_ONE_OF: u64 = 10;

/// In so many random seeds the rarest sight is seen some seven times: one that is not has got out of the swarm's reach.
const ALL_SEEN_WITHIN: u64 = 2_000;

/// What to hunt with.
#[derive(Clone, Debug)]
pub struct Hunt {
    /// In which experiment, whose nodes, apps, liars and own faults each seed has. None: in a random one.
    pub within: Option<Scenario>,
    /// Which seeds.
    pub seeds: Range<u64>,
    /// On so many threads.
    pub threads: NonZero<usize>,
    /// A bug to find.
    pub bug: Option<Bug>,
}

/// What a hunt came to.
#[derive(Clone, Debug, Serialize)]
pub struct Hunted {
    /// Seeds that were run.
    pub seeds: u64,
    /// Cells of 5 to 9 nodes, 10 minutes, at most 200 operations each.
    pub seeds_per_s: f64,
    /// Seeds that were run with 20 operations a second, besides. None within an experiment, which says itself what its clients do.
    pub busy_seeds: u64,
    /// As `seeds_per_s`, of these.
    pub busy_seeds_per_s: f64,
    /// Seeds of both kinds in which something was violated.
    pub violations: u64,
    /// The first of them, each with its first violation.
    pub failed: Vec<Failed>,
    /// How often each thing was seen that should be, sometimes.
    pub sights: BTreeMap<String, u64>,
    /// What was never seen: the swarm says nothing about it.
    pub never_seen: Vec<String>,
    /// There were random seeds enough to see everything.
    pub exhaustive: bool,
}

/// A seed that failed.
#[derive(Clone, Debug, Serialize)]
pub struct Failed {
    /// Which.
    pub seed: u64,
    /// It ran with 20 operations a second.
    pub busy: bool,
    /// What was violated first.
    pub property: Property,
    /// In words.
    pub what: String,
    /// Faults of the run.
    pub faults: usize,
    /// Faults that are left of it; none if it was not shrunk.
    pub left: Option<usize>,
    /// How long shrinking took, if it was shrunk.
    pub shrunk_in_s: Option<f64>,
    /// The run in one file, if it was shrunk.
    #[serde(skip)]
    pub capsule: Option<Box<Capsule>>,
    /// Where that lies.
    pub capsule_file: Option<String>,
}

/// A run of a hunt is over.
#[derive(Clone, Copy, Debug)]
pub struct Ran<'a> {
    /// So many are now.
    pub done: u64,
    /// Of so many.
    pub all: u64,
    /// With which seed.
    pub seed: u64,
    /// It ran with 20 operations a second.
    pub busy: bool,
    /// What it violated first.
    pub violation: Option<&'a Violation>,
    /// The run with all its faults, if it is among the first that fail: shrinking comes last, and a hunt may be stopped before.
    pub capsule: Option<&'a Capsule>,
}

impl Hunt {
    fn experiment(&self, seed: u64, load: Load) -> Scenario {
        self.within.as_ref().map_or_else(|| draw::scenario(seed, load), |experiment| draw::within(experiment, seed))
    }
}

/// Hunts; `told` is called after each run, for a hunt may take hours and be stopped before anything is shrunk.
#[must_use]
pub fn hunt(hunt: &Hunt, told: &(dyn Fn(Ran) + Sync)) -> Hunted {
    let count = hunt.seeds.end - hunt.seeds.start;
    let also_busy = if hunt.within.is_some() { 0 } else { count.div_ceil(BUSY_ONE_OF) };
    let busy = hunt.seeds.start..hunt.seeds.start + also_busy;
    let all = count + (busy.end - busy.start);
    let (done, failing) = (AtomicU64::new(0), AtomicUsize::new(0));
    let [light, busy] = [(hunt.seeds.clone(), Load::Light), (busy, Load::Busy)].map(|(seeds, load)| {
        swarm(hunt, seeds, load, &|seed, report| {
            let done = done.fetch_add(1, Ordering::Relaxed) + 1;
            let violation = report.violations.first();
            let is_kept = |_: &&Violation| failing.fetch_add(1, Ordering::Relaxed) < SHRUNK_MAX;
            let whole = |violation| capsule(hunt.experiment(seed, load), seed, hunt.bug, report, violation);
            let capsule = violation.filter(is_kept).map(whole);
            told(Ran { done, all, seed, busy: load == Load::Busy, violation, capsule: capsule.as_ref() });
        })
    });
    let mut sights: BTreeMap<String, u64> = BTreeMap::new();
    for sight in Sight::all() {
        let seen = [&light, &busy].map(|swarm| swarm.counts.get(sight.count).copied().unwrap_or(0));
        sights.insert(sight.name.to_owned(), seen.iter().sum());
    }
    let failures = [(&light, Load::Light), (&busy, Load::Busy)].into_iter();
    let failures = failures.flat_map(|(swarm, load)| swarm.failed.iter().map(move |failed| (load, failed)));
    let failed = Mutex::new(BTreeMap::new());
    let Ok(()) = each(failures.enumerate(), hunt.threads, |(number, (load, (seed, report)))| {
        let one = look_closer(hunt, *seed, load, report, number < SHRUNK_MAX);
        held(&failed).insert(number, one);
        Ok::<(), Infallible>(())
    });
    let failed = failed.into_inner().unwrap_or_else(PoisonError::into_inner).into_values().collect();
    let never_seen: Vec<_> = sights.iter().filter(|(_, seen)| **seen == 0).map(|(sight, _)| sight.clone()).collect();
    Hunted {
        seeds: light.seeds,
        seeds_per_s: light.seeds_per_s,
        busy_seeds: busy.seeds,
        busy_seeds_per_s: busy.seeds_per_s,
        violations: (light.failed.len() + busy.failed.len()) as u64,
        failed,
        exhaustive: hunt.within.is_none() && count >= ALL_SEEN_WITHIN,
        never_seen,
        sights,
    }
}

/// What came of seeds under one load.
#[derive(Debug, Default)]
struct Swarm {
    seeds: u64,
    seeds_per_s: f64,
    counts: BTreeMap<&'static str, u64>,
    failed: BTreeMap<u64, Report>,
}

fn swarm(hunt: &Hunt, seeds: Range<u64>, load: Load, told: &(dyn Fn(u64, &Report) + Sync)) -> Swarm {
    let began = Instant::now();
    let swarm = Mutex::new(Swarm { seeds: seeds.end - seeds.start, ..Swarm::default() });
    let Ok(()) = each(seeds, hunt.threads, |seed| {
        let report = run(&hunt.experiment(seed, load), seed, hunt.bug);
        let mut swarm = held(&swarm);
        for (name, count) in &report.counts {
            *swarm.counts.entry(name).or_default() += count;
        }
        told(seed, &report);
        if !report.violations.is_empty() {
            swarm.failed.insert(seed, report);
        }
        Ok::<(), Infallible>(())
    });
    let mut swarm = swarm.into_inner().unwrap_or_else(PoisonError::into_inner);
    #[expect(clippy::cast_precision_loss, reason = "for people, who need no 16th digit")]
    let seeds = swarm.seeds as f64;
    swarm.seeds_per_s = (seeds / began.elapsed().as_secs_f64().max(1e-9) * 1_000.0).round() / 1_000.0;
    swarm
}

fn run(scenario: &Scenario, seed: u64, bug: Option<Bug>) -> Report {
    run_with::<Node>(scenario, seed, &Options { bug, ..Options::default() }).0
}

/// A failing seed: shrunk, if it is to be.
fn look_closer(hunt: &Hunt, seed: u64, load: Load, report: &Report, shrinks: bool) -> Failed {
    let scenario = hunt.experiment(seed, load);
    let violation = &report.violations[0];
    let mut failed = Failed {
        seed,
        busy: load == Load::Busy,
        property: violation.property,
        what: violation.what.clone(),
        faults: scenario.fault.len(),
        left: None,
        shrunk_in_s: None,
        capsule: None,
        capsule_file: None,
    };
    if shrinks {
        let began = Instant::now();
        let capsule = shrunk(&scenario, seed, hunt.bug, violation.property);
        failed.shrunk_in_s = Some(began.elapsed().as_secs_f64());
        failed.left = Some(capsule.scenario.fault.len());
        failed.capsule = Some(Box::new(capsule));
    }
    failed
}

/// The fewest faults that still violate the property.
fn shrunk(scenario: &Scenario, seed: u64, bug: Option<Bug>, property: Property) -> Capsule {
    let faults_before = scenario.fault.len();
    let with = |faults: &[Spanned<Fault>]| Scenario { fault: faults.to_vec(), ..scenario.clone() };
    let left = shrink(scenario.fault.clone(), SHRINK_MAX, |faults| {
        run(&with(faults), seed, bug).violations.iter().any(|violation| violation.property == property)
    });
    let scenario = with(&left);
    let report = run(&scenario, seed, bug);
    let violation = report.violations.iter().find(|violation| violation.property == property);
    let violation = violation.expect("it was violated with these very faults");
    Capsule { faults_before, ..capsule(scenario, seed, bug, &report, violation) }
}

fn capsule(scenario: Scenario, seed: u64, bug: Option<Bug>, report: &Report, violation: &Violation) -> Capsule {
    Capsule {
        seed,
        property: violation.property,
        at_s: violation.at_s,
        node: violation.node,
        what: violation.what.clone(),
        trace_hash: report.trace_hash.clone(),
        faults_before: scenario.fault.len(),
        bug,
        program: Program::this(),
        scenario,
    }
}

impl Hunted {
    /// Whether nothing was violated, and nothing has got out of the swarm's reach.
    #[must_use]
    pub const fn passed(&self) -> bool {
        self.violations == 0 && !self.is_blind()
    }

    const fn is_blind(&self) -> bool {
        self.exhaustive && !self.never_seen.is_empty()
    }

    /// One JSON document.
    ///
    /// # Panics
    /// Never: a hunt holds nothing that JSON cannot.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("a hunt holds nothing that JSON cannot")
    }

    /// For people.
    #[must_use]
    pub fn to_text(&self) -> String {
        let Self { seeds, seeds_per_s, busy_seeds, busy_seeds_per_s, violations, .. } = self;
        let mut lines = vec![format!(
            "{seeds} seeds, {seeds_per_s:.1} a second; {busy_seeds} busy ones, {busy_seeds_per_s:.1} a second; \
             {violations} with violations"
        )];
        lines.extend(self.sights.iter().map(|(sight, seen)| format!("  {sight:36} {seen:>12}")));
        if !self.never_seen.is_empty() {
            lines.push(format!("never seen, so untested: {}", self.never_seen.join(", ")));
        }
        if self.is_blind() {
            lines.push(format!("FAILED: {ALL_SEEN_WITHIN} seeds are enough to see everything"));
        }
        for failed in &self.failed {
            let busy = if failed.busy { ", busy" } else { "" };
            let left = failed.left.map(|left| format!(", {left} of {} faults left", failed.faults)).unwrap_or_default();
            lines.push(format!(
                "VIOLATED with seed {}{busy}: {:?}{left}: {}",
                failed.seed, failed.property, failed.what
            ));
            lines.extend(failed.capsule_file.iter().map(|file| format!("  play it back: bocage sim replay {file}")));
        }
        lines.join("\n") + "\n"
    }
}
