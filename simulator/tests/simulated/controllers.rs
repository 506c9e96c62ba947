//! Release commands, cron, certificates and webhooks, run by the controllers that the daemon runs.

use bocage_simulator::{Controllers, Report, Scenario};

use crate::common::{fault, five};

/// Three instances, and a second release after 20 s.
fn scenario(faults: &str) -> Scenario {
    let app = "[[app]]\nname = \"shop\"\nmin = 3\n[workload]\nclients = 1\nthink_ms = 5000\n";
    let mut scenario = five(60, &format!("{app}[[fault]]\nat_s = 20\nwhat = \"redeploy\"\n{faults}"));
    scenario.settle_s = 100;
    scenario
}

/// Each fault every 7 s, so that they meet every phase of the 10 s between ticks.
fn storm(what: &str, for_s: u64, nodes: u32) -> Scenario {
    scenario(&(0..7).map(|n| fault(1 + n * 7, for_s, what, &format!("who = {{ any = {nodes} }}"))).collect::<String>())
}

fn clean(scenario: &Scenario, seed: u64) -> Report {
    let report = Controllers::default().run(scenario, seed);
    assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
    report
}

fn survive_storms(seeds: std::ops::Range<u64>) {
    let mut retries = 0;
    for seed in seeds {
        for scenario in [storm("crash", 2, 2), storm("cut", 6, 2), storm("stall", 12, 1), storm("power", 1, 5)] {
            retries += clean(&scenario, seed).counts.get("controller_retries").unwrap_or(&0);
        }
    }
    assert!(retries > 0, "no fault reached a controller");
}

#[test]
fn without_faults_nothing_is_done_twice() {
    let report = clean(&scenario(""), 1);
    assert_eq!(["release_commands", "cron_runs", "certificates_issued"].map(|name| report.counts[name]), [2, 16, 3]);
    assert_eq!(report.trace_hash, clean(&scenario(""), 1).trace_hash);
}

#[test]
fn the_promises_hold_under_crashes_partitions_stalls_and_power_cuts() {
    survive_storms(1..2);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn the_promises_hold_for_many_seeds() {
    survive_storms(2..52);
}

#[test]
#[cfg(any(debug_assertions, feature = "planted"))]
fn a_tick_that_fires_twice_is_caught() {
    let (scenario, mut buggy) = (storm("crash", 2, 2), Controllers::default());
    buggy.bug = Some(bocage_protocol::app::Bug::RepeatedTick);
    let is_caught =
        |seed: &u64| buggy.run(&scenario, *seed).violations.iter().any(|it| it.what.contains("fired twice"));
    clean(&scenario, (1..13).find(is_caught).expect("a seed shows the bug"));
}

#[test]
fn holds_and_their_ends_take_effect_in_order_under_faults() {
    let mut controllers = Controllers::default();
    controllers.holds = true;
    for seed in 0..if cfg!(debug_assertions) { 1 } else { 25 } {
        for scenario in [storm("crash", 2, 2), storm("cut", 6, 2)] {
            let report = controllers.run(&scenario, seed);
            assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
            assert!(report.counts["holds_seen"] > 0);
        }
    }
}

#[test]
fn a_restore_replaces_the_volumes_at_most_once_and_ends_under_faults() {
    let (mut controllers, mut made, mut retries) = (Controllers::default(), 0, 0);
    controllers.restores = true;
    let storms = [storm("crash", 2, 2), storm("cut", 6, 2), storm("stall", 25, 1), storm("power", 1, 5)];
    let (seeds, kinds) = if cfg!(debug_assertions) { (1, 1) } else { (50, storms.len()) };
    for seed in 0..seeds {
        for scenario in &storms[..kinds] {
            let report = controllers.run(scenario, seed);
            assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
            made += report.counts.get("restores_made").unwrap_or(&0);
            retries += report.counts.get("controller_retries").unwrap_or(&0);
        }
    }
    assert!(made > 0 && retries > 0, "{made} restores finished, and {retries} steps met a fault");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_archive_that_is_five_minutes_behind_is_reported_once_until_it_catches_up() {
    let mut controllers = Controllers::default();
    controllers.target_outage = true;
    for (outage_s, events) in [(240, None), (400, Some(&1))] {
        let mut scenario = five(outage_s, "[[app]]\nname = \"shop\"\n[workload]\nclients = 1\nthink_ms = 5000\n");
        scenario.settle_s = 100;
        let report = controllers.run(&scenario, 1);
        assert_eq!(report.violations, [], "{}", report.to_text());
        assert_eq!(report.counts.get("archive_lags"), events, "after {outage_s} s");
    }
}

fn four_apps_in(what: &str, for_s: u64) -> Scenario {
    let apps = ["a", "b", "c"].map(|name| format!("[[app]]\nname = \"{name}\"\n"));
    let faults = (0..7).map(|n| fault(1 + n * 7, for_s, what, "who = { any = 2 }"));
    scenario(&apps.into_iter().chain(faults).collect::<String>())
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn two_apps_never_have_the_same_port() {
    let (mut controllers, mut reused) = (Controllers::default(), 0);
    controllers.ports = true;
    for seed in 0..if cfg!(debug_assertions) { 1 } else { 25 } {
        for scenario in [four_apps_in("crash", 2), four_apps_in("cut", 6)] {
            let report = controllers.run(&scenario, seed);
            assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
            reused += report.counts.get("ports_reused").unwrap_or(&0);
        }
    }
    assert!(reused > 0, "no port changed hands");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_port_that_is_given_twice_is_caught() {
    let (scenario, mut buggy) = (four_apps_in("crash", 2), Controllers::default());
    (buggy.ports, buggy.bug) = (true, Some(bocage_protocol::app::Bug::ForgottenPorts));
    assert!((0..8).any(|seed| buggy.run(&scenario, seed).violations.iter().any(|it| it.what.contains("have port"))));
}

/// A main app and two tiers.
fn group_in(seconds: u32, faults: &str) -> Scenario {
    let apps = ["shop", "web", "api"].map(|name| format!("[[app]]\nname = \"{name}\"\n")).concat();
    let mut scenario = five(seconds, &format!("{apps}[workload]\nclients = 1\nthink_ms = 5000\n{faults}"));
    scenario.settle_s = 100;
    scenario
}

#[test]
fn a_groups_changes_finish_or_are_undone_under_faults() {
    let (mut controllers, mut done, mut undone) = (Controllers::default(), 0, 0);
    controllers.groups = true;
    let storms = [("crash", 2, 2), ("cut", 6, 2), ("stall", 12, 1), ("power", 1, 5)];
    let (seeds, kinds) = if cfg!(debug_assertions) { (1, 1) } else { (50, storms.len()) };
    for seed in 0..seeds {
        for (what, for_s, nodes) in &storms[..kinds] {
            let faults = (0..5).map(|n| fault(12 + n * 23, *for_s, what, &format!("who = {{ any = {nodes} }}")));
            let report = controllers.run(&group_in(120, &faults.collect::<String>()), seed);
            assert_eq!(report.violations, [], "{what}, seed {seed}: {}", report.to_text());
            done += report.counts.get("group_changes_done").unwrap_or(&0);
            undone += report.counts.get("group_changes_undone").unwrap_or(&0);
        }
    }
    assert!(done > 0 && undone > 0, "{done} changes finished, and {undone} were undone");
}

#[test]
#[cfg(any(debug_assertions, feature = "planted"))]
fn a_half_applied_secret_is_caught() {
    let (scenario, mut controllers) = (group_in(60, ""), Controllers::default());
    (controllers.groups, controllers.bug) = (true, Some(bocage_protocol::app::Bug::HalfAppliedSecret));
    let is_caught =
        |seed: &u64| controllers.run(&scenario, *seed).violations.iter().any(|it| it.what.contains("another secret"));
    let seed = (0..8).find(is_caught).expect("a seed shows the bug");
    controllers.bug = None;
    assert_eq!(controllers.run(&scenario, seed).violations, []);
}
