//! The autoscaler and parked leases.

use bocage_simulator::{Report, Scenario, run};

use crate::common::{count, fault, five, is_clean, shipped};

const SEEDS: std::ops::Range<u64> = 0..if cfg!(debug_assertions) { 1 } else { 5 };

fn clean(scenario: &Scenario, seed: u64) -> Report {
    let report = run(scenario, seed);
    assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
    report
}

#[test]
fn a_hundredfold_flash_crowd_is_served_without_flapping() {
    is_clean(&shipped("autoscale"), SEEDS);
}

#[test]
fn an_app_follows_a_trace_and_parks_between_its_bursts() {
    let scenario = Scenario::parse(&shipped("azure-trace").to_toml()).unwrap();
    for seed in SEEDS {
        let report = clean(&scenario, seed);
        assert!(
            count(&report, "instances_parked") >= 2 && count(&report, "load_requests") > 1_200,
            "{}",
            report.to_text()
        );
    }
}

#[test]
fn long_requests_finish_before_their_instance_stops() {
    let app = "[[app]]\nname = 'shop'\ntarget_concurrency = 40\ncooldown_s = 2\nload = { rates = [[0, 6], [30, 1]], service_ms = 20_000, workers = 500 }";
    for seed in SEEDS {
        let report = clean(&five(80, app), seed);
        assert!(
            report.measures["instances_max"] >= 3.0 && report.measures["load_failed_percent"] <= 0.0,
            "{}",
            report.to_text()
        );
    }
}

#[test]
fn parked_apps_survive_crashes_partitions_and_lost_hosts() {
    let apps = "[[app]]\nname = 'idle'\ncount = 4\nmin = 0\ncooldown_s = 2\n[workload]\nthink_ms = 12_000\n";
    let faults = fault(10, 1, "crash", "")
        + &fault(25, 20, "cut", "who = { any = 2 }")
        + &fault(60, 30, "power", "who = { any = 1 }");
    for seed in SEEDS {
        assert!(count(&clean(&five(100, &format!("{apps}{faults}")), seed), "instances_parked") > 12);
    }
}

#[test]
fn a_parked_app_adds_nothing_to_its_log() {
    let entries = |duration_s| {
        count(
            &clean(&five(duration_s, "[[app]]\nname = 'idle'\nmin = 0\n[workload]\nclients = 0"), 1),
            "notice_applied",
        )
    };
    assert!(entries(400) <= entries(40) + 6);
}
