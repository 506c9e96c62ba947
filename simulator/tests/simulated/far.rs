//! Cells whose voters answer each other late: they stand far apart, or have slow disks.
use bocage_simulator::{Report, Scenario, run};

use crate::common::{count, fault, is_clean, parsed};

/// Three voters under three laws; `more` says how far apart, and what befalls them.
fn three(duration_s: u32, think_ms: u32, more: &str) -> Scenario {
    parsed(&format!(
        r#"name = "far"
        duration_s = {duration_s}
        population = [{{ jurisdiction = "FR" }}, {{ jurisdiction = "CN" }}, {{ jurisdiction = "BR" }}]
        app = [{{ name = "guestbook", count = 2 }}]
        workload = {{ clients = 1, think_ms = {think_ms} }}
        {more}"#
    ))
}

fn apart(round_trip_ms: u32) -> String {
    format!("network = {{ delay_ms = {} }}\n", round_trip_ms / 2)
}

fn clean(scenario: &Scenario, seed: u64) -> Report {
    let report = run(scenario, seed);
    assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
    report
}

/// From 600 ms on no leader lasted for as long as one write takes.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn voters_that_answer_later_than_an_election_timeout_elect_a_leader_and_keep_it() {
    let slow_disks = "disk = { sync_us = [500_000, 1_000_000] }\n".to_owned();
    for late in [apart(600), apart(1_200), slow_disks] {
        for seed in 1..=4 {
            let calm = clean(&three(60, 500, &late), seed);
            // On such disks the first leader is now and then deposed by a campaign that began before it had won.
            assert!(count(&calm, "leaders_changed") <= u64::from(late.starts_with("disk")), "seed {seed}, {late}");
            let crash = fault(20, 10, "crash", "who = { any = 1 }");
            let report = clean(&three(60, 500, &format!("{late}{crash}")), seed);
            let (write_ms, silent_ms) = (calm.measures["write_p50_ms"], report.measures["silent_app_max_ms"]);
            println!("seed {seed}: a write takes {write_ms} ms, a crash {silent_ms} ms; {late}");
        }
    }
}

/// From 200 ms on the next heartbeat came before the answer to `Sleep`, and woke all.
#[test]
fn a_quiet_cell_sleeps_though_its_voters_are_far_apart() {
    let frames =
        |round_trip_ms| clean(&three(120, 30_000, &apart(round_trip_ms)), 1).measures["sent_frames_per_node_s"];
    let near = frames(40);
    for round_trip_ms in [240, 300, 470, 600] {
        let far = frames(round_trip_ms);
        println!("{round_trip_ms} ms apart: {far} frames a second from each node; 40 ms apart: {near}");
        assert!(far < 2.0 * near, "{round_trip_ms} ms apart: {far} frames a second, against {near}");
    }
}

/// A new leader spoke to its old id too, the node answered under that one, and answers that were on their way said again and again that it
/// had lost nothing: it never rejoined.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_voter_far_away_that_lost_its_disk_rejoins_though_its_leader_changes_meanwhile() {
    let (wipe, power) = (fault(5, 2, "wipe", "who = { node = 2 }"), fault(14, 1, "power", "who = { nodes = [0, 1] }"));
    is_clean(&three(70, 2_000, &format!("{}{wipe}{power}", apart(470))), 1..=24);
}

/// Up to 14 s: the two who were left split the vote again and again, and the winner then waited for the dead one to name candidates.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_app_on_three_continents_is_soon_back_after_a_crash() {
    let scenario = three(60, 500, &format!("{}{}", apart(470), fault(20, 30, "crash", "who = { any = 1 }")));
    let silent_ms = (1..=40).map(|seed| clean(&scenario, seed).measures["silent_app_max_ms"]).fold(0.0, f64::max);
    println!("an app took no write for {silent_ms} ms at most");
    assert!(silent_ms < 8_000.0, "{silent_ms} ms");
}

/// Its observers were all compatriots of the other voters, who asked none of them: its votes stayed for five minutes.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn the_votes_of_the_only_node_abroad_move_when_it_dies() {
    let scenario = parsed(
        r#"
        name = "alone-abroad"
        duration_s = 90
        population = [{ jurisdiction = "FR", operators = 12 }, { jurisdiction = "DE" }]
        app = [{ name = "guestbook", count = 4, home = ["FR", "DE"] }]
        workload = { clients = 1, think_ms = 2_000 }
        fault = [{ at_s = 20, for_s = 600, what = "crash", who = { jurisdiction = "DE" } }]
        "#,
    );
    assert_eq!(count(&clean(&scenario, 1), "replicas_repaired"), 4);
}

/// They had forgotten who watched it, and counted no verdict: its votes stayed for five minutes.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn voters_that_start_after_a_death_abroad_replace_the_dead() {
    let scenario = parsed(
        r#"
        name = "dead-abroad"
        duration_s = 90
        population = [{ jurisdiction = "DE", operators = 4 }, { jurisdiction = "FR", operators = 3 }, { jurisdiction = "BE", operators = 3 }]
        app = [{ name = "guestbook", count = 8 }]
        workload = { clients = 1, think_ms = 2_000 }
        fault = [
            { at_s = 20, for_s = 600, what = "crash", who = { node = 0 } },
            { at_s = 20, for_s = 10, what = "power", who = { nodes = [4, 9] } },
        ]
        "#,
    );
    assert_eq!(count(&clean(&scenario, 1), "replicas_repaired"), 2);
}

/// Seeds differ in which node holds the lease and when it renews.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_distant_cell_sleeps_wherever_its_instance_runs() {
    for seed in 1..=12 {
        let [near, far] =
            [40, 600].map(|ms| clean(&three(120, 30_000, &apart(ms)), seed).measures["sent_frames_per_node_s"]);
        assert!(far < 2.0 * near, "seed {seed}: {far} frames a second, against {near}");
    }
}
