//! A cut of the mesh: apps that are at home on one side and away on the other keep what their policies say.
use bocage_protocol::node::Node;
use bocage_simulator::{Bug, Options, Property, Report, Scenario, measure, run, run_with};

use crate::common::{count, is_clean, parsed, shipped, violates};

/// Three jurisdictions of four operators each, apps at home in FR or in DE and BE; FR is cut off once copies stand, and stays
/// so until the end of the faults.
fn small(seconds: u64) -> Scenario {
    let text = format!(
        r#"
        name = "small-cut"
        duration_s = {duration}
        settle_s = 60
        [[population]]
        jurisdiction = "FR"
        operators = 4
        [[population]]
        jurisdiction = "DE"
        operators = 4
        [[population]]
        jurisdiction = "BE"
        operators = 4
        [[app]]
        name = "french"
        count = 2
        home = ["FR"]
        away = ["DE"]
        max_staleness_s = 20
        [[app]]
        name = "german"
        count = 2
        home = ["DE", "BE"]
        away = ["FR"]
        max_staleness_s = 20
        [[app]]
        name = "stops"
        home = ["DE", "BE"]
        away = ["FR"]
        max_staleness_s = 20
        cut_away = "stop"
        [workload]
        clients = 2
        think_ms = 700
        reads_per_mille = 600
        [check]
        eviction = false
        [[fault]]
        at_s = 60
        for_s = {seconds}
        what = "cut"
        who = {{ jurisdiction = "FR" }}
        "#,
        duration = 60 + seconds
    );
    parsed(&text)
}

fn soundness(report: &Report) {
    assert_eq!(report.violations, [], "{}", report.to_text());
    assert!(count(report, "reads_fresh_away") > 50, "{}", report.to_text());
    assert!(count(report, "reads_stale_in_a_cut") > 50, "{}", report.to_text());
    assert!(count(report, "reads_refused_away") > 10, "some stop: {}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn each_app_keeps_its_contract_on_both_sides_and_all_agree_after_healing() {
    for seed in 0..3 {
        let report = run(&small(120), seed);
        soundness(&report);
        assert!(report.measures["converged_after_ms"] <= 5_000.0, "{}", report.to_text());
    }
}

/// Gates name sixteen, and its host was seldom among them: the copy stood elsewhere, and the instance had nothing to read in a cut.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_copy_stands_beside_its_instance_in_a_large_jurisdiction_too() {
    let mut scenario = small(30);
    scenario.population[1].operators = 60;
    scenario.app[0].count = 6;
    let report = run(&scenario, 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
    assert!(count(&report, "reads_stale_in_a_cut") > 20, "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_copy_stands_elsewhere_if_the_host_of_the_instance_is_gone() {
    let text = r#"name = "gone"
        duration_s = 90
        population = [{ jurisdiction = "FR", operators = 3 }, { jurisdiction = "DE", operators = 3 }]
        app = [{ name = "french", home = ["FR"], away = ["DE"] }]
        workload = { think_ms = 200, reads_per_mille = 900 }"#;
    // One of the three has the first instance.
    for node in 3..6 {
        let leaves = format!("fault = [{{ at_s = 0, what = \"leave\", who = {{ node = {node} }} }}]");
        let report = run(&parsed(&format!("{text}\n{leaves}")), 1);
        assert_eq!(report.violations, [], "{}", report.to_text());
        assert!(count(&report, "reads_fresh_away") > 10, "node {node}: {}", report.to_text());
    }
}

/// They were left out, and a country whose copies answered all through a cut looked as if nothing did.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn reads_of_copies_count_as_answered_and_stale_ones_are_told_with_their_age() {
    let measured = measure::<Node>(&small(120), 0, &Options::default());
    let rows = |measure: &'static str| measured.rows.iter().filter(move |row| row.measure == measure);
    let reads = rows("operation_ms").filter(|row| row.kind.as_deref() == Some("read")).count() as u64;
    assert!(reads > count(&measured.report, "reads_answered") + 50, "{reads}: {}", measured.report.to_text());
    assert!(rows("stale_read_ms").count() > 50);
    assert!(rows("stale_read_ms").all(|row| row.time_s > 60.0), "none before the cut");
    assert!(rows("stale_read_ms").any(|row| row.value > 100_000.0), "as old as the cut, in its end");
}

/// Each side had become a mesh of its own, and stayed so: what was revoked in one was never heard in the other.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn two_blocs_of_jurisdictions_are_one_mesh_again_after_a_cut() {
    is_clean(&shipped("blocs"), 1..=4);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_read_away_that_tells_no_age_is_found() {
    let planted = Options { bug: Some(Bug::AgelessRead), ..Options::default() };
    let found =
        (0..3).filter(|seed| violates(&run_with::<Node>(&small(120), *seed, &planted).0, Property::CutContract));
    assert_eq!(found.count(), 3);
}

/// The whole of it: run by its own command, for it takes minutes with little optimised code.
#[test]
#[ignore = "takes minutes"]
fn the_cut_of_the_scenario_file_is_kept() {
    let report = run(&shipped("cut"), std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap()));
    println!("{}", report.to_text());
    soundness(&report);
}

/// The instance stayed where the copy had been, and refused reads in the cut (hunts, seed 2678).
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn no_instance_stays_behind_when_a_copy_away_moves() {
    let scenario = parsed(
        r#"name = "moved"
        duration_s = 240
        population = [{ jurisdiction = "FR", operators = 3 }, { jurisdiction = "DE", operators = 2 }]
        app = [{ name = "shop", home = ["FR"], away = ["DE"] }]
        workload = { clients = 4, think_ms = 1_000, reads_per_mille = 900 }
        fault = [
            { at_s = 10, for_s = 45, what = "crash", who = { node = 3 } },
            { at_s = 100, for_s = 45, what = "crash", who = { node = 4 } },
            { at_s = 200, for_s = 30, what = "cut", who = { jurisdiction = "DE" } },
        ]"#,
    );
    is_clean(&scenario, 1..4);
}

/// It knew only replicas that had left, on nodes that held later ones, and listened to no leader when the cut was over.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_copy_that_was_cut_off_while_each_hoster_at_home_was_drained_in_turn_catches_up() {
    let scenario = parsed(
        r#"name = "in-turn"
        duration_s = 200
        settle_s = 120
        population = [{ jurisdiction = "FR", operators = 4 }, { jurisdiction = "DE", operators = 1 }]
        app = [{ name = "away", count = 4, home = ["FR"], away = ["DE"], converging = true }]
        workload = { clients = 1, think_ms = 1_000 }
        fault = [
            { at_s = 10, for_s = 170, what = "cut", who = { jurisdiction = "DE" } },
            { at_s = 20, for_s = 30, what = "drain", who = { node = 0 } },
            { at_s = 60, for_s = 30, what = "drain", who = { node = 1 } },
            { at_s = 100, for_s = 30, what = "drain", who = { node = 2 } },
            { at_s = 140, for_s = 30, what = "drain", who = { node = 3 } },
        ]"#,
    );
    let report = run(&scenario, 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
}

/// Its node was back before anybody replaced it, and the app had no copy there for ever.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_copy_that_lost_its_disk_rejoins_and_is_read_again() {
    let whole = r#"name = "wiped-copy"
        duration_s = 150
        population = [{ jurisdiction = "FR", operators = 3 }, { jurisdiction = "DE", operators = 1 }]
        app = [{ name = "away", home = ["FR"], away = ["DE"] }]
        workload = { clients = 4, think_ms = 500, reads_per_mille = 800 }"#;
    let wipe = r#"fault = [{ at_s = 30, for_s = 2, what = "wipe", who = { jurisdiction = "DE" } }]"#;
    let [without, with] = [whole.to_owned(), format!("{whole}\n{wipe}")].map(|text| run(&parsed(&text), 1));
    assert_eq!(with.violations, [], "{}", with.to_text());
    assert!(2 * count(&with, "reads_from_copies") > count(&without, "reads_from_copies"), "{}", with.to_text());
}

/// For the copy that is a cut. The checker held its age against it, for most voters were well (hunts, seed 2041).
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_copy_that_its_leader_does_not_answer_is_read_with_its_age() {
    let scenario = parsed(
        r#"
        name = "mute"
        duration_s = 120
        population = [{ jurisdiction = "FR", operators = 3 }, { jurisdiction = "DE" }]
        app = [{ name = "guestbook", count = 3, home = ["FR"], away = ["DE"] }]
        workload = { clients = 1, think_ms = 2_000, reads_per_mille = 800 }
        liar = [{ what = "silence", who = { node = 0 }, from_s = 20, until_s = 115 }]
        "#,
    );
    // In this one the liar leads, and the copy is among those to whom he says nothing.
    let report = run(&scenario, 5);
    assert_eq!(report.violations, [], "{}", report.to_text());
    assert!(count(&report, "reads_stale_in_a_cut") > 0, "{}", report.to_text());
}
