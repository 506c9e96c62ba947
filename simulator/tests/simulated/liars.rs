//! Liars in a world of whole nodes: what they may not achieve, and that the checkers would see it if they did.
use std::num::NonZero;

use bocage_protocol::node::Node;
use bocage_simulator::{Bug, Options, Property, Report, Scenario, run, run_with, sweep::sweep};

use crate::common::{forgers, parsed, shipped, shipped_with, twelve, violates};

fn liar(what: &str) -> String {
    format!("[[liar]]\nwho = {{ operator = \"FR-7\" }}\nwhat = {what:?}\n")
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn no_lie_of_one_operator_evicts_blames_or_silences_anybody() {
    let lies = [
        "false-capacity",
        "false-verdicts",
        "equivocation",
        "withheld",
        "replay",
        "stale",
        "silence",
        "free-ride",
        "false-root",
        "sybil",
    ];
    for lie in lies {
        let report = run(&twelve(&liar(lie)), 1);
        assert_eq!(report.violations, [], "{lie}: {}", report.to_text());
        assert!(report.liars[0].touched > 0, "{lie}");
    }
}

/// Its alarms had observers judge in haste, and one whose frames were late then seconded them, in each of these seeds.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn false_verdicts_hurry_no_late_observer_into_a_second_voice() {
    let scenario = parsed(
        r#"name = "false-alarms"
        duration_s = 90
        settle_s = 20
        population = [{ jurisdiction = "FR", operators = 9 }]
        liar = [{ what = "false-verdicts", who = { node = 8 } }]
        fault = [{ at_s = 20, for_s = 60, what = "delay", delay_ms = 700, who = { node = 2 } }]"#,
    );
    let failed: Vec<u64> = (1..=20).filter(|seed| !run(&scenario, *seed).violations.is_empty()).collect();
    assert_eq!(failed, [0; 0]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn who_says_two_things_at_once_is_known_to_honest_nodes() {
    for seed in 0..3 {
        let report = run(&twelve(&liar("equivocation")), seed);
        assert!(report.counts["contradicted_themselves"] >= 1, "seed {seed}: {}", report.to_text());
        assert!(report.counts["proofs_held_by_honest_nodes"] > 0, "seed {seed}");
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_write_signed_by_another_node_than_its_instances_does_nothing() {
    for seed in 0..3 {
        let report = run(&forgers(""), seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
        assert!(report.liars[0].touched > 5, "seed {seed}: {}", report.to_text());
    }
}

/// It once knew only those whose presence happened to pass after it had begun.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn who_begins_to_lie_late_accuses_everybody() {
    let for_ten_seconds = "[[liar]]\nwho = { node = 3 }\nwhat = \"false-verdicts\"\nfrom_s = 20\nuntil_s = 30\n";
    let report = run(&twelve(for_ten_seconds), 1);
    assert!(report.liars[0].touched >= 2 * 7 * 3, "twice, its seven fellows, to three peers: {}", report.to_text());
}

#[test]
fn a_lie_that_touched_nothing_fails_the_run() {
    let lies_when_gone = "[[liar]]\nwho = { node = 3 }\nwhat = \"replay\"\nfrom_s = 20\n\
        [[fault]]\nat_s = 1\nwhat = \"leave\"\nwho = { node = 3 }\n";
    let report = run(&twelve(lies_when_gone), 1);
    assert!(violates(&report, Property::Fault), "{}", report.to_text());
}

#[test]
fn an_honest_node_that_a_quorum_calls_down_is_found() {
    let planted = |bug| run_with::<Node>(&twelve(""), 1, &Options { bug: Some(bug), ..Options::default() }).0;
    assert!(violates(&planted(Bug::FalseQuorum), Property::Eviction));
    assert!(violates(&planted(Bug::FalseProof), Property::Blame));
}

/// Checkers allow for distance and relays, but not for everything.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn wrongs_are_found_behind_nats_and_beyond_an_ocean_too() {
    let scenario = parsed(
        r#"name = "far-relays"
        duration_s = 60
        population = [{ jurisdiction = "FR", operators = 3, at_home = true }, { jurisdiction = "BE", operators = 3 }]
        app = [{ name = "guestbook", home = ["BE"] }]
        network = { delay_ms = 235 }
        check = { availability = true }"#,
    );
    let planted = |bug| run_with::<Node>(&scenario, 1, &Options { bug, ..Options::default() }).0;
    assert_eq!(planted(None).violations, []);
    assert!(violates(&planted(Some(Bug::FalseQuorum)), Property::Eviction));
    assert!(violates(&planted(Some(Bug::LostRoutes)), Property::Availability));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_contradiction_that_nobody_names_is_found() {
    let options = Options { bug: Some(Bug::BlindEye), ..Options::default() };
    let report = run_with::<Node>(&twelve(&liar("equivocation")), 1, &options).0;
    assert!(violates(&report, Property::Attribution), "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_sweep_says_the_same_however_many_threads_make_it() {
    let scenario = twelve("");
    let sweep = |threads: usize| {
        let mut sweep = sweep(&scenario, 5..8, NonZero::new(threads).unwrap(), &|_| {});
        sweep.wall_s = 0.0;
        sweep.to_json()
    };
    assert_eq!(sweep(1), sweep(2));
    assert!(sweep(1).contains("\"seeds\": 3"));
}

fn harmless(scenario: &Scenario) -> Report {
    let report = run(scenario, 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
    report
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn one_operator_with_every_lie_harms_nobody() {
    let report = harmless(&shipped("liar"));
    assert!(report.measures["honest_offers_in_time"] > 0.99, "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_death_is_known_though_an_admitted_operator_denies_it() {
    let death = "[[fault]]\nat_s = 30\nfor_s = 20\nwhat = \"power\"\nwho = { node = 5 }\n";
    let report = harmless(&shipped_with("liar", death));
    assert!(report.measures["detect_p99_ms"] < 6_000.0, "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn half_of_a_jurisdiction_does_not_surround_one_node() {
    let report = harmless(&shipped("eclipse"));
    assert!(report.measures["eclipsed"] < f64::EPSILON, "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn without_the_nodes_that_began_it_the_mesh_runs_on_and_takes_back_whoever_restarts() {
    let report = harmless(&shipped("bootstrap-killed"));
    assert!(report.measures["rejoin_max_ms"] < 5_000.0, "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn twenty_unadmitted_names_for_each_honest_node_change_nothing() {
    let report = harmless(&shipped("sybils"));
    assert!(report.measures["honest_offers_in_time"] > 0.99, "{}", report.to_text());
    assert!(report.liars[0].touched > 0);
}

/// One that changed within 50 ms after another record waited for company, which took the scenario below what it expects.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_offer_that_follows_another_record_by_chance_does_not_wait() {
    for seed in [4, 40] {
        let report = run(&shipped("sybils"), seed);
        assert!(report.measures["honest_offers_in_time"] >= 1.0, "seed {seed}: {}", report.to_text());
    }
}
