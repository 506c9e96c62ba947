//! Cells that sleep for so long that they leave memory, in a world of faults.
use bocage_simulator::run;

use crate::common::{count, five, shipped};

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn cells_on_disk_only_keep_all_promises_and_come_back_when_they_are_needed() {
    let scenario = shipped("sleepers");
    for seed in 0..10 {
        let report = run(&scenario, seed);
        assert!(report.violations.is_empty(), "seed {seed}: {}", report.to_text());
        assert!(report.counts["replicas_loaded"] > 200, "seed {seed}: {}", report.to_text());
        assert!(report.counts["writes_acknowledged"] > 40, "seed {seed}: {}", report.to_text());
    }
}

#[test]
fn an_app_that_is_asked_every_few_seconds_is_not_read_from_disk_for_each_request() {
    let loads_by_writes = |think_ms: u64| {
        let workload = format!("[[app]]\nname = \"guestbook\"\n[workload]\nthink_ms = {think_ms}\nreads_per_mille = 0");
        let report = run(&five(600, &workload), 1);
        assert!(report.violations.is_empty(), "{}", report.to_text());
        (count(&report, "replicas_loaded"), count(&report, "writes_acknowledged"))
    };
    let (often, seldom) = (loads_by_writes(10_000), loads_by_writes(100_000));
    assert!(often.0 * 5 < often.1 && seldom.0 > seldom.1, "{often:?} and {seldom:?}");
}
