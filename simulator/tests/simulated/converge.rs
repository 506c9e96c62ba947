//! Converging stores on both sides of a cut, with deaths and wrong clocks: all members come to the same, and nothing is lost.
use bocage_simulator::run;

use crate::common::{count, is_clean, parsed, shipped};

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn both_sides_of_a_cut_write_and_come_to_the_same() {
    let scenario = shipped("converge");
    for seed in 1..=3 {
        let report = run(&scenario, seed);
        assert!(report.violations.is_empty(), "{}", report.to_text());
        let (begun, acknowledged) =
            (count(&report, "shared_writes_begun"), count(&report, "shared_writes_acknowledged"));
        assert!(acknowledged * 10 > begun * 9, "{acknowledged} of {begun} were acknowledged");
    }
}

/// Whoever took what came after a lost frame held it alone for ever, once its writer was gone.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn members_come_to_the_same_though_a_writer_is_lost_amid_lost_frames() {
    let scenario = parsed(
        r#"name = "gap"
        duration_s = 60
        settle_s = 120
        population = [{ jurisdiction = "FR", operators = 6 }]
        app = [{ name = "visits", count = 4, min = 5, converging = true }]
        workload = { clients = 2, think_ms = 200, reads_per_mille = 0 }
        fault = [
            { at_s = 10, for_s = 30, what = "loss", per_mille = 600 },
            { at_s = 14, what = "leave", who = { any = 1 } },
        ]"#,
    );
    is_clean(&scenario, 1..=4);
}

/// Every seed that was looked at: `cargo test --release -p bocage-simulator --test simulated -- converge:: --ignored`.
#[test]
#[ignore = "twenty seeds take a while"]
fn twenty_seeds_come_to_the_same() {
    let scenario = shipped("converge");
    for seed in 1..=20 {
        let report = run(&scenario, seed);
        println!("seed {seed}: {} shared writes", count(&report, "shared_writes_acknowledged"));
        assert!(report.violations.is_empty(), "{}", report.to_text());
    }
}
