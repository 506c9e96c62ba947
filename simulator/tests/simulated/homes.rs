//! Nodes behind NATs, which can only dial out, and the relays that they depend on.
use bocage_simulator::{Scenario, run};

use crate::common::{fault, is_clean, parsed};

/// Three voters that can only dial out, around so many others abroad that relay; the app's home is with the three.
fn homes(relays: u32, duration_s: u32, more: &str) -> Scenario {
    let text = format!(
        r#"
        name = "homes"
        duration_s = {duration_s}
        settle_s = 60
        [[population]]
        jurisdiction = "BE"
        operators = {relays}
        [[population]]
        jurisdiction = "FR"
        operators = 3
        at_home = true
        [[app]]
        name = "guestbook"
        home = ["FR"]
        [workload]
        clients = 2
        think_ms = 200
        {more}"#
    );
    parsed(&text)
}

#[test]
fn nodes_that_can_only_dial_out_form_a_cell_through_relays() {
    for seed in 0..3 {
        let report = run(&homes(2, 60, ""), seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
        assert!(report.counts["writes_acknowledged"] > 100, "seed {seed}: {}", report.to_text());
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_relay_dies_for_ever_and_another_carries_on() {
    let dies = "[[fault]]\nat_s = 10\nwhat = \"leave\"\nwho = { node = 0 }\n";
    is_clean(&homes(2, 60, dies), 0..3);
}

/// The world gave it only nodes behind NATs to dial.
#[test]
fn who_comes_while_all_public_nodes_are_down_joins_when_they_are_back() {
    let scenario = parsed(
        r#"name = "nobody-there"
        duration_s = 20
        population = [{ jurisdiction = "FR", operators = 1 }, { jurisdiction = "FR", operators = 4, at_home = true }]
        fault = [
            { at_s = 2, for_s = 10, what = "crash", who = { node = 0 } },
            { at_s = 4, what = "replace", who = { node = 4 } },
        ]"#,
    );
    is_clean(&scenario, 1..=3);
}

/// Edges abroad heard where hosts behind NATs are before these had relays, and dialled there twice before they asked anybody.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_edge_abroad_reaches_a_host_that_is_not_where_it_heard() {
    let scenario = parsed(
        r#"name = "hearsay"
        duration_s = 60
        settle_s = 60
        population = [
            { jurisdiction = "FR", operators = 6 },
            { jurisdiction = "DE", operators = 8 },
            { jurisdiction = "FR", operators = 6, at_home = true },
        ]
        app = [{ name = "shop", count = 8, home = ["FR"] }]
        network = { delay_ms = 15 }
        workload = { clients = 1, think_ms = 1_000 }"#,
    );
    for seed in 1..=20 {
        let report = run(&scenario, seed);
        assert_eq!(report.violations, [], "{}", report.to_text());
        println!("seed {seed}: the slowest write took {} ms", report.measures["write_max_ms"]);
        assert!(report.measures["write_max_ms"] < 3_000.0, "{}", report.to_text());
    }
}

/// With one relay, that passed on where they were before it relayed for them, and took no later word. With many, who was being dialled where
/// he had been was dialled nowhere else. Either way they met after 40 s in one seed of twenty.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn nodes_behind_nats_whose_relays_stand_abroad_find_each_other_at_once() {
    for (relays, seeds, within_s) in [(1, 60, 15.0), (8, 40, 20.0)] {
        let scenario = homes(relays, 1, "");
        for seed in 1..=seeds {
            let report = run(&scenario, seed);
            let in_time = report.stood_s.is_some_and(|stood_s| stood_s < within_s);
            assert!(in_time, "{relays} relays, seed {seed}: {}", report.to_text());
        }
    }
}

/// A probe counted as lost after a quarter of a second, and its answer takes one: in half of these seeds somebody was called down.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn compatriots_whose_relays_stand_beyond_an_ocean_do_not_call_each_other_down() {
    let scenario = parsed(
        r#"
        name = "far-relays"
        duration_s = 60
        population = [{ jurisdiction = "BE", operators = 2 }, { jurisdiction = "FR", operators = 4, at_home = true }]
        network = { delay_ms = 235, jitter_percent = 100, handshake_round_trips = 3 }
        fault = [{ at_s = 30, for_s = 5, what = "crash", who = { node = 0 } }]
        "#,
    );
    is_clean(&scenario, 1..=20);
}

/// They left it alone for 30 s, for it had not answered.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_app_behind_nats_is_back_soon_after_its_only_relay() {
    let scenario = homes(1, 60, &fault(10, 8, "crash", "who = { node = 0 }"));
    for seed in 1..=10 {
        let report = run(&scenario, seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
        println!("seed {seed}: the app was silent for {} ms", report.measures["silent_app_max_ms"]);
        assert!(report.measures["silent_app_max_ms"] < 20_000.0, "seed {seed}: {}", report.to_text());
    }
}
