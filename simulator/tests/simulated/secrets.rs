//! Secrets in a world where nodes die for good and others take over: no instance starts without those that its tenant set, and
//! in the end all who hold an app have its data key, and nobody else.
use bocage_simulator::{Scenario, run};

use crate::common::{self, fault, parsed};

fn scenario() -> Scenario {
    let text = r#"
        name = "secrets"
        duration_s = 90
        settle_s = 60
        [[population]]
        jurisdiction = "FR"
        operators = 7
        [[app]]
        name = "guestbook"
        count = 2
        min = 2
        secrets = true
        [workload]
        clients = 1
        think_ms = 500
    "#;
    let faults = [
        fault(22, 40, "crash", "who = { node = 0 }"),
        fault(24, 30, "crash", "who = { node = 1 }"),
        fault(60, 25, "crash", "who = { node = 2 }"),
        fault(66, 6, "cut", "who = { node = 3 }"),
    ];
    parsed(&(text.to_owned() + &faults.concat()))
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn who_takes_over_starts_with_the_secrets_and_who_is_gone_loses_their_key() {
    let (mut wrapped, mut rotated, mut started) = (0, 0, 0);
    for seed in 0..6 {
        let report = run(&scenario(), seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
        let count = |name: &str| common::count(&report, name);
        assert!(count("secrets_set") > 4, "seed {seed}: {}", report.to_text());
        let sealed = count("data_keys_wrapped") + count("data_keys_rotated");
        assert!(sealed < 60, "seed {seed}: holders do what is due once, not {sealed} times");
        wrapped += count("data_keys_wrapped");
        rotated += count("data_keys_rotated");
        started += count("starts_with_secrets");
    }
    println!("six worlds: {wrapped} keys wrapped for newcomers, {rotated} replaced, {started} starts with secrets");
    assert!(wrapped > 0 && rotated > 0 && started > 10);
}
