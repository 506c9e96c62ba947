//! Apps that have lost their majority go on from what one survivor holds; whoever comes back stops.
use bocage_protocol::node::Node;
use bocage_simulator::{Bug, Options, Property, Scenario, run, run_with};

use crate::common::{count, is_clean, parsed, shipped, shipped_with};

const SHIPPED: &str = include_str!("../../scenarios/recover.toml");

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn apps_without_a_majority_go_on_and_whoever_comes_back_to_the_old_line_stops() {
    let scenario = parsed(SHIPPED);
    for seed in 1..=4 {
        let report = run(&scenario, seed);
        assert!(report.violations.is_empty(), "{}", report.to_text());
        let (may_be_lost, all) =
            (count(&report, "acknowledged_writes_that_may_be_lost"), count(&report, "writes_acknowledged"));
        assert!(may_be_lost * 20 < all, "{may_be_lost} of {all} are excused");
    }
}

/// The majority of an ended line elected, and acknowledged writes, while it still dialled the survivor.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn who_comes_back_hears_of_a_recovery_before_it_elects_though_the_survivor_is_far() {
    let far = r#"
        [[fault]]
        at_s = 175
        for_s = 20
        what = "delay"
        delay_ms = 300
        who = { jurisdiction = "BE" }
    "#;
    is_clean(&parsed(&format!("{SHIPPED}{far}")), 1..=6);
}

/// The question was dropped for want of a link, and both lines took writes until the next binding was said, up to half a day later.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn who_comes_back_when_the_survivor_is_gone_hears_of_the_recovery_from_strangers() {
    let scenario = parsed(
        r#"
        name = "strangers"
        duration_s = 140
        population = [
            { jurisdiction = "FR", operators = 2 },
            { jurisdiction = "DE", operators = 1 },
            { jurisdiction = "BE", operators = 20 },
        ]
        app = [{ name = "a", home = ["FR", "DE"] }]
        workload = { clients = 2, think_ms = 400 }
        fault = [
            { at_s = 10, for_s = 100, what = "power", who = { jurisdiction = "FR" } },
            { at_s = 25, what = "recover-apps", fork = true },
            { at_s = 45, what = "move", to = { home = ["BE"] } },
            { at_s = 100, what = "leave", who = { jurisdiction = "DE" } },
        ]
        "#,
    );
    for seed in 1..=4 {
        let report = run(&scenario, seed);
        assert!(report.violations.is_empty() && count(&report, "notice_fenced") == 2, "{}", report.to_text());
        assert_eq!(count(&report, "writes_of_ended_lines"), 0, "seed {seed}");
    }
}

/// The same as the first, and whoever lost his power never comes back.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_app_goes_on_though_most_of_its_disks_are_gone_for_ever() {
    let gone = SHIPPED.replace("for_s = 120\nwhat = \"power\"", "what = \"leave\"");
    let without_return = gone.split("[[sometimes]]\nwhat = \"line-ended\"").next().unwrap();
    let scenario = parsed(without_return);
    for seed in 1..=2 {
        let report = run(&scenario, seed);
        assert!(report.violations.is_empty(), "{}", report.to_text());
        assert!(count(&report, "apps_recovered") > 1);
        assert_eq!(count(&report, "notice_fenced"), 0, "nobody is there who could be");
    }
}

/// All machines under one law lose their power, and with them the majority of apps that are at home there.
fn france_goes(fork: bool, more: &str) -> Scenario {
    let text = format!(
        r#"
        name = "france-goes"
        duration_s = 150
        settle_s = 90
        [[population]]
        jurisdiction = "FR"
        operators = 3
        [[population]]
        jurisdiction = "DE"
        operators = 4
        [[app]]
        name = "guestbook"
        count = 4
        home = ["FR", "DE"]
        home_cut = "FR"
        [workload]
        clients = 1
        think_ms = 400
        [[fault]]
        at_s = 45
        for_s = 90
        what = "power"
        who = {{ jurisdiction = "FR" }}
        [[fault]]
        at_s = 60
        what = "recover-apps"
        fork = {fork}
        {more}"#
    );
    parsed(&text)
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn strangers_who_say_that_they_stand_in_a_jurisdiction_do_not_make_it_reachable() {
    let strangers = r#"
        [[population]]
        jurisdiction = "FR"
        operators = 4
        admitted = false
        [[liar]]
        who = { nodes = [7, 10] }
        what = "eclipse"
        target = { node = 3 }
        "#;
    let mut scenario = france_goes(false, strangers);
    scenario.fault[0].get_mut().who.nodes = Some([0, 2]);
    scenario.fault[1].get_mut().who.node = Some(3);
    let report = run(&scenario, 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
    assert!(count(&report, "recoveries_refused") > 0 && count(&report, "apps_recovered") == 0, "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn while_a_home_jurisdiction_is_unreachable_as_a_whole_only_a_fork_is_carried_out() {
    let waits = run(&france_goes(false, ""), 1);
    assert!(waits.violations.is_empty(), "{}", waits.to_text());
    assert!(count(&waits, "recoveries_refused") > 0);
    assert_eq!(count(&waits, "apps_recovered"), 0);

    let forks = run(&france_goes(true, ""), 1);
    assert!(forks.violations.is_empty(), "{}", forks.to_text());
    assert!(count(&forks, "apps_recovered") > 0);
    assert!(count(&forks, "notice_fenced") > 0, "those who come back stop");
    assert_eq!(count(&forks, "writes_of_ended_lines"), 0, "at once");
}

/// `thousand.toml`, seed 1: what was heard last of an app was the word of a voter who is gone, and the checker waited for a later one.
#[test]
fn an_app_is_counted_as_lost_whichever_of_its_voters_survives() {
    for gone in ["[0, 1]", "[1, 2]"] {
        let text = format!(
            r#"
            name = "two-of-three"
            duration_s = 30
            settle_s = 60
            population = [{{ jurisdiction = "FR", operators = 3 }}]
            app = [{{ name = "guestbook" }}]
            fault = [{{ at_s = 10, what = "leave", who = {{ nodes = {gone} }} }}]
            "#
        );
        let report = run(&parsed(&text), 1);
        assert!(report.violations.is_empty(), "{}", report.to_text());
        assert!(report.measures["apps_lost_with_their_majority"] > 0.99);
        let obituary = "app lost: of the 3 voters of guestbook went one at 10 s, one at 10 s";
        assert_eq!(report.remarks.get(obituary), Some(&1), "{:?}", report.remarks);
    }
}

/// The checker took the hosts of instances for members of the old line (`recover.toml`, seeds 501 and 525).
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn where_the_new_line_is_lost_too_the_old_one_ends_all_the_same() {
    let scenario = parsed(
        r#"
        name = "lost-twice"
        duration_s = 80
        settle_s = 60
        population = [{ jurisdiction = "FR", operators = 5 }]
        app = [{ name = "guestbook", count = 6, min = 3 }]
        workload = { clients = 1, think_ms = 1_000 }
        fault = [
            { at_s = 10, for_s = 60, what = "power", who = { nodes = [0, 1] } },
            { at_s = 25, what = "recover-apps" },
            { at_s = 60, what = "leave", who = { nodes = [2, 3] } },
            { at_s = 62, for_s = 8, what = "power", who = { node = 4 } },
        ]
        "#,
    );
    // In seed 3 the old line acknowledges a write before it hears of the new one: `docs/apps/recovery.md` says when it may.
    for seed in [2, 5] {
        let report = run(&scenario, seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
        assert_eq!(count(&report, "notice_fenced"), 2 * count(&report, "apps_recovered"));
        assert!(count(&report, "old_lines_described_of_lost_apps") > 0, "seed {seed} shows the case no more");
    }
}

/// The checker heard of a line only by the answer to its tenant, and took what a recovery may lose for lost.
#[test]
fn a_line_counts_that_begins_after_its_tenant_has_stopped_waiting() {
    let scenario = parsed(
        r#"
        name = "late-line"
        duration_s = 70
        population = [{ jurisdiction = "FR", operators = 3 }]
        app = [{ name = "guestbook" }]
        workload = { clients = 1, think_ms = 1_000 }
        disk = { sync_us = [400_000, 400_000] }
        fault = [
            { at_s = 10, for_s = 55, what = "power", who = { nodes = [0, 1] } },
            { at_s = 25, what = "recover-apps" },
            { at_s = 31, for_s = 20, what = "stall", who = { node = 2 } },
        ]
        "#,
    );
    let report = run(&scenario, 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
    assert_eq!((count(&report, "recoveries_refused"), count(&report, "apps_recovered")), (1, 1));
}

/// The earlier one had applied more, so its word outranked that of the line that stands: edges and hosts looked for the app where it was no more.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_line_that_is_recovered_on_both_sides_of_a_cut_goes_on_as_the_later_one_at_every_edge() {
    let scenario = shipped("recovered-twice");
    for seed in 1..=3 {
        let report = run(&scenario, seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
        assert_eq!(count(&report, "apps_recovered"), 2, "seed {seed}");
        let [ended, either, all] =
            ["writes_of_ended_lines", "writes_of_either_line", "writes_acknowledged"].map(|name| count(&report, name));
        assert!(
            ended > 0 && either * 20 < all,
            "seed {seed}: of {all} writes {ended} of the earlier line, {either} of either"
        );
    }
}

/// A node that had heard of the last line, and was then taken into another, stayed on that.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn lines_that_meet_one_after_the_other_become_one() {
    is_clean(&shipped("forked"), [8, 14, 18, 19]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn checkers_find_what_is_wrong_though_two_lines_took_writes() {
    // In a crowd some write is always done and not answered yet.
    let busy = r#"
        [[fault]]
        at_s = 160
        for_s = 30
        what = "crowd"
        times = 100
        [[fault]]
        at_s = 165
        for_s = 2
        what = "power"
        [[fault]]
        at_s = 185
        for_s = 2
        what = "power"
    "#;
    let scenario = shipped_with("recovered-twice", busy);
    is_clean(&scenario, [1]);
    for (bug, property) in [
        (Bug::ForgottenLine, Property::Fencing),
        (Bug::NewOpOnRetry, Property::ExactlyOnce),
        (Bug::CorruptDigest, Property::Agreement),
    ] {
        let (report, _) = run_with::<Node>(&scenario, 1, &Options { bug: Some(bug), ..Options::default() });
        assert!(report.violations.iter().any(|it| it.property == property), "{bug:?}: {}", report.to_text());
    }
}

#[test]
fn a_tenant_whose_node_dies_while_it_looks_asks_again() {
    let scenario = parsed(
        r#"
        name = "asks-again"
        duration_s = 90
        population = [{ jurisdiction = "FR", operators = 3 }]
        app = [{ name = "guestbook" }]
        workload = { clients = 1, think_ms = 1_000 }
        fault = [
            { at_s = 10, for_s = 75, what = "power", who = { nodes = [0, 1] } },
            { at_s = 25, what = "recover-apps" },
            { at_s = 26, for_s = 2, what = "crash", who = { node = 2 } },
        ]
        "#,
    );
    let report = run(&scenario, 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
    assert_eq!((count(&report, "requests_unanswered"), count(&report, "apps_recovered")), (1, 1));
}
