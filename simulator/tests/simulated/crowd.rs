//! A crowd: the overlay and the broadcast that ship, in meshes larger than whole nodes could be.
use bocage_protocol::node::Node;
use bocage_simulator::{Cores, Ended, Options, Property, Report, Scenario, measure, run, run_with};

const FOUR_HUNDRED: &str = r#"
name = "four-hundred"
duration_s = 4
settle_s = 10
[[population]]
jurisdiction = "FR"
operators = 30
nodes = 10
access = "dsl"
[[population]]
jurisdiction = "SG"
operators = 10
nodes = 10
[broadcast]
count = 4
gather_s = 4
"#;

fn told(more: &str, seed: u64) -> Report {
    run(&Scenario::parse(&format!("{FOUR_HUNDRED}{more}")).expect("a test adds what a crowd may have"), seed)
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn what_one_node_says_comes_to_all_soon_and_hardly_twice() {
    let report = told("", 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
    assert_eq!((report.counts["nodes_ever"], report.counts["broadcasts"]), (400, 4));
    assert!(report.measures["broadcast_p99_ms"] < 2_000.0, "{}", report.to_text());
    assert!(report.measures["payload_redundancy"] < 2.5, "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn each_node_that_hears_a_broadcast_is_a_row() {
    let scenario = Scenario::parse(FOUR_HUNDRED).expect("it is a scenario");
    let rows = measure::<Node>(&scenario, 1, &Options::default()).rows;
    assert_eq!(rows.iter().filter(|row| row.measure == "broadcast_ms").count(), 4 * 399, "who says it hears nothing");
}

/// A run with one was over after a second, and cost ten times as much by the second as one with ten.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_crowd_runs_for_its_whole_time_however_few_broadcasts_there_are() {
    let report = run(&Scenario::parse(&FOUR_HUNDRED.replace("count = 4", "count = 1")).expect("it is a scenario"), 1);
    assert!(report.stood_s.is_some_and(|stood_s| report.simulated_s >= stood_s + 4.0), "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_seed_gives_one_run_and_another_seed_another() {
    let hashes: Vec<String> = [2, 2, 3].map(|seed| told("", seed).trace_hash).to_vec();
    assert!(hashes[0] == hashes[1] && hashes[1] != hashes[2], "{hashes:?}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_crowd_on_two_cores_is_the_crowd_on_one() {
    let scenario = Scenario::parse(&format!("{FOUR_HUNDRED}dark_per_mille = 200\n")).unwrap();
    let [one, two] = [Cores::One, Cores::Two]
        .map(|cores| run_with::<Node>(&scenario, 1, &Options { cores, ..Options::default() }).0);
    assert_eq!((one.trace_hash, one.measures, one.counts), (two.trace_hash, two.measures, two.counts));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn sites_without_a_delay_between_them_hear_everything_too() {
    let report = told("[network]\ninside_ms = 0\n", 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
}

/// Where all places were taken each asked some fifteen others.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_newcomer_to_a_large_mesh_asks_few_others_until_it_has_its_neighbours() {
    let report = run(&Scenario::parse(&FOUR_HUNDRED.replace("nodes = 10", "nodes = 50")).unwrap(), 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
    assert!(report.counts["neighbours_asked"] < 9 * report.counts["nodes_ever"], "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn who_hears_nothing_and_what_is_expected_in_vain_are_violations() {
    let report =
        told("[network]\nloss_per_mille = 1_000\n[[expect]]\nmeasure = \"links_per_node\"\nat_least = 3.0\n", 1);
    let seen = |property| report.violations.iter().filter(|violation| violation.property == property).count();
    assert_eq!((seen(Property::Convergence), seen(Property::Expectation)), (4, 1), "{}", report.to_text());
    assert_eq!(report.ended(), Ended::Violated);
}

#[test]
fn a_crowd_hosts_nothing_and_has_its_bounds() {
    let complaint = |more: &str| Scenario::parse(&format!("{FOUR_HUNDRED}{more}")).unwrap_err().to_string();
    let text = complaint("[[app]]\nname = \"guestbook\"\n");
    assert!(text.contains("line 17") && text.contains("no full nodes"), "{text}");
    let text = complaint("[churn]\nreplaced_per_mille = 50\n");
    assert!(text.contains("line 17") && text.contains("[churn]"), "{text}");
    let text = complaint("size_bytes = 20_000\n");
    assert!(text.contains("line 14") && text.contains("16384"), "{text}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn whoever_is_left_when_half_of_all_go_dark_still_hears_everything() {
    let report = told("dark_per_mille = 500\n", 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
    assert!((150..250).contains(&report.counts["nodes_gone_dark"]), "{}", report.to_text());
}
