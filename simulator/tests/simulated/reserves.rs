//! Meshes that are booked until they refuse apps, and then lose a node, a site or an operator.

use std::{collections::BTreeMap, fmt::Write as _, ops::Range};

use bocage_protocol::random::Seed;
use bocage_simulator::{Report, Scenario, run};

use crate::common::parsed;

const LEAVE: &str = "{ at_s = 10, what = 'leave', who.node = 0 }";
const TWO_POWER_CUTS: &str = "{ at_s = 10, what = 'power', who.node = 0, for_s = 20 },
    { at_s = 50, what = 'power', who.node = 1, for_s = 20 }";

/// Six equal nodes, and more apps than fit.
fn booked(node: &str, app: &str, faults: &str, duration_s: u64) -> Scenario {
    parsed(&format!(
        "name = 'booked'
        duration_s = {duration_s}
        settle_s = 600
        population = [{{ jurisdiction = 'FR', operators = 6, {node} }}]
        app = [{{ name = 'db', count = 50, load.volume = {{ size_mib = 16, optional = true, {app} }} }}]
        workload.clients = 0
        fault = [{faults}]"
    ))
}

fn clean(scenario: &Scenario, seed: u64) -> Report {
    let report = run(scenario, seed);
    assert_eq!(report.violations, [], "seed {seed}");
    assert!(report.counts["deploys_refused"] > 0, "seed {seed}: the mesh is not booked");
    report
}

#[test]
fn a_mesh_that_is_booked_by_memory_survives_the_fire() {
    let Report { measures, counts, .. } = clean(&booked("memory_gib = 3", "memory_mib = 256", LEAVE, 20), 1);
    assert!(measures["volume_memory_booked"] >= 0.7, "{measures:?}");
    assert!(measures["volume_outage_max_ms"] <= 15_000.0, "{measures:?}");
    assert!(counts["volume_promises_kept"] >= 4, "{counts:?}");
}

#[test]
fn a_failover_waits_for_no_cpu() {
    let Report { measures, counts, .. } = clean(&booked("cores = 2", "cpu_millis = 400", LEAVE, 20), 1);
    assert!(measures["volume_outage_max_ms"] <= 15_000.0, "{measures:?}");
    assert!(counts["volume_promises_kept"] >= 3, "{counts:?}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn the_reserves_return_with_the_node() {
    let power_cut = "{ at_s = 10, what = 'power', who.node = 0, for_s = 60 }";
    let scenario = booked("memory_gib = 2", "memory_mib = 256", power_cut, 600);
    let measures = clean(&scenario, 1).measures;
    assert!(measures["volume_reserved"] >= 0.9, "{measures:?}");
}

/// The run ends before any writer may move, so only replicas do.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_full_node_becomes_the_successor_if_its_reserve_covers_the_app() {
    let mut scenario = booked("memory_gib = 1.5", "memory_mib = 256", TWO_POWER_CUTS, 150);
    scenario.population[0].operators = 4;
    for seed in [1, 7] {
        let measures = clean(&scenario, seed).measures;
        assert!(measures["volume_reserved"] >= 1.0, "seed {seed}: {measures:?}");
    }
}

/// The failovers leave one node without writers, and all its room reserved.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_node_whose_reserve_fills_it_still_helps_to_restore_the_others() {
    let mut scenario = booked("memory_gib = 1.5", "memory_mib = 256", TWO_POWER_CUTS, 600);
    scenario.population[0].operators = 5;
    let measures = clean(&scenario, 7).measures;
    assert!(measures["volume_reserved"] >= 1.0, "{measures:?}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_new_hoster_brings_back_the_apps_that_a_second_failure_has_stranded() {
    let two_fires = format!("{LEAVE}, {{ at_s = 90, what = 'leave', who.node = 1 }}");
    let joins = [150, 151].map(|at_s| format!(", {{ at_s = {at_s}, what = 'join', who.node = 2 }}")).concat();
    let stranded = |faults: &str| clean(&booked("memory_gib = 2", "memory_mib = 256", faults, 400), 1).measures["volume_without_room"];
    assert!(stranded(&two_fires) > 0.0);
    assert!(stranded(&(two_fires + &joins)) == 0.0);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn without_reserves_databases_stay_down() {
    let measures = clean(&booked("memory_gib = 2", "memory_mib = 256, reserves = false", LEAVE, 20), 1).measures;
    assert!(measures["volume_without_room"] > 0.0 && measures["volume_reserved"] == 0.0, "{measures:?}");
}

#[test]
#[cfg(any(debug_assertions, feature = "planted"))]
fn a_missing_reserve_is_caught() {
    use bocage_protocol::cell::data::{DataBug, PlantedDataBug};
    let mut scenario = booked("memory_gib = 1", "memory_mib = 256", LEAVE, 45);
    scenario.settle_s = 1;
    let _planted = PlantedDataBug::new(Some(DataBug::MissingReserve));
    let violations = run(&scenario, 1).violations;
    for expected in ["has promised more failovers than fit", "had promised it"] {
        assert!(violations.iter().any(|it| it.what.contains(expected)), "{expected}: {violations:?}");
    }
}

/// Unequal hosters in one to three countries, apps of two sizes, and one or two failures.
fn drawn(seed: u64) -> String {
    let mut rng = Seed([0; 32]).split_for("booked mesh", &seed.to_be_bytes()).rng();
    let mut one_of = |choices: &[&'static str]| choices[usize::try_from(rng.below(choices.len() as u64)).unwrap()];
    let mut text = String::from("name = 'drawn'\nduration_s = 150\nsettle_s = 900\nworkload.clients = 0\n");
    let shapes = ["operators = 2", "operators = 2", "operators = 3", "operators = 2, nodes = 2, sites = 2"];
    let mut group = |jurisdiction: &str| {
        let (shape, memory) = (one_of(&shapes), one_of(&["1", "1", "1.5", "2"]));
        let (cores, price) = (one_of(&["1", "2", "8"]), one_of(&["1.0", "1.0", "1.5"]));
        format!(
            "{{ jurisdiction = '{jurisdiction}', {shape}, memory_gib = {memory}, cores = {cores}, price = {price} }}"
        )
    };
    writeln!(text, "population = [{}, {}]", group("FR"), group("DE")).unwrap();
    let mut app = |name: &str, memory: &[&'static str]| {
        let (memory, cpu) = (one_of(memory), one_of(&["50", "100", "400"]));
        let volume = format!("{{ size_mib = 16, optional = true, memory_mib = {memory}, cpu_millis = {cpu} }}");
        format!("{{ name = '{name}', count = 20, load.volume = {volume} }}")
    };
    writeln!(text, "app = [{}, {}]", app("large", &["384", "512"]), app("small", &["192", "256"])).unwrap();
    let who = ["who.any = 1", "who.operator = 'FR-1'", "who.operator = 'DE-2'", "who.site = 'FR-2/1'"];
    let what = one_of(&["what = 'leave'", "what = 'power', for_s = 40", "what = 'crash', for_s = 20"]);
    let second = one_of(&["", ", { at_s = 100, what = 'power', for_s = 45, who.any = 1 }"]);
    let second = if what.contains("leave") { "" } else { second };
    writeln!(text, "fault = [{{ at_s = 10, {what}, {} }}{second}]", one_of(&who)).unwrap();
    text
}

/// Returns the sums of the counts.
fn survive(seeds: Range<u64>) -> BTreeMap<&'static str, u64> {
    let (mut counts, mut failed) = (BTreeMap::new(), Vec::new());
    for seed in seeds {
        let text = drawn(seed);
        let report = run(&parsed(&text), seed);
        failed.extend(report.violations.first().map(|it| format!("seed {seed} at {} s: {}\n{text}", it.at_s, it.what)));
        *counts.entry("booked").or_default() += u64::from(report.counts.contains_key("deploys_refused"));
        for (name, count) in report.counts.into_iter().filter(|(name, _)| name.starts_with("volume")) {
            *counts.entry(name).or_default() += count;
        }
    }
    println!("{counts:?}");
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    counts
}

#[test]
fn what_was_promised_is_survived() {
    assert!(survive(1..2)["volume_promises_kept"] > 0);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn what_was_promised_is_survived_in_a_thousand_seeds() {
    let counts = survive(1..1_001);
    assert!(counts["booked"] >= 900 && counts["volume_promises_kept"] >= 2_000, "{counts:?}");
}
