//! Bugs planted into the protocol itself: for each, an experiment that is well without it, and the checkers that must find it
//! there. `cargo test --release -p bocage-simulator --features planted --test simulated planted::`
use crate::common::{fault, ground};
use bocage_protocol::{node::Node, planted::Planted};
use bocage_simulator::{Bug, Options, Property, Report, Scenario, Violation, run_with};

/// Seeds looked at for each bug. In all of them the protocol without it is well.
const SEEDS: std::ops::Range<u64> = 1..13;

/// Every few seconds somebody is struck.
fn storm(what: &str, for_s: u64, who: &str) -> String {
    (1..10).map(|n| fault(n * 6, for_s, what, who)).collect()
}

fn ran(scenario: &Scenario, seed: u64, bug: Option<Planted>) -> Report {
    run_with::<Node>(scenario, seed, &Options { bug: bug.map(Bug::Protocol), ..Options::default() }).0
}

/// In how many seeds one of these properties is violated with the bug, when `more` befalls its ground; without it nothing is.
fn caught(bug: Planted, more: &str, by: &[Property]) {
    caught_by(bug, more, |violation| by.contains(&violation.property));
}

/// The same, for one of the checks that share a property.
fn caught_by(bug: Planted, more: &str, check: impl Fn(&Violation) -> bool) {
    let scenario = &ground(bug, more);
    let mut found = 0;
    for seed in SEEDS {
        let well = ran(scenario, seed, None);
        assert_eq!(well.violations, [], "without a bug, seed {seed}: {}", well.to_text());
        let report = ran(scenario, seed, Some(bug));
        found += usize::from(report.violations.iter().any(&check));
    }
    println!("{bug:?}: found in {found} of {} seeds", SEEDS.end - SEEDS.start);
    assert!(found > 0, "{bug:?} was not found");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_sync_that_was_left_out() {
    let power = storm("power", 2, "");
    caught(Planted::SkippedSync, &power, &[Property::ExactlyOnce, Property::Agreement, Property::Convergence]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_answer_before_its_write_is_durable() {
    let power = storm("power", 2, "");
    caught(Planted::HastyAnswer, &power, &[Property::ExactlyOnce, Property::Agreement, Property::Crash]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn two_votes_in_one_term() {
    // Who start together campaign together.
    let power = storm("power", 1, "");
    caught(Planted::DoubleVote, &power, &[Property::Agreement, Property::ExactlyOnce]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_stale_read() {
    caught(Planted::StaleRead, &storm("cut", 4, "who = { any = 1 }"), &[Property::ExactlyOnce]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_write_by_somebody_else() {
    caught(Planted::UnsignedCommand, "", &[Property::ExactlyOnce]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_write_under_a_lease_that_ended() {
    caught(Planted::ForgottenFence, &storm("stall", 10, "who = { any = 1 }"), &[Property::Fencing]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_clock_read_while_applying() {
    caught(Planted::ClockAtApply, "", &[Property::Agreement]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_retry_that_is_applied_again() {
    caught(Planted::LostSession, &storm("crash", 1, "who = { any = 1 }"), &[Property::ExactlyOnce]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn one_voice_that_evicts() {
    caught(Planted::OneVoice, "", &[Property::Eviction]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_proof_that_is_not_kept() {
    caught(Planted::ForgottenProof, "", &[Property::Attribution]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn neighbours_that_compare_nothing() {
    let cut = fault(8, 30, "cut", "who = { any = 5 }");
    let replaced =
        [12, 18].map(|at_s| format!("[[fault]]\nat_s = {at_s}\nwhat = \"replace\"\nwho = {{ any = 1 }}\n")).concat();
    caught(Planted::NoRepair, &format!("{cut}{replaced}"), &[Property::Convergence]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_lease_that_its_host_never_looks_for() {
    caught(Planted::UnseenLease, "[churn]\nreplaced_per_mille = 500\n", &[Property::Convergence]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn counts_of_one_writer_that_are_added_up() {
    let cut = fault(10, 30, "cut", "who = { jurisdiction = \"DE\" }");
    caught(Planted::SummedCounter, &cut, &[Property::Converge]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_line_that_has_ended_and_goes_on() {
    caught(Planted::UnfencedLine, "", &[Property::ExactlyOnce, Property::Fencing, Property::Convergence]);
}

#[test]
fn the_earlier_of_two_lines_of_one_number_that_goes_on() {
    // A report holds a hundred violations, and one of these is found in the very end.
    let mut scenario = crate::common::shipped("recovered-twice");
    (scenario.check.availability, scenario.workload.think_ms) = (false, 8_000);
    let report = ran(&scenario, 1, Some(Planted::UnfencedLine));
    for said in ["on an earlier line 2", "a line 2 that has ended took a write"] {
        assert!(report.violations.iter().any(|it| it.what.contains(said)), "{said}: {}", report.to_text());
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_call_without_a_deadline() {
    caught(Planted::ForgottenCall, &storm("crash", 1, "who = { any = 1 }"), &[Property::Always]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_link_that_is_wanted_for_ever() {
    caught(Planted::EndlessErrand, "", &[Property::Eventually]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_voter_that_follows_no_heir() {
    caught_by(Planted::UnheededHeirs, "", |violation| violation.what.contains("a member that is linked catches up"));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_log_with_a_gap() {
    // Who was away gets several entries at once.
    let cuts = storm("cut", 2, "who = { any = 1 }");
    caught_by(Planted::SkippedEntry, &cuts, |violation| violation.what.contains("though its disk is well"));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_newcomer_whom_nobody_admitted() {
    let hostile = ground(Planted::ServileLeader, "");
    // A leader that proposes what its accomplices hand it gets nobody past the replicas.
    for seed in SEEDS {
        let report = ran(&hostile, seed, Some(Planted::ServileLeader));
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
        assert!(report.liars[0].touched > 0, "seed {seed}");
    }
    caught(Planted::OpenDoor, "", &[Property::Strangers]);
}
