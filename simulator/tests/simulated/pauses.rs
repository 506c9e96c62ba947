//! Hosters that reboot in turn on a booked mesh.

use std::ops::Range;

use bocage_simulator::{Report, Scenario, run};

use crate::common::parsed;

/// Each app's writer pauses, so their hosters ask in the same second.
const EVERYONE: &str = "{ at_s = 15, what = 'pause', who = 'writer', for_s = 20 }";
/// For a hoster whose room is all reserved for failovers, so that it runs no writer.
const STANDBYS: &str = "{ at_s = 15, what = 'pause', who = 'standby', for_s = 20 }";

fn mesh(apps: u32, pauses: &str, faults: &str, duration_s: u64) -> Scenario {
    let volume = format!("size_mib = 16, memory_mib = 256, optional = true, fault = [{pauses}]");
    parsed(&format!(
        "name = 'pauses'
        duration_s = {duration_s}
        settle_s = 600
        population = [{{ jurisdiction = 'FR', operators = 5, memory_gib = 1.5 }}]
        app = [{{ name = 'db', count = {apps}, load.volume = {{ {volume} }} }}]
        workload.clients = 0
        fault = [{faults}]"
    ))
}

fn clean(scenario: &Scenario, seed: u64) -> Report {
    let report = run(scenario, seed);
    assert_eq!(report.violations, [], "seed {seed}");
    report
}

fn count(report: &Report, name: &str) -> u64 {
    report.counts.get(name).copied().unwrap_or(0)
}

fn reboot_all(seeds: Range<u64>) {
    for seed in seeds {
        let report = clean(&mesh(25, &format!("{EVERYONE}, {STANDBYS}"), "", 260), seed);
        let Report { measures, counts, .. } = &report;
        assert!(count(&report, "deploys_refused") > 0, "seed {seed}: the mesh is not booked");
        let reboots_and_losses = (count(&report, "volume_reboots"), count(&report, "volume_copies_deleted"));
        assert_eq!(reboots_and_losses, (5, 0), "seed {seed}: {counts:?}");
        assert!(measures["volume_outage_max_ms"] <= 5_000.0, "seed {seed}: {measures:?}");
        assert_eq!((measures["volume_writer_moves"], measures["volume_reserved"]), (2.0, 1.0), "seed {seed}");
    }
}

/// In this seed, two nodes without a common cell have the same successor.
#[test]
fn five_hosters_of_a_booked_mesh_reboot_in_turn_and_every_writer_returns() {
    reboot_all(25..26);
}

/// In these seeds, a host's answer to a deploy's earlier plan arrives after the next plan has made it the successor.
#[test]
fn deploys_at_the_same_moment_leave_no_app_without_a_successor() {
    for seed in [3, 4] {
        let mut scenario = mesh(25, "", "", 15);
        scenario.settle_s = 45;
        assert_eq!(clean(&scenario, seed).measures["volume_reserved"], 1.0, "seed {seed}");
    }
}

#[test]
fn a_paused_node_that_never_returns_is_replaced() {
    let report = clean(&mesh(1, "{ at_s = 15, what = 'pause', who = 'writer' }", "", 30), 1);
    assert_eq!((count(&report, "volume_reboots"), report.measures["volume_writer_moves"]), (1, 1.0));
    assert!(report.measures["volume_degraded_ms"] >= 60_000.0, "{:?}", report.measures);
}

#[test]
fn an_app_that_loses_another_copy_resumes_when_the_paused_node_returns() {
    for loss in ["writer", "standby"] {
        let faults = format!(
            "{{ at_s = 15, what = 'pause', who = 'standby', for_s = 60 }}, {{ at_s = 30, what = 'replace', who = '{loss}' }}"
        );
        let report = clean(&mesh(1, &faults, "", 100), 1);
        assert_eq!((count(&report, "volume_recoveries"), report.measures["volume_rollback_ms"]), (0, 0.0), "{loss}");
        assert!(report.measures["volume_outage_max_ms"] >= 40_000.0, "{loss}: {:?}", report.measures);
    }
}

#[test]
#[cfg(any(debug_assertions, feature = "planted"))]
fn two_absent_voters_and_a_deadlock_are_caught() {
    use bocage_protocol::cell::data::{DataBug, PlantedDataBug};
    let bugs = [(DataBug::IgnoredTurn, 60, "is absent"), (DataBug::UnorderedClaims, 300, "no pause gets its turn")];
    for (bug, duration_s, expected) in bugs {
        let _planted = PlantedDataBug::new(Some(bug));
        let violations = run(&mesh(8, EVERYONE, "", duration_s), 1).violations;
        assert!(violations.iter().any(|it| it.what.contains(expected)), "{bug:?}: {violations:?}");
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn every_writer_returns_in_fifty_seeds() {
    reboot_all(1..51);
}

fn reboot_under_partitions(seeds: Range<u64>) {
    for seed in seeds {
        let cut = |number: u64| {
            let (at_s, for_s) = (15 + number * 60 + seed * 7 % 45, 5 + seed * 13 % 50);
            format!("{{ at_s = {at_s}, what = 'cut', who.any = 1, for_s = {for_s} }}")
        };
        let report = clean(&mesh(10, EVERYONE, &[cut(0), cut(1), cut(2)].join(", "), 900), seed);
        assert!(count(&report, "volume_reboots") >= 3, "seed {seed}: {:?}", report.counts);
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn every_pause_gets_its_turn_under_partitions() {
    reboot_under_partitions(1..101);
}
