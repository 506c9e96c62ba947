//! Availability by app and client country.
use bocage_simulator::{Report, run};

use crate::common::{fault, five};

/// An app at home in France, and a fault for the second half of the run.
fn during(what: &str, country: &str, workload: &str) -> Report {
    let fault = fault(30, 30, what, &format!("who = {{ jurisdiction = '{country}' }}"));
    let report = run(&five(60, &format!("[[app]]\nname = 'shop'\nhome = ['FR']\n[workload]\n{workload}\n{fault}")), 1);
    assert_eq!(report.violations, []);
    report
}

fn from(report: &Report, country: &str) -> f64 {
    report.availability.iter().find(|it| it.app == "shop" && it.country == country).unwrap().percent
}

#[test]
fn a_partition_costs_only_the_clients_beyond_it() {
    let report = during("cut", "DE", "countries = ['FR', 'DE']");
    let (home, abroad) = (from(&report, "FR"), from(&report, "DE"));
    assert!(home > 99.0 && (50.0..56.0).contains(&abroad), "{}", report.to_text());
    assert!((report.measures["availability_percent"] - f64::midpoint(home, abroad)).abs() < 0.01);
    assert!((report.measures["home_availability_percent"] - home).abs() < 0.01);
}

#[test]
fn a_roaming_clients_wait_abroad_is_not_charged_to_the_home_edges() {
    let report = during("cut", "DE", "clients = 3");
    assert!(from(&report, "FR") > 99.0 && from(&report, "DE") < 70.0, "{}", report.to_text());
}

#[test]
fn clients_use_foreign_edges_when_their_own_are_down() {
    let report = during("power", "DE", "countries = ['DE']");
    assert!(report.availability.len() == 1 && from(&report, "DE") > 95.0, "{}", report.to_text());
}
