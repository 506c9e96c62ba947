//! Who belongs: hosters who come by invite, one who is voted out, and strangers who only link.
use bocage_protocol::node::Node;
use bocage_simulator::{Bug, Options, Property, Scenario, run, run_with};

use crate::common::{count, is_clean, parsed, shipped, violates};

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn hosters_come_and_one_is_voted_out_while_the_mesh_is_cut_and_all_count_the_same() {
    is_clean(&shipped("newcomers"), 1..=4);
}

const FOUR: &str = "name = \"four\"\nduration_s = 40\npopulation = [{ jurisdiction = \"FR\", operators = 4 }]\n";

fn four(faults: &str) -> Scenario {
    parsed(&format!("{FOUR}fault = [{faults}]"))
}

#[test]
fn an_exclusion_that_lacks_a_ballot_is_found() {
    let scenario = four(r#"{ at_s = 5, what = "exclude", who = { node = 3 } }"#);
    is_clean(&scenario, [1]);
    let (report, _) = run_with::<Node>(&scenario, 1, &Options { bug: Some(Bug::LostBallot), ..Options::default() });
    assert!(violates(&report, Property::Roll) && violates(&report, Property::Keys), "{}", report.to_text());
}

/// Nobody called them down, so their votes moved after five minutes: by then the third was gone too.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn apps_outlive_hosters_who_are_voted_out_one_after_the_other() {
    let text = r#"name = "outcasts"
        duration_s = 300
        population = [{ jurisdiction = "FR", operators = 7 }]
        app = [{ name = "guestbook", count = 6 }]
        workload = { clients = 1, think_ms = 200_000 }
        fault = [
            { at_s = 100, what = "exclude", who = { node = 0 } },
            { at_s = 130, what = "exclude", who = { node = 1 } },
            { at_s = 160, what = "exclude", who = { node = 2 } },
            { at_s = 190, what = "exclude", who = { node = 3 } },
        ]
        expect = [{ measure = "apps_lost_with_their_majority", at_most = 0 }]"#;
    is_clean(&parsed(text), 1..=3);
}

/// They were taken to be behind a cut, for ever.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn copies_away_leave_hosters_who_are_voted_out() {
    let text = r#"name = "copies"
        duration_s = 200
        population = [{ jurisdiction = "FR", operators = 3 }, { jurisdiction = "DE" }]
        app = [{ name = "guestbook", count = 3, home = ["FR"], away = ["DE"] }]
        workload = { clients = 1, think_ms = 200_000 }
        fault = [
            { at_s = 40, what = "join", who = { node = 3 } },
            { at_s = 120, what = "exclude", who = { node = 3 } },
        ]"#;
    for seed in 1..=3 {
        let report = run(&parsed(text), seed);
        assert_eq!(report.violations, [], "{}", report.to_text());
        assert_eq!(count(&report, "replicas_repaired"), 6, "each app has had two copies: {}", report.to_text());
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn hosters_who_came_under_later_charters_take_the_founders_votes_over() {
    is_clean(&shipped("generations"), 1..=4);
}

#[test]
fn an_amendment_that_lacks_a_ballot_is_found() {
    let scenario = four(r#"{ at_s = 5, what = "amend", who = { any = 2 } }"#);
    is_clean(&scenario, [1]);
    let (report, _) = run_with::<Node>(&scenario, 1, &Options { bug: Some(Bug::LostBallot), ..Options::default() });
    assert!(violates(&report, Property::Roll), "{}", report.to_text());
}

#[test]
fn ballots_outlive_a_loss_of_power_in_the_same_moment() {
    let faults = r#"{ at_s = 5, what = "exclude", who = { node = 3 } }, { at_s = 5, for_s = 1, what = "power" }"#;
    is_clean(&four(faults), 1..=4);
}

#[test]
fn a_newcomer_has_the_next_number_and_name_and_may_be_befallen_like_anybody() {
    let faults =
        r#"{ at_s = 1, what = "join" }, { at_s = 9, for_s = 1, what = "wipe", who = { node = 4, operator = "FR-5" } }"#;
    let report = run(&four(faults), 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
    assert_eq!((count(&report, "newcomers_admitted"), count(&report, "nodes_running")), (1, 5));
    assert!(report.measures["admitted_max_ms"] < 2_000.0, "{}", report.to_text());
}

#[test]
fn joins_that_cannot_be_are_refused_where_they_stand() {
    let join = r#"{ at_s = 1, what = "join" },"#;
    for (text, expected) in [
        (format!("{FOUR}fault = [{}]", join.repeat(25)), "admits 24 operators a day"),
        (format!("{}fault = [{join}]", FOUR.replace("= 4 ", "= 49 ")), "absent_founders"),
        (format!("{FOUR}start = \"warm\"\nfault = [{join}]"), "omit start"),
        (format!("{FOUR}fault = [{{ at_s = 1, what = \"join\", who = {{ any = 2 }} }}]"), "adds one operator"),
    ] {
        let said = Scenario::parse(&text).expect_err(&text).to_string();
        assert!(said.contains("line 4") && said.contains(expected), "{said}");
    }
}

/// They were all admitted at once, and the charter had the forty-ninth wait until the day after the run.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn absent_founders_have_admitted_more_than_a_charter_has_electors() {
    let text = r#"name = "many"
        duration_s = 1
        settle_s = 30
        absent_founders = 3
        population = [{ jurisdiction = "FR", operators = 52 }]"#;
    is_clean(&parsed(text), [1]);
}

/// They were drawn to watch from abroad, and watched nothing: no death was ever known in a small jurisdiction.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn strangers_under_a_law_of_their_own_are_nobodys_observers() {
    let text = r#"name = "abroad"
        duration_s = 60
        settle_s = 45
        population = [
            { jurisdiction = "FR" },
            { jurisdiction = "DE", operators = 3 },
            { jurisdiction = "BE" },
            { jurisdiction = "BR", operators = 20, admitted = false },
        ]
        app = [{ name = "guestbook", count = 3 }]
        liar = [{ what = "sybil", who = { jurisdiction = "BR" } }]
        fault = [{ at_s = 30, what = "leave", who = { node = 0 } }]
        sometimes = [{ what = "node-called-down" }, { what = "replica-repaired" }]"#;
    is_clean(&parsed(text), 1..=2);
}
