//! Cells together with their volumes.

use std::{collections::BTreeMap, ops::Range};

use bocage_simulator::{Report, Scenario, run};

use crate::common::{parsed, shipped};

/// A copy takes 34 s.
const MESH: &str = r#"name = "volume"
duration_s = 40
settle_s = 400
population = [{ jurisdiction = "FR", operators = 5 }]
workload.clients = 0
[[app]]
name = "db"
[app.load.volume]
size_mib = 400
"#;

/// Each fault is `AT_S WHAT [WHO] [FOR_S]`.
fn scenario(faults: &str) -> Scenario {
    let table = |fault: &str| {
        let key = |(place, word): (usize, &str)| match (place, word.parse::<u64>()) {
            (0, _) => format!("at_s = {word}"),
            (1, _) => format!("what = {word:?}"),
            (_, Ok(_)) => format!("for_s = {word}"),
            (_, Err(_)) => format!("who = {word:?}"),
        };
        format!("{{ {} }}", fault.split(' ').enumerate().map(key).collect::<Vec<_>>().join(", "))
    };
    parsed(&format!("{MESH}fault = [{}]", faults.split(", ").map(table).collect::<Vec<_>>().join(", ")))
}

fn clean(scenario: &Scenario, seed: u64) -> Report {
    let report = run(scenario, seed);
    assert_eq!(report.violations, [], "seed {seed}");
    report
}

/// Returns the sums of the counts.
fn survive(seeds: Range<u64>) -> BTreeMap<&'static str, u64> {
    let (scenario, mut counts, mut failed) = (shipped("volume-faults"), BTreeMap::new(), Vec::new());
    for seed in seeds {
        let report = run(&scenario, seed);
        failed.extend(report.violations.first().map(|it| format!("seed {seed} at {} s: {}", it.at_s, it.what)));
        for (name, count) in report.counts.into_iter().filter(|(name, _)| name.starts_with("volume")) {
            *counts.entry(name).or_default() += count;
        }
    }
    println!("{counts:?}");
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    counts
}

/// Each case has the faults, the longest outage in seconds, the moves of the writer and the recoveries.
fn check(cases: &[(&str, u32, u32, u64)], seeds: Range<u64>) {
    for (seed, (faults, outage_s, moves, recoveries)) in seeds.flat_map(|seed| cases.iter().map(move |it| (seed, *it)))
    {
        let Report { measures, counts, .. } = clean(&scenario(faults), seed);
        let found = (measures["volume_writer_moves"], measures["volume_rollback_ms"], counts.get("volume_recoveries"));
        assert_eq!(found, (moves.into(), 0.0, Some(&recoveries).filter(|it| **it > 0)), "{faults}, seed {seed}");
        assert!(measures["volume_outage_max_ms"] <= f64::from(outage_s * 1_000), "{faults}, seed {seed}: {measures:?}");
    }
}

const FAILED_WRITER: &str = "10 disk-failed writer";
const TWO_WIPED: &str = "10 runner-wiped standby, 10 runner-wiped writer, 25 recover";
const DEATH_IN_A_MOVE: &str = "10 evict standby, 15 replace standby";

#[test]
fn the_app_gets_over_disk_faults_and_only_pauses_in_a_silence() {
    check(
        &[(FAILED_WRITER, 15, 1, 0), (TWO_WIPED, 20, 1, 1), (DEATH_IN_A_MOVE, 0, 0, 0), ("20 silence 12", 25, 0, 0)],
        1..2,
    );
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn each_kind_of_fault_has_its_way_out() {
    let cases = [
        ("0 replace standby", 0, 0, 0),
        ("0 replace writer", 0, 0, 0),
        ("20 replace writer", 15, 1, 0),
        ("20 wipe writer 1", 20, 1, 0),
        ("20 runner-down writer", 30, 1, 0),
        ("20 runner-wiped writer", 30, 1, 0),
        ("20 disk-full writer", 5, 1, 0),
        ("20 broken-link writer 12", 0, 0, 0),
        ("20 silence 2", 10, 0, 0),
        ("20 silence 7", 20, 0, 0),
        ("10 evict standby, 15 wipe standby 3", 0, 0, 0),
        ("20 wipe writer 1, 22 runner-down writer", 30, 1, 0),
        ("10 runner-wiped standby, 10 runner-wiped standby, 11 disk-full writer, 25 recover", 30, 2, 1),
    ];
    check(&cases, 1..6);
}

#[test]
fn the_only_spare_keeps_its_seat_while_its_disk_is_full() {
    let mut scenario = scenario("1 disk-full spare 38, 2 evict standby");
    scenario.population[0].operators = 4;
    assert_eq!(clean(&scenario, 1).counts["replicas_repaired"], 1);
}

#[test]
fn a_repair_gets_past_cheap_spares_with_broken_disks() {
    let mut scenario = scenario("5 disk-failed spare, 5 disk-failed spare, 6 disk-failed standby");
    let mut dear = scenario.population[0].clone();
    (dear.operators, dear.price) = (1, 5.0);
    scenario.population.push(dear);
    // The spares are drawn, and each broken learner costs 15 s.
    assert!((1..12).any(|seed| clean(&scenario, seed).measures["volume_degraded_ms"] > 79_000.0));
}

#[test]
#[cfg(any(debug_assertions, feature = "planted"))]
fn the_planted_bugs_are_caught() {
    use bocage_protocol::cell::data::{DataBug, PlantedDataBug};
    for (bug, faults, expected) in [
        (DataBug::UnreportedFault, FAILED_WRITER, "does not serve"),
        (DataBug::RecoveryByLog, TWO_WIPED, "not from the newest reachable copy"),
        (DataBug::HeedlessMove, DEATH_IN_A_MOVE, "gives up healthy node"),
    ] {
        let (mut scenario, _planted) = (scenario(faults), PlantedDataBug::new(Some(bug)));
        scenario.stop.at_first_violation = true;
        assert!(
            (1..9).any(|seed| run(&scenario, seed).violations.iter().any(|it| it.what.contains(expected))),
            "{bug:?}"
        );
    }
}

#[test]
fn the_resolved_scenario_gives_the_same_run() {
    let scenario = scenario("10 runner-down standby 2");
    assert_eq!(clean(&scenario, 1).trace_hash, clean(&parsed(&scenario.to_toml()), 1).trace_hash);
}

#[test]
fn a_mistake_is_named_with_its_line() {
    for (more, expected) in [
        ("link_mbit = 0", "link_mbit = 0: it must be 1 to"),
        ("link_mbps = 10", "link_mbit"),
        ("write_kbit = 30_000", "it must be 1 to 20000"),
        ("fault = [{ at_s = 40, what = 'recover' }]", "at_s must be less than duration_s"),
        ("fault = [{ at_s = 1, what = 'disk-full' }]", "who is missing"),
        ("fault = [{ at_s = 1, what = 'silence', who = 'writer' }]", "remove who"),
        ("fault = [{ at_s = 1, what = 'silence', for_s = 40 }]", "must end within duration_s"),
        ("fault = [{ at_s = 1, what = 'runner-wiped', who = 'writer', for_s = 1 }]", "remove for_s"),
        ("[sweep.grid]\napp.0.load.volume.size_mib = [300_000]", "it must be 1 to 245760"),
        ("[sweep.grid]\napp.0.min = [2]", "runs one instance"),
        ("[[fault]]\nat_s = 1\nwhat = 'recover-apps'", "not simulated together with volumes"),
    ] {
        let text = format!("{MESH}{more}");
        let error = Scenario::parse(&text).expect_err(more).to_string();
        assert!(error.contains(&format!("line {},", text.lines().count())) && error.contains(expected), "{error}");
    }
}

#[test]
fn the_promises_hold_under_random_faults() {
    assert!(survive(1..3)["volume_faults"] >= 3);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn the_promises_hold_for_a_thousand_seeds() {
    let counts = survive(1..1_001);
    for name in ["volume_recoveries", "volume_copies_deleted", "volume_pauses_checked"] {
        assert!(counts[name] >= 50, "{counts:?}");
    }
}
