//! Prices and machine sizes reach the planner, and results name who hosts what.
use bocage_protocol::node::Node;
use bocage_simulator::{Options, measure, results::Measured};

use crate::common::{count, parsed};

/// Four one-voter apps without a cap. `FR-1` is described by `first`.
fn market(first: &str, more: &str) -> Measured {
    let scenario = parsed(&format!(
        "name = 'market'
        duration_s = 20
        settle_s = 45
        population = [{{ jurisdiction = 'FR', {first} }}, {{ jurisdiction = 'FR', operators = 3, price = 10 }}]
        app = [{{ name = 'a', count = 4, voters = 1 }}]
        workload.think_ms = 8_000
        knobs.dominance_cap_percent = 100
        {more}"
    ));
    let measured = measure::<Node>(&scenario, 1, &Options::default());
    assert_eq!(measured.report.violations, []);
    measured
}

#[test]
fn the_cheapest_operator_gets_the_work_and_rows_name_it() {
    let Measured { report, rows, .. } = market("price = 0.5", "");
    for kind in ["vote", "leader", "instance"] {
        assert!(report.measures[&*format!("largest_{kind}_share_percent")] > 99.9, "{}", report.to_text());
    }
    // A replica and an instance take 0.12 cores, 80 MiB of memory and 256 MiB of disk.
    let each = 0.12 + 0.3 * 80.0 / 1_024.0 + 0.005 / 4.0;
    assert!((report.measures["cost_cents_per_hour"] - 4.0 * 0.5 * each).abs() < 0.001);
    let last = |measure: &str| rows.iter().rfind(|row| row.measure == measure).unwrap();
    assert_eq!((last("held").operator.as_deref(), last("held").value), (Some("FR-1"), 4.0));
    assert_eq!(last("largest_share").operator.as_deref(), Some("FR-1"));
    assert_eq!(last("sent_bytes").operator.as_deref(), Some("FR-4"));
    assert_eq!(last("app_availability").app.as_deref(), Some("a-4"));
    assert!(last("operation_ms").app.is_some());
}

#[test]
fn a_small_machine_takes_only_what_fits() {
    for size in ["cores = 0.01", "memory_gib = 0.01", "disk_gib = 0.1"] {
        let held = market(size, "").report.operators;
        assert_eq!(held.iter().filter(|it| it.operator != "FR-1").map(|it| it.votes).sum::<u64>(), 4, "{size}");
    }
}

/// The `roll` check requires every member to know the newest charter.
#[test]
fn the_cap_knob_combines_with_other_governance() {
    let more = "absent_founders = 3\nfault = [{ at_s = 1, what = 'join' }, { at_s = 15, what = 'amend' }]";
    assert_eq!(count(&market("price = 1", more).report, "newcomers_admitted"), 1);
}
