//! A measure is of what its name says, and of nothing else that a scenario sets.
use bocage_simulator::{Report, Scenario, run};

use crate::common::{fault, five, parsed, twelve};

fn clean(scenario: &Scenario) -> Report {
    let report = run(scenario, 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
    report
}

#[test]
fn latencies_and_traffic_are_those_of_the_faults_however_long_the_mesh_settles() {
    let late = fault(1, 29, "delay", "delay_ms = 100\nwho = { jurisdiction = \"DE\" }");
    let late = five(30, &format!("[[app]]\nname = \"shop\"\nvoters = 5\n{late}"));
    let [short, long] = [45, 200].map(|settle_s| clean(&Scenario { settle_s, ..late.clone() }).measures);
    for measure in ["write_p50_ms", "write_p99_ms", "read_p50_ms", "sent_bytes_per_node_s", "sent_frames_per_node_s"] {
        assert_eq!(short[measure].to_bits(), long[measure].to_bits(), "{measure}");
    }
}

#[test]
fn the_time_to_converge_is_not_the_pause_of_clients() {
    let report = clean(&five(30, "[[app]]\nname = \"shop\"\n[workload]\nthink_ms = 15_000"));
    assert!(report.measures["converged_after_ms"] < 500.0, "{}", report.to_text());
}

#[test]
fn an_offer_that_nobody_is_to_hear_of_is_not_late() {
    let alone = "[[population]]\njurisdiction = \"BE\"\n[workload]\noffer_changes_per_minute = 60";
    assert!(clean(&five(60, alone)).measures["offer_changes_known_within_1s"] > 0.99);
}

#[test]
fn who_has_left_is_not_among_those_who_know_of_a_contradiction() {
    let more = "[[liar]]\nwho = { node = 10 }\nwhat = \"equivocation\"\n\
        [[fault]]\nat_s = 35\nwhat = \"leave\"\nwho = { node = 9 }";
    let known_to = clean(&twelve(more)).measures["contradictions_known_to"];
    assert!((0.9..=1.0).contains(&known_to), "{known_to}");
}

#[test]
fn losses_slow_a_transfer_for_as_long_as_they_last() {
    let deploy_ms = |network: &str| {
        let app = "[[app]]\nname = \"shop\"\ncomponent_bytes = 1_000_000\n";
        clean(&five(5, &format!("{app}[network]\n{network}"))).measures["deploy_max_ms"]
    };
    // A megabyte takes 40 ms at 200 Mbit/s; with 2 % lost in a round trip of 40 ms 4.5 s.
    let (calm, lossy) = (deploy_ms(""), deploy_ms("loss_per_mille = 20"));
    assert!(calm < 1_000.0 && lossy > 4_000.0, "{calm} and {lossy} ms");

    // At that pace it would take a quarter of an hour.
    let app = "[[app]]\nname = \"shop\"\ncomponent_bytes = 1_000_000\n";
    clean(&five(30, &format!("{app}{}{}", fault(2, 15, "loss", "per_mille = 400"), fault(3, 20, "bad-release", ""))));
}

/// The first three of a population were whom all dialled first, also behind NATs; and who had been without a relay was taken for well.
#[test]
fn nodes_at_home_may_come_first_and_be_without_their_relays_for_a_while() {
    clean(&parsed(
        r#"name = "homes"
        duration_s = 60
        population = [{ jurisdiction = "FR", operators = 4, at_home = true }, { jurisdiction = "FR", operators = 3 }]
        app = [{ name = "shop" }]
        fault = [{ at_s = 10, for_s = 20, what = "power", who = { nodes = [4, 6] } }]"#,
    ));
}
