//! Releases that do not start, nowhere or on some nodes only; and those that move their apps. Other bounds for their instances, and their end.
use bocage_protocol::node::Node;
use bocage_simulator::{Bug, Options, Property, Scenario, run, run_with};

use crate::common::shipped;

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_bad_release_takes_no_app_down_and_who_alone_cannot_start_one_is_replaced() {
    let scenario = shipped("bad-release");
    for seed in 0..5 {
        let report = run(&scenario, seed);
        assert!(report.violations.is_empty(), "seed {seed}: {}", report.to_text());
        assert!(report.counts["releases"] >= 32, "seed {seed}: {}", report.to_text());
    }
}

/// What the hoster that is dark had counted and told nobody was lost, and stayed in France.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn apps_leave_a_country_with_all_that_they_hold() {
    let report = run(&shipped("change-of-law"), 1);
    assert!(report.violations.is_empty(), "{}", report.to_text());
    assert!(report.counts["replicas_repaired"] >= 36, "{}", report.to_text());
    assert!(report.measures["silent_app_max_ms"] < 3_000.0, "it is told at once: {}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_app_that_stays_where_it_was_to_leave_is_found() {
    let planted = Options { bug: Some(Bug::ForgottenMove), ..Options::default() };
    let (report, _) = run_with::<Node>(&shipped("change-of-law"), 1, &planted);
    let found = report.violations.iter().filter(|violation| violation.property == Property::Residence);
    assert_eq!(found.count(), 12, "{}", report.to_text());
}

/// Its only instance stayed in France, and one away took the room that home needed.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn apps_keep_within_narrow_bounds_and_move_with_them() {
    let report = run(&shipped("narrow"), 1);
    assert!(report.violations.is_empty(), "{}", report.to_text());
    assert_eq!(report.counts["apps_scaled"], 16, "{}", report.to_text());
}

/// All five stayed, and each restart left one more.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn instances_beyond_need_end_and_no_client_notices() {
    let mut calm = shipped("ebb");
    calm.fault.truncate(2);
    calm.duration_s = 45;
    for seed in 1..=3 {
        let report = run(&shipped("ebb"), seed);
        assert!(report.violations.is_empty(), "seed {seed}: {}", report.to_text());
        let text = run(&calm, seed).to_text();
        assert!(text.contains("instance-retired") && !text.contains("refused: "), "seed {seed}: {text}");
    }
}

/// One came every five seconds.
#[test]
fn an_app_grows_by_round_trips() {
    let sales = [(10, 5), (12, 1), (20, 5), (22, 1)];
    let faults = sales.map(|(at_s, min)| format!("{{ at_s = {at_s}, what = \"scale\", instances = [{min}, 9] }}"));
    let mesh = "name = \"a\"\nduration_s = 30\napp = [{ name = \"a\", min = 1, max = 9 }]\n\
        population = [{ jurisdiction = \"FR\", operators = 9 }]";
    let report =
        run(&Scenario::parse(&format!("{mesh}\nfault = [{}]", faults.join(", "))).expect("it is a scenario"), 1);
    assert!(report.violations.is_empty(), "{}", report.to_text());
    assert_eq!(report.counts["instances_started"], 9, "{}", report.to_text());
}

/// The drain never ended.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn apps_that_have_ended_answer_nobody_and_keep_no_node_from_going() {
    let report = run(&shipped("ended"), 1);
    assert!(report.violations.is_empty(), "{}", report.to_text());
    assert_eq!(report.counts["apps_removed"], 4, "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_app_that_runs_on_beyond_its_bound_or_its_end_is_found() {
    let planted = Options { bug: Some(Bug::UnspokenWish), ..Options::default() };
    let mut fewer = shipped("narrow");
    fewer.fault.retain(|fault| fault.get_ref().instances == Some([1, 1]));
    let mut idle = shipped("ebb");
    (idle.duration_s, idle.app[0].min) = (45, 3);
    idle.fault.retain(|fault| fault.get_ref().instances == Some([1, 9]));
    // A report holds a hundred violations: so each kind has a run of its own.
    let ended = |clients, reads_per_mille| {
        let mut ended = shipped("ended");
        (ended.workload.clients, ended.workload.reads_per_mille) = (clients, reads_per_mille);
        ended
    };
    for (scenario, found) in [
        (fewer, "2 instances of at most 1"),
        (idle, "3 instances serve at home, where 1 would do"),
        (ended(1, 0), "has ended, and answered a write"),
        (ended(1, 1_000), "has ended, and answered a read"),
        (ended(0, 0), "has ended, and still runs"),
    ] {
        let text = run_with::<Node>(&scenario, 1, &planted).0.to_text();
        assert!(text.contains(found), "{found}: {text}");
    }
}

/// Each was founded a second time, and answered from there with nothing in its stores.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_deploy_through_a_node_that_knows_no_app_yet_founds_none_anew() {
    for seed in 1..=3 {
        let report = run(&shipped("redeploy"), seed);
        assert!(report.violations.is_empty(), "seed {seed}: {}", report.to_text());
        assert_eq!(report.counts["releases"], 6, "seed {seed}: {}", report.to_text());
        assert!(report.to_text().contains("has an app with that name"), "seed {seed}: {}", report.to_text());
    }
}

/// What such a founding left stayed for ever, and that name could not be deployed again.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_founding_that_is_broken_off_leaves_its_name_free_and_nothing_behind() {
    for seed in 1..=3 {
        let report = run(&shipped("launch"), seed);
        assert!(report.violations.is_empty(), "seed {seed}: {}", report.to_text());
        assert_eq!(report.counts["apps_launched"], 60, "seed {seed}: {}", report.to_text());
    }
    let mut hasty = shipped("launch");
    (hasty.duration_s, hasty.settle_s) = (20, 30);
    hasty.fault.truncate(2);
    // The control. Whether the fault interrupts a deploy at the critical step depends on the seed.
    let leaves_a_cell = |seed| run(&hasty, seed).to_text().contains("that never began");
    assert!((1..=3).any(leaves_a_cell), "an aborted cell is found before its cleanup");
}

#[test]
fn a_move_says_where_to_and_there_is_room() {
    let mesh = "name = \"a\"\nduration_s = 9\napp = [{ name = \"a\" }]\n\
        population = [{ jurisdiction = \"FR\", operators = 3 }, { jurisdiction = \"DE\", operators = 2 }]";
    for (keys, expected) in [
        ("what = \"move\"", "requires a destination"),
        ("what = \"crash\", to = {}", "requires a destination"),
        ("what = \"move\", to = {}, for_s = 1", "remove who and for_s"),
        ("what = \"move\", to = { home = [\"BE\"] }", "where the population has no node"),
        ("what = \"move\", to = { away = [\"FR\"] }", "its home has 2"),
        ("what = \"move\", to = { home = [\"FR\"], home_cut = \"DE\" }", "not at home"),
        ("what = \"launch\"", "tenants is missing"),
        ("what = \"launch\", tenants = 1, for_s = 1", "remove for_s"),
        ("what = \"scale\"", "instances is missing"),
        ("what = \"scale\", instances = [2, 1]", "must not be greater"),
        ("what = \"remove\", who = { node = 0 }", "remove who and for_s"),
    ] {
        let error = Scenario::parse(&format!("{mesh}\nfault = [{{ at_s = 1, {keys} }}]")).unwrap_err().to_string();
        assert!(error.contains(expected) && error.starts_with("line 5,"), "{error}");
    }
}
