//! A random experiment of the swarm: a cell of five to nine nodes and a mix of faults, or somebody's own experiment and as many faults
//! as there may be. Each seed takes only some kinds of fault, so that many seeds have much of few (A. Groce and others, *Swarm Testing*,
//! 2012).
use std::num::NonZero;

use bocage_protocol::{random::Rng, resources::Jurisdiction};
use toml::Spanned;

use super::{calamity, launches, members, moves, redeploys, sizes, terrain};
use crate::{
    chance::seed_of,
    scenario::{App, Checks, Expect, Fault, Liar, Lie, Population, Scenario, Select, Stop, What},
};

/// How long faults and clients go on.
pub(super) const DURATION_S: u64 = 600;

/// How long the mesh then has to converge.
const SETTLE_S: u64 = 90;

/// No seed has more faults.
const FAULTS_MAX: u64 = 24;

/// In somebody's experiment so many are drawn: of a run with many faults few are left when it is shrunk.
const FAULTS_WITHIN: u64 = 40;

/// So many of 1,000 times that power fails in somebody's experiment it fails everywhere.
const EVERYWHERE_PER_MILLE: u64 = 300;

/// Kinds of fault that the swarm draws from. Those that take a disk for ever are drawn no more often than a cell survives.
const KINDS: [What; 9] = [
    What::Crash,
    What::Power,
    What::Stall,
    What::Cut,
    What::Loss,
    What::FailSync,
    What::Wipe,
    What::Replace,
    What::Leave,
];

/// Kinds that it draws from besides: with these things go on, badly.
const AILMENTS: [What; 7] =
    [What::Delay, What::Throttle, What::Slow, What::ClockJump, What::DiskFull, What::Rot, What::BadRelease];

/// No seed has more of them.
const AILMENTS_MAX: u64 = 8;

/// And kinds that people bring about, or a country's grid.
const UPHEAVALS: [What; 3] = [What::Blackout, What::Drain, What::Crowd];

/// What one node of some seeds does, for a while. The lies of rings need more than one: they are calamities.
const LIES: [Lie; 11] = [
    Lie::FalseCapacity,
    Lie::FalseVerdicts,
    Lie::Equivocation,
    Lie::Withheld,
    Lie::Replay,
    Lie::Stale,
    Lie::Silence,
    Lie::FreeRide,
    Lie::FalseRoot,
    Lie::Forgery,
    Lie::Accomplice,
];

/// Batteries last no longer, nor does it take longer until all have power again.
const BLACKOUT_S_MAX: u64 = 20;

const HOUR_MS: i64 = 3_600_000;

/// What clients do all along.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// At most 200 operations in all.
    Light,
    /// 20 operations a second.
    Busy,
}

/// The experiment of a seed.
#[must_use]
pub fn scenario(seed: u64, load: Load) -> Scenario {
    let mut scenario = settled(seed, load);
    members::add(&mut scenario, &mut seed_of(seed).split("members").rng());
    members::amend(&mut scenario, &mut seed_of(seed).split("amendments").rng());
    sizes::add(&mut scenario, &mut seed_of(seed).split("sizes").rng());
    launches::add(&mut scenario, &mut seed_of(seed).split("launches").rng());
    redeploys::add(&mut scenario, &mut seed_of(seed).split("redeploys").rng());
    scenario
}

/// The same among hosters of whom none comes or is voted out, under three laws at most.
#[must_use]
pub fn settled(seed: u64, load: Load) -> Scenario {
    let mut scenario = lowland(seed, load);
    terrain::add(&mut scenario, &mut seed_of(seed).split("terrain").rng());
    scenario
}

/// And that on easy ground.
#[must_use]
pub fn lowland(seed: u64, load: Load) -> Scenario {
    let mut scenario = sedentary(seed, load);
    moves::add(&mut scenario, &mut seed_of(seed).split("moves").rng());
    scenario
}

/// And that with an app that never moves.
#[must_use]
pub fn sedentary(seed: u64, load: Load) -> Scenario {
    let mut scenario = ailing(seed, load);
    let stream = |name| seed_of(seed).split(name).rng();
    vary_app(&mut scenario, &mut stream("app"));
    add_instances(&mut scenario, &mut stream("instances"));
    add_upheavals(&mut scenario, load, &mut stream("upheavals"));
    add_liar(&mut scenario, &mut stream("liar"));
    calamity::add(&mut scenario, &mut stream("calamity"));
    if stream("crashes").chance(500) {
        // As between daemons, where no kernel says that a process is gone.
        scenario.network.crash_noticed_ms = [800, 2_000];
    }
    // No fault takes a majority of disks for ever: a cell that has lost one all the same is not excused.
    let measure = "apps_lost_with_their_majority".to_owned();
    let kept = Expect { measure, at_most: Some(0.0), at_least: None, mean_at_most: None, mean_at_least: None };
    scenario.expect.push(Spanned::new(0..0, kept));
    scenario
}

/// And that with a plain app, without liars and upheavals.
#[must_use]
pub fn ailing(seed: u64, load: Load) -> Scenario {
    let mut scenario = breakdowns(seed, load);
    let (nodes, voters) = (scenario.nodes(), scenario.app[0].voters);
    add_ailments(&mut scenario.fault, nodes, voters, &mut seed_of(seed).split("ailments").rng());
    scenario
}

/// And that with only those faults by which something stops working.
#[must_use]
pub fn breakdowns(seed: u64, load: Load) -> Scenario {
    let mut rng = seed_of(seed).split("hunt").rng();
    let nodes = 5 + rng.below(5);
    let voters = if nodes >= 7 && rng.chance(400) { 5 } else { 3 };
    let mut scenario = Scenario::empty(&format!("hunt-{seed}"), DURATION_S, SETTLE_S);
    scenario.story = "Drawn by bocage sim hunt.".into();
    scenario.population = population(nodes, &mut rng);
    scenario.app = vec![App::named("hunted", voters)];
    let network = &mut scenario.network;
    network.delay_ms = [2, 20, 60, 120][index(&mut rng, 4)];
    network.inside_ms = [1, 8, 20][index(&mut rng, 3)];
    network.jitter_percent = [0, 25, 200][index(&mut rng, 3)];
    network.loss_per_mille = [0, 0, 0, 2, 20][index(&mut rng, 5)];
    scenario.disk.sync_us = [[100, 1_000], [400, 4_000], [2_000, 60_000]][index(&mut rng, 3)];
    scenario.disk.segment_kib = [32, 256, 1_024][index(&mut seed_of(seed).split("segments").rng(), 3)];
    scenario.clock.offset_ms_max = [0, 200, 4_000][index(&mut rng, 3)];
    scenario.clock.drift_ppm_max = [0, 20, 200][index(&mut rng, 3)];
    let workload = &mut scenario.workload;
    (workload.clients, workload.think_ms) = match load {
        Load::Light => (2, 7_500),
        Load::Busy => (10, 500),
    };
    scenario.check = Checks { availability: true, faults: false, ..Checks::default() };
    scenario.stop = Stop { at_first_violation: true };
    scenario.fault = faults(nodes, (voters - 1) / 2, DURATION_S, None, &mut rng);
    scenario
}

/// Somebody's experiment, and what befalls it besides. What it expects of its measures and wants to see is left out: it did not expect
/// these faults.
pub(crate) fn within(experiment: &Scenario, seed: u64) -> Scenario {
    let mut scenario = experiment.clone();
    let voters = scenario.app.iter().map(|app| app.voters).min().unwrap_or(1);
    let nodes = scenario.nodes();
    let mut rng = seed_of(seed).split("within").rng();
    let loses_disks = |fault: &Spanned<Fault>| takes_a_disk(fault.get_ref().what);
    // Whose disks the experiment takes by itself is not known before the run: then none is taken besides.
    let has_its_own = scenario.churn.replaced_per_mille > 0 || scenario.fault.iter().any(loses_disks);
    let disks = if has_its_own { 0 } else { (voters - 1) / 2 };
    let mut drawn = faults(nodes, disks, scenario.duration_s, Some(FAULTS_WITHIN), &mut rng);
    for fault in drawn.iter_mut().map(Spanned::get_mut).filter(|fault| fault.what == What::Power) {
        if rng.chance(EVERYWHERE_PER_MILLE) {
            fault.who = Select::default();
        }
    }
    scenario.fault.extend(drawn);
    scenario.settle_s = scenario.settle_s.max(SETTLE_S);
    scenario.check.faults = false;
    scenario.stop.at_first_violation = true;
    scenario.expect.clear();
    scenario.sometimes.clear();
    scenario
}

fn index(rng: &mut Rng, len: usize) -> usize {
    rng.index(len).unwrap_or(0)
}

/// Nodes of distinct operators in one to three jurisdictions.
fn population(nodes: u64, rng: &mut Rng) -> Vec<Population> {
    let laws = 1 + rng.below(3);
    let names = ["FR", "DE", "BE"];
    let groups = names.iter().zip(0..laws).map(|(name, number)| {
        let operators = nodes / laws + u64::from(number < nodes % laws);
        let jurisdiction: Jurisdiction = name.parse().expect("these are jurisdictions");
        Population::of(jurisdiction, u32::try_from(operators).unwrap_or(1))
    });
    groups.collect()
}

/// So many, or as many as are drawn; `disks_left` of them may take a disk.
fn faults(nodes: u64, mut disks_left: u32, duration_s: u64, count: Option<u64>, rng: &mut Rng) -> Vec<Spanned<Fault>> {
    let possible: Vec<What> = KINDS.into_iter().filter(|what| disks_left > 0 || !takes_a_disk(*what)).collect();
    let mut kinds: Vec<What> = possible.iter().copied().filter(|_| rng.chance(500)).collect();
    if kinds.is_empty() {
        kinds.push(possible[index(rng, possible.len())]);
    }
    let count = count.unwrap_or_else(|| 3 + rng.below(FAULTS_MAX - 2));
    let mut faults = Vec::new();
    for _ in 0..count {
        let what = kinds[index(rng, kinds.len())];
        if takes_a_disk(what) {
            if disks_left == 0 {
                continue;
            }
            disks_left -= 1;
        }
        faults.push(fault(what, nodes, duration_s, rng));
    }
    faults.sort_by_key(|fault| fault.at_s);
    faults.into_iter().map(|fault| Spanned::new(0..0, fault)).collect()
}

/// Some of a few kinds, or none. Of the cuts that were drawn some flap, or part only some pairs.
fn add_ailments(faults: &mut Vec<Spanned<Fault>>, nodes: u64, voters: u32, rng: &mut Rng) {
    for cut in faults.iter_mut().map(Spanned::get_mut).filter(|fault| fault.what == What::Cut) {
        cut.flaps_ms = rng.chance(200).then(|| [[300, 700], [3_000, 1_000], [8_000, 8_000]][index(rng, 3)]);
        cut.part_per_mille = if rng.chance(200) { 500 } else { 0 };
    }
    let kinds: Vec<What> = AILMENTS.into_iter().filter(|_| rng.chance(300)).collect();
    for _ in 0..=rng.below(AILMENTS_MAX) {
        let Some(what) = rng.index(kinds.len()).map(|kind| kinds[kind]) else { break };
        let disks = faults.iter().filter(|fault| takes_a_disk(fault.get_ref().what)).count();
        if !takes_a_disk(what) || disks < (voters as usize - 1) / 2 {
            faults.push(Spanned::new(0..0, fault(what, nodes, DURATION_S, rng)));
        }
    }
    faults.sort_by_key(|fault| fault.get_ref().at_s);
    for jump in faults.iter_mut().map(Spanned::get_mut) {
        if jump.by_ms.is_some_and(|by_ms| by_ms.get().abs() == HOUR_MS) && rng.chance(200) {
            jump.who = Select::default();
        }
    }
}

/// Some apps have a store that converges, some a secret, and some serve away from home.
fn vary_app(scenario: &mut Scenario, rng: &mut Rng) {
    let nodes = u32::try_from(scenario.nodes()).unwrap_or(u32::MAX);
    let app = &mut scenario.app[0];
    (app.converging, app.secrets) = (rng.chance(250), rng.chance(250));
    if app.converging {
        // Its guests write as often as one more client.
        let workload = &mut scenario.workload;
        workload.think_ms = workload.think_ms * u64::from(workload.clients + 1) / u64::from(workload.clients);
    }
    // Home keeps nodes enough for all votes, whoever leaves.
    let at_home = app.voters + (app.voters - 1) / 2;
    if rng.chance(250) && nodes > at_home {
        let [home, away] = ["FR", "DE"].map(|name| name.parse().expect("these are jurisdictions"));
        (app.home, app.away) = (vec![home], vec![away]);
        scenario.population = vec![Population::of(home, at_home), Population::of(away, nodes - at_home)];
    }
}

/// Some apps run on more nodes than hold their replicas.
fn add_instances(scenario: &mut Scenario, rng: &mut Rng) {
    let nodes = scenario.nodes();
    let app = &mut scenario.app[0];
    let outlives = u64::from(app.voters + 1 + (app.voters - 1) / 2) <= nodes;
    if rng.chance(250) && outlives && app.away.is_empty() {
        app.min = app.voters + 1;
    }
}

/// One or two of each kind that the seed takes. Light seeds have no crowd, which would make them busy.
fn add_upheavals(scenario: &mut Scenario, load: Load, rng: &mut Rng) {
    for what in UPHEAVALS {
        let count = if rng.chance(200) { 1 + rng.below(2) } else { 0 };
        for _ in (0..count).filter(|_| what != What::Crowd || load == Load::Busy) {
            scenario.fault.push(Spanned::new(0..0, fault(what, scenario.nodes(), DURATION_S, rng)));
        }
    }
    scenario.fault.sort_by_key(|fault| fault.get_ref().at_s);
}

fn add_liar(scenario: &mut Scenario, rng: &mut Rng) {
    if rng.chance(150) {
        let who = Select { node: u32::try_from(rng.below(scenario.nodes())).ok(), ..Select::default() };
        let (what, from_s) = (LIES[index(rng, LIES.len())], 1 + rng.below(DURATION_S / 2));
        let liar = Liar { who, what, from_s, until_s: Some(from_s + DURATION_S / 2), target: None };
        // A converging store believes whoever hosts it (`docs/security.md`), also when he says again what is over.
        if what != Lie::Replay || !scenario.app[0].converging {
            scenario.liar.push(Spanned::new(0..0, liar));
        }
    }
}

/// Or the key that goes with it.
pub(super) const fn takes_a_disk(what: What) -> bool {
    matches!(
        what,
        What::Wipe
            | What::Replace
            | What::Leave
            | What::Rot
            | What::Fire
            | What::Revoke
            | What::Recover
            | What::Exclude
    )
}

fn fault(what: What, nodes: u64, duration_s: u64, rng: &mut Rng) -> Fault {
    let node = |rng: &mut Rng| Some(u32::try_from(rng.below(nodes)).unwrap_or(0));
    let at_s = (2 + rng.below((duration_s * 9 / 10).max(1))).min(duration_s - 1);
    let at_most = [3, 20, 90][index(rng, 3)];
    let lasts = 1 + rng.below(at_most);
    let who = Select { node: node(rng), ..Select::default() };
    let mut fault = Fault { for_s: Some(lasts), who, ..Fault::new(at_s, what) };
    match what {
        What::Cut => {
            // Some from all others, one from one, or one way only.
            let last = u32::try_from(1 + rng.below(nodes / 2)).unwrap_or(1);
            match rng.below(3) {
                0 => fault.who = Select { nodes: Some([0, last - 1]), ..Select::default() },
                1 => {
                    let from = node(rng).filter(|from| Some(*from) != fault.who.node);
                    fault.from = from.map(|from| Select { node: Some(from), ..Select::default() });
                }
                _ => fault.one_way = rng.chance(500),
            }
        }
        What::Loss => {
            fault.who = if rng.chance(500) { Select::default() } else { fault.who };
            fault.per_mille = [20, 200, 600][index(rng, 3)];
        }
        What::BadRelease => fault.who = if rng.chance(500) { Select::default() } else { fault.who },
        What::Replace | What::Leave => fault.for_s = None,
        What::Delay => fault.delay_ms = [100, 700, 4_000][index(rng, 3)],
        What::Throttle => fault.mbit = 1,
        What::Slow => fault.slow_us = [1_000, 30_000, 300_000][index(rng, 3)],
        What::ClockJump => {
            // Less than anybody minds, between what cells and records put up with, more than both, and a time zone.
            let by_ms = [10_000, 45_000, 100_000, HOUR_MS][index(rng, 4)];
            fault.by_ms = NonZero::new(if rng.chance(500) { by_ms } else { -by_ms });
            // All believe one wrong source. For an hour that is drawn last of all.
            if by_ms < HOUR_MS && rng.chance(200) {
                fault.who = Select::default();
            }
        }
        What::Blackout => {
            fault.who = Select::default();
            (fault.battery_s, fault.back_s) = (Some([0, BLACKOUT_S_MAX]), rng.below(BLACKOUT_S_MAX));
            fault.at_s = at_s.min(duration_s - lasts - fault.back_s);
        }
        What::Crowd => (fault.who, fault.times) = (Select::default(), 3),
        What::Crash
        | What::Power
        | What::Wipe
        | What::Stall
        | What::FailSync
        | What::DiskFull
        | What::Rot
        | What::Drain => {}
        What::Revoke | What::Recover | What::RecoverApps | What::Fire => unreachable!("they are calamities"),
        What::Join | What::Exclude | What::Amend => unreachable!("they are drawn with the members"),
        What::Move | What::Scale | What::Remove | What::Redeploy | What::Launch => {
            unreachable!("they are what tenants wish")
        }
    }
    fault
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_drawn_experiment_is_one_and_no_two_are_the_same() {
        let mut texts = std::collections::BTreeSet::new();
        for seed in 0..300 {
            let drawn = scenario(seed, Load::Light);
            let text = drawn.to_toml();
            let read = Scenario::parse(&text).unwrap_or_else(|error| panic!("seed {seed}: {error}\n{text}"));
            assert_eq!(read.to_toml(), text, "seed {seed}");
            assert!((5..=9).contains(&drawn.nodes()) && !drawn.fault.is_empty());
            let disks = |fault: &&Spanned<Fault>| takes_a_disk(fault.get_ref().what);
            let voters = drawn.app[0].voters as usize;
            assert!(drawn.fault.iter().filter(disks).count() * 2 < voters, "a majority of disks survives");
            texts.insert(text);
        }
        assert_eq!(texts.len(), 300);
    }

    #[test]
    fn each_kind_of_fault_and_of_lie_is_drawn() {
        let drawn: String = (0..2_000).map(|seed| scenario(seed, Load::Busy).to_toml()).collect();
        let schema = serde_json::to_value(schemars::schema_for!(Scenario)).expect("a schema is JSON");
        for kinds in ["What", "Lie"] {
            for kind in schema["$defs"][kinds]["oneOf"].as_array().expect("each kind says what it is") {
                assert!(drawn.contains(&format!("what = {}\n", kind["const"])), "{kind}");
            }
        }
    }

    #[test]
    fn a_short_experiment_that_loses_a_disk_by_itself_loses_no_other_and_stays_one() {
        let text = "name = \"a\"\nduration_s = 3\npopulation = [{ jurisdiction = \"FR\", operators = 3 }]\n\
            app = [{ name = \"a\" }]\nfault = [{ at_s = 1, what = \"leave\", who = { node = 0 } }]";
        let experiment = Scenario::parse(text).expect("it is a scenario");
        for seed in 0..50 {
            let drawn = Scenario::parse(&within(&experiment, seed).to_toml()).expect("so is what was drawn");
            assert_eq!(drawn.fault.iter().filter(|fault| takes_a_disk(fault.get_ref().what)).count(), 1);
        }
    }

    #[test]
    fn in_somebodys_experiment_more_befalls_the_same_nodes() {
        let experiment = scenario(1, Load::Light);
        for seed in 0..50 {
            let drawn = within(&experiment, seed);
            assert!(Scenario::parse(&drawn.to_toml()).is_ok(), "seed {seed}: {}", drawn.to_toml());
            let (own, more) = drawn.fault.split_at(experiment.fault.len());
            assert_eq!(own, experiment.fault);
            assert!(!more.is_empty() && drawn.population.len() == experiment.population.len(), "seed {seed}");
        }
    }
}
