//! The dominance cap against `FR-1`, which has 60 % of the hardware at a tenth of the price.
use std::ops::RangeInclusive;

use bocage_simulator::{Report, Scenario, report::Holding, run};

use crate::common::{count, parsed};

/// The charter's default.
const CAP_PERCENT: u64 = 40;
const SEEDS: RangeInclusive<u64> = 1..=20;
const THREE_VOTERS: &str = "voters = 3, min = 2";
const ONE_INSTANCE: &str = "voters = 3, min = 1, max = 1";
const ONE_VOTER: &str = "voters = 1, min = 1, max = 1";

/// Numbers of apps.
const FULL: u32 = 40;
const QUICK: u32 = 10;

/// Lasts ten minutes.
fn market(apps: u32, small_operators: u32, app: &str, more: &str) -> Scenario {
    parsed(&format!(
        r#"name = "giant"
        duration_s = 540
        settle_s = 60
        population = [
            {{ jurisdiction = "FR", nodes = 12, sites = 3, price = 1 }},
            {{ jurisdiction = "FR", operators = {small_operators}, price = 10 }},
        ]
        app = [{{ name = "a", count = {apps}, home = ["FR"], {app} }}]
        workload = {{ think_ms = 60_000, keeps_edge = true }}
        {more}"#
    ))
}

/// The apps are placed among three operators, where no cap applies. Six more then join.
fn late_joiners(apps: u32, app: &str, more: &str) -> Scenario {
    let join = |at_s| format!("[[fault]]\nat_s = {at_s}\nwhat = \"join\"\nwho = {{ operator = \"FR-2\" }}\n");
    market(apps, 2, app, &format!("{more}\n{}", [10, 12, 14, 16, 18, 20].map(join).concat()))
}

fn liar(lie: &str) -> Scenario {
    parsed(&format!(
        r#"name = "liar"
        duration_s = 10
        settle_s = 45
        population = [
            {{ jurisdiction = "FR", nodes = 12, sites = 3, city = "Paris" }},
            {{ jurisdiction = "FR", operators = 8, city = "Paris" }},
        ]
        app = [{{ name = "a", count = 40, home = ["FR"], min = 2, max = 8 }}]
        workload = {{ think_ms = 10_000 }}
        liar = [{{ who = {{ operator = "FR-1" }}, what = "{lie}" }}]"#
    ))
}

/// Runs every seed before it fails, to show how many do.
#[track_caller]
fn holds(scenario: &Scenario, seeds: RangeInclusive<u64>, property: impl Fn(&Report) -> bool) {
    let reports = seeds.map(|seed| run(scenario, seed));
    let failed: Vec<_> = reports.filter(|report| !report.violations.is_empty() || !property(report)).collect();
    let seeds: Vec<_> = failed.iter().map(|report| (report.seed, report.operators.first())).collect();
    assert!(failed.is_empty(), "failed seeds: {seeds:?}\n{}", failed[0].to_text());
}

/// Whether any operator exceeds the cap by more than one placement.
fn exceeds(report: &Report, cap_percent: u64, of: fn(&Holding) -> u64) -> bool {
    let total: u64 = report.operators.iter().map(of).sum();
    assert!(total >= count(report, "apps_deployed"), "every app must be counted: {}", report.to_text());
    report.operators.iter().any(|holding| of(holding) > total * cap_percent / 100 + 1)
}

fn is_capped(report: &Report) -> bool {
    let kinds: [fn(&Holding) -> u64; 3] = [|it| it.votes, |it| it.leaders, |it| it.instances];
    !kinds.into_iter().any(|of| exceeds(report, CAP_PERCENT, of))
}

fn giant_dominates(report: &Report) -> bool {
    let largest = report.operators.iter().max_by_key(|it| it.instances);
    exceeds(report, CAP_PERCENT, |it| it.instances) && largest.is_some_and(|it| it.operator == "FR-1")
}

fn deploys_promptly(report: &Report) -> bool {
    report.measures["deploy_p50_ms"] < 5_000.0 && report.measures["deploy_max_ms"] < 30_000.0
}

/// Each case runs once with few apps, and in full with all seeds as a long test.
macro_rules! cases {
    ($($name:ident: $scenario:expr, $property:expr;)*) => {$(
        mod $name {
            use super::*;

            const SCENARIO: fn(u32) -> Scenario = $scenario;

            #[test]
            fn in_one_seed() {
                holds(&SCENARIO(QUICK), 1..=1, $property);
            }

            #[test]
            #[cfg_attr(debug_assertions, ignore = "long: run with --release")]
            fn in_twenty_seeds() {
                holds(&SCENARIO(FULL), SEEDS, $property);
            }
        }
    )*};
}

const CAP_OFF: &str = "knobs.dominance_cap_percent = 100";

cases! {
    three_voter_apps_are_capped: |apps| market(apps, 8, THREE_VOTERS, ""), is_capped;
    one_instance_apps_are_capped: |apps| market(apps, 8, ONE_INSTANCE, ""), is_capped;
    one_voter_apps_are_capped: |apps| market(apps, 8, ONE_VOTER, ""), is_capped;
    without_the_cap_the_giant_dominates: |apps| market(apps, 8, ONE_INSTANCE, CAP_OFF), giant_dominates;
    excess_moves_to_late_joiners: |apps| late_joiners(apps, ONE_VOTER, ""), is_capped;
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn excess_of_three_voter_apps_moves_to_late_joiners() {
    holds(&late_joiners(FULL, ONE_INSTANCE, ""), SEEDS, is_capped);
}

/// The control for the late joiners: there is an excess, and only the cap moves it.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn without_the_cap_excess_stays() {
    for app in [ONE_VOTER, ONE_INSTANCE] {
        holds(&late_joiners(FULL, app, CAP_OFF), 1..=3, giant_dominates);
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_looser_cap_binds_at_its_own_value() {
    let scenario = market(FULL, 8, ONE_VOTER, "knobs.dominance_cap_percent = 60");
    holds(&scenario, 1..=3, |report| giant_dominates(report) && !exceeds(report, 60, |it| it.instances));
}

#[test]
fn false_capacity_does_not_stall_deploys() {
    holds(&liar("false-capacity"), 3..=3, deploys_promptly);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_operator_that_refuses_work_is_passed_over_in_twenty_seeds() {
    for lie in ["false-capacity", "free-ride"] {
        holds(&liar(lie), SEEDS, deploys_promptly);
    }
}
