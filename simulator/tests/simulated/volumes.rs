//! Cells together with their volumes.

use std::{collections::BTreeMap, ops::Range};

use bocage_simulator::{Report, Scenario, run};

use crate::common::{parsed, shipped};

/// A copy takes 50 s.
const MESH: &str = r#"name = "volume"
duration_s = 100
settle_s = 1800
population = [{ jurisdiction = "FR", operators = 5 }]
workload.clients = 0
[[app]]
name = "db"
[app.load.volume]
size_mib = 600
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

#[test]
fn the_promises_hold_under_random_faults() {
    assert!(survive(1..3)["volume_faults"] >= 4);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn the_promises_hold_for_a_thousand_seeds() {
    let counts = survive(1..1_001);
    for name in ["volume_recoveries", "volume_copies_deleted", "volume_pauses_checked"] {
        assert!(counts[name] >= 50, "{counts:?}");
    }
}
