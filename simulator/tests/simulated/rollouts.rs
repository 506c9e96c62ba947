//! Deploys and changes of secrets that nobody watches, most of them broken.
use bocage_simulator::{Controllers, Scenario};

use crate::common::{fault, five};

/// An app with two instances and one that parks, under a fault every 7 s.
fn storm(what: &str, for_s: u64, nodes: u32) -> Scenario {
    let apps = "[[app]]\nname = \"shop\"\nmin = 2\n[[app]]\nname = \"blog\"\nmin = 0\nmax = 1\n";
    let faults: String = (0..7).map(|n| fault(3 + n * 7, for_s, what, &format!("who = {{ any = {nodes} }}"))).collect();
    let mut scenario = five(60, &format!("{apps}[workload]\nclients = 1\nthink_ms = 5000\n{faults}"));
    scenario.settle_s = 100;
    scenario
}

fn deploying() -> Controllers {
    let mut controllers = Controllers::default();
    controllers.rollouts = true;
    controllers
}

fn survive(seeds: std::ops::Range<u64>, storms: &[Scenario]) {
    let mut reverted = 0;
    for seed in seeds {
        for scenario in storms {
            let report = deploying().run(scenario, seed);
            assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
            reverted += report.counts.get("apps_reverted").unwrap_or(&0);
        }
    }
    assert!(reverted > 0, "no rollout failed");
}

#[test]
fn an_app_ends_on_a_release_that_starts_despite_crashes_and_partitions() {
    survive(1..2, &[storm("crash", 2, 2), storm("cut", 6, 2)]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn it_does_so_for_many_seeds_and_under_stalls_and_power_cuts() {
    survive(2..52, &[storm("crash", 2, 2), storm("cut", 6, 2), storm("stall", 12, 1), storm("power", 1, 5)]);
}

#[test]
#[cfg(any(debug_assertions, feature = "planted"))]
fn a_missing_revert_is_caught() {
    let (scenario, mut buggy) = (storm("cut", 6, 2), deploying());
    buggy.bug = Some(bocage_protocol::app::Bug::MissingRevert);
    let is_caught =
        |seed: &u64| buggy.run(&scenario, *seed).violations.iter().any(|it| it.what.contains("does not start"));
    let seed = (1..9).find(is_caught).expect("a seed shows the bug");
    survive(seed..seed + 1, &[scenario]);
}
