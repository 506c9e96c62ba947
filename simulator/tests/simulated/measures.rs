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

/// Clients that found no edge began nothing, and those that hung in a read wrote nothing: either outage was told as half a second or less.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_outage_is_as_long_whether_clients_write_read_or_find_no_edge() {
    for (who, reads_per_mille) in [("{}", 0), ("{ nodes = [0, 3] }", 0), ("{ nodes = [0, 3] }", 950)] {
        let dark = fault(10, 40, "power", &format!("who = {who}"));
        let more = format!(
            "[[app]]\nname = \"shop\"\n[workload]\nthink_ms = 200\nreads_per_mille = {reads_per_mille}\n{dark}"
        );
        let report = clean(&five(100, &more));
        assert!((39_000.0..50_000.0).contains(&report.measures["silent_app_max_ms"]), "{}", report.to_text());
        assert!((50.0..62.0).contains(&report.measures["availability_percent"]), "{}", report.to_text());
        assert!(reads_per_mille > 0 || report.measures["write_max_ms"] > 39_000.0, "{}", report.to_text());
    }
}

/// Drivers looked at moments that followed from the numbers of nodes alone: the means were 1.80 and 2.08 s.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn of_nodes_that_are_alike_none_is_missed_sooner() {
    let mean_ms = |node: u32| {
        let dark = fault(10, 10, "power", &format!("who = {{ node = {node} }}"));
        let mesh =
            "name = \"alike\"\nduration_s = 20\nsettle_s = 20\npopulation = [{ jurisdiction = \"FR\", operators = 5 }]";
        let scenario = parsed(&format!("{mesh}\n{dark}"));
        (1..=200).map(|seed| run(&scenario, seed).measures["detect_first_max_ms"]).sum::<f64>() / 200.0
    };
    let (first, last) = (mean_ms(0), mean_ms(4));
    assert!((first - last).abs() < 120.0, "{first} and {last}");
}

/// It aimed at the first nodes only, and so faded as these were replaced.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_model_of_churn_befalls_whoever_has_taken_a_place() {
    let churn = "[churn]\nmodel = \"web-sites-2002\"\nfaster = 500\n";
    let touched = |more: &str| run(&five(300, &format!("{churn}{more}")), 1).faults.last().map(|model| model.touched);
    let (stay, replaced) = (touched(""), touched("[[fault]]\nat_s = 0\nwhat = \"replace\"\nwho = { nodes = [0, 3] }"));
    assert!(stay > Some(10) && replaced == stay, "{replaced:?} of {stay:?}");
}

#[test]
fn an_app_that_nobody_asks_is_neither_silent_nor_available() {
    let measures = clean(&five(10, "[[app]]\nname = \"shop\"\n[workload]\nclients = 0")).measures;
    assert!(!measures.contains_key("silent_app_max_ms") && !measures.contains_key("availability_percent"));
}

/// While any fault lost frames none was counted, so no detector could be measured against loss.
#[test]
fn false_deaths_are_counted_amid_loss() {
    let lossy = fault(1, 59, "loss", "per_mille = 600");
    let report = run(&five(60, &format!("[knobs]\ndetector = \"swim\"\n{lossy}")), 1);
    assert!(report.counts["false_deaths"] > report.counts["false_deaths_of_the_well"], "{}", report.to_text());
}
