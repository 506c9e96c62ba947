//! Faults do what the scenario says, however they overlap, and results say what they did.
use bocage_protocol::node::Node;
use bocage_simulator::{Options, Property, Scenario, View, measure, replay_run, results::Row, run};

use crate::common::{count, fault, five, parsed, violates};

const DE: &str = "who = { jurisdiction = \"DE\" }";

/// Of the two in DE.
const LAST: &str = "who = { node = 4 }";

fn rows(scenario: &Scenario) -> Vec<Row> {
    let measured = measure::<Node>(scenario, 1, &Options::default());
    assert_eq!(measured.report.violations, [], "{}", measured.report.to_text());
    measured.rows
}

/// The most nodes that ran in DE within these seconds.
fn most_in_de(rows: &[Row], seconds: std::ops::Range<f64>) -> f64 {
    let is_meant = |row: &&Row| row.measure == "live_nodes" && row.jurisdiction.as_deref() == Some("DE");
    rows.iter().filter(is_meant).filter(|row| seconds.contains(&row.time_s)).map(|row| row.value).fold(-1.0, f64::max)
}

#[test]
fn a_node_that_is_down_when_a_fault_begins_does_not_escape_it() {
    let crashed = fault(3, 10, "crash", LAST);
    for (what, after) in [
        (fault(5, 40, "power", DE), 2.0),
        (fault(5, 40, "blackout", &format!("battery_s = [0, 0]\n{DE}")), 2.0),
        (fault(5, 40, "fire", DE), 0.0),
        (format!("[[fault]]\nat_s = 5\nwhat = \"leave\"\n{DE}\n"), 0.0),
    ] {
        let rows = rows(&five(60, &format!("{crashed}{what}")));
        assert_eq!([most_in_de(&rows, 6.0..45.0), most_in_de(&rows, 50.0..60.0)], [0.0, after], "{what}");
        assert_eq!(rows.iter().filter(|row| row.measure == "death").count(), 2, "nobody dies twice: {what}");
    }
}

#[test]
fn a_newcomer_has_power_when_its_place_has() {
    let replaced = format!("[[fault]]\nat_s = 10\nwhat = \"replace\"\n{LAST}\n");
    let rows = rows(&five(60, &format!("{}{replaced}", fault(5, 40, "power", DE))));
    assert_eq!([most_in_de(&rows, 6.0..45.0), most_in_de(&rows, 50.0..60.0)], [0.0, 2.0]);
    let on_battery = fault(5, 40, "blackout", &format!("battery_s = [20, 20]\n{DE}"));
    let rows = self::rows(&five(60, &format!("{on_battery}{replaced}")));
    assert_eq!([14.0..25.0, 26.0..45.0, 50.0..60.0].map(|seconds| most_in_de(&rows, seconds)), [2.0, 0.0, 2.0]);
}

#[test]
fn a_short_stall_does_not_end_a_long_one() {
    let scenario = five(60, &format!("{}{}", fault(5, 50, "stall", LAST), fault(10, 2, "stall", LAST)));
    let heard_until = |until_s: f64| {
        let replayed = replay_run(&scenario, 1, View { until_s: Some(until_s), node: Some(4), ..View::default() })
            .expect("they are whole nodes");
        replayed.frames.iter().filter(|frame| frame.to == 4).map(|frame| frame.at_s).fold(0.0, f64::max)
    };
    let stood = run(&scenario, 1).stood_s.expect("the mesh stands");
    assert!((stood..=stood + 5.0).contains(&heard_until(stood + 40.0)));
}

#[test]
fn a_short_ailment_does_not_end_a_long_one() {
    for (what, rest) in [("slow", "slow_us = 1_000"), ("throttle", "mbit = 1")] {
        let of_last = format!("{rest}\n{LAST}");
        let long = fault(5, 50, what, &of_last);
        let touched = |faults: &str| run(&five(60, faults), 1).faults[0].touched;
        let (alone, with_another) = (touched(&long), touched(&format!("{long}{}", fault(7, 2, what, &of_last))));
        assert!(alone > 20 && with_another * 10 > alone * 8, "{what}: {alone} and {with_another}");
    }
}

#[test]
fn a_fault_that_nobody_feels_fails_the_run() {
    let one_site = "name = \"one\"\nduration_s = 20\npopulation = [{ jurisdiction = \"FR\", nodes = 3 }]\n";
    for (idle, said) in [
        (five(20, &fault(5, 1, "loss", &format!("per_mille = 1\n{LAST}"))), "Loss"),
        (five(20, &fault(5, 10, "disk-full", "")), "lower disk.segment_kib"),
        (parsed(&format!("{one_site}{}", fault(5, 10, "throttle", "mbit = 1"))), "Throttle"),
        (five(20, "[churn]\nmodel = \"planetlab-2005\"\n"), "churn"),
    ] {
        let report = run(&idle, 1);
        assert!(violates(&report, Property::Fault) && report.violations[0].what.contains(said), "{}", report.to_text());
        assert_eq!(count(&report, "deaths_known"), 0, "and it harms nobody");
    }
}

#[test]
fn rows_say_which_fault_began_and_healed_when_and_all_that_it_touched() {
    let faults = [
        fault(5, 40, "crash", LAST),
        fault(10, 5, "crash", "who = { node = 3 }"),
        fault(20, 9, "blackout", "battery_s = [1, 2]\nwho = { node = 0 }"),
        "[[fault]]\nat_s = 30\nwhat = \"stall\"\nwho = { node = 1 }\n".into(),
        "[[fault]]\nat_s = 50\nwhat = \"leave\"\nwho = { node = 2 }\n".into(),
    ];
    let rows = rows(&five(60, &faults.concat()));
    let of = |number: usize| -> Vec<(f64, f64)> {
        let name = format!("fault.{number}");
        rows.iter().filter(|row| row.by.as_deref() == Some(&name)).map(|row| (row.time_s, row.value)).collect()
    };
    let expected = [
        vec![(5.0, 1.0), (45.0, 1.0)],
        vec![(10.0, 1.0), (15.0, 1.0)],
        vec![(20.0, 1.0), (29.0, 1.0)],
        vec![(30.0, 1.0), (35.0, 1.0)],
        vec![(50.0, 1.0)],
    ];
    assert_eq!([0, 1, 2, 3, 4].map(of), expected);
}

/// It never heard that its dial had failed, and so never dialled again (hunts, seed 10).
#[test]
fn a_dial_that_fails_while_its_node_stands_still_has_failed_when_it_goes_on() {
    let stalls: String = (1..8).map(|turn| fault(turn * 7, 4, "stall", "who = { nodes = [0, 3] }")).collect();
    let report = run(&five(60, &format!("[[fault]]\nat_s = 1\nwhat = \"leave\"\n{LAST}\n{stalls}")), 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
}

/// It drained for ever, and the app lacked an instance (hunts, seed 2439).
#[test]
fn a_drain_that_ends_while_its_node_is_down_is_over_when_it_starts() {
    let faults = fault(5, 10, "drain", LAST) + &fault(10, 10, "crash", LAST);
    let report = run(&five(60, &format!("[[app]]\nname = \"everywhere\"\nmin = 5\n{faults}")), 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
}

/// Both failures came when the stall was over, and the first was taken for the second: the node dialled for ever.
#[test]
fn a_dial_fails_though_one_of_an_earlier_process_fails_with_it() {
    let scenario = parsed(
        r#"name = "five"
        duration_s = 30
        settle_s = 120
        population = [{ jurisdiction = "FR", operators = 5 }]
        fault = [
            { at_s = 2, what = "leave", who = { node = 0 } },
            { at_s = 2, for_s = 20, what = "cut", who = { node = 4 } },
            { at_s = 3, for_s = 1, what = "crash", who = { node = 4 } },
            { at_s = 5, for_s = 1, what = "crash", who = { node = 4 } },
            { at_s = 7, for_s = 4, what = "stall", who = { node = 4 } },
        ]"#,
    );
    let report = run(&scenario, 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
}

/// It ran on as the half node that the daemon never is, and its apps refused their clients until their leases were over.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_process_ends_with_its_disk_and_its_apps_go_on_elsewhere() {
    let apps = "[[app]]\nname = \"shop\"\ncount = 10\n";
    let report = run(&five(40, &(fault(5, 20, "fail-sync", LAST) + apps)), 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
    assert!(count(&report, "processes_ended_by_their_disks") > 1, "{}", report.to_text());
    assert!(report.measures["write_max_ms"] < 5_000.0, "{}", report.to_text());
}

/// It had said that the drain was over, and did not know after its restart.
#[test]
fn a_drain_whose_end_a_disk_did_not_keep_is_ended_again() {
    let scenario = five(30, &(fault(5, 10, "drain", LAST) + &fault(14, 6, "fail-sync", LAST)));
    for seed in 1..5 {
        let drains = |until_s| {
            let node = replay_run(&scenario, seed, View { until_s, node: Some(4), ..View::default() })
                .expect("they are whole nodes")
                .node;
            node.expect("it is there").status.contains("draining: Some")
        };
        assert_eq!([drains(Some(20.0)), drains(None)], [true, false], "seed {seed}");
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_rare_state_of_the_protocol_that_is_declared_must_be_reached() {
    let asked = "[[app]]\nname = \"guestbook\"\nvoters = 5\n[[sometimes]]\nwhat = \"member-wiped\"\n";
    assert!(violates(&run(&five(60, asked), 1), Property::Sometimes));
    let wipes = fault(5, 1, "wipe", LAST) + &fault(35, 1, "wipe", "who = { node = 0 }");
    let report = run(&five(60, &format!("{asked}{wipes}")), 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
    let wrong = Scenario::parse("name = \"a\"\nsometimes = [{ what = \"member-wipd\" }]").expect_err("it is misspelt");
    assert!(wrong.to_string().contains("did you mean \"member-wiped\"?"), "{wrong}");
}

/// Bindings that were signed meanwhile were dated ahead, and an edge that started found no app until that time had come (hunts, seed 18963).
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn apps_are_found_after_all_clocks_were_set_ahead_and_back() {
    let scenario = parsed(
        r#"name = "summer-time"
        duration_s = 150
        population = [{ jurisdiction = "FR", operators = 8 }]
        app = [{ name = "guestbook", count = 4 }]
        workload = { clients = 1, think_ms = 2000 }
        fault = [
            { at_s = 10, for_s = 40, what = "clock-jump", by_ms = 7200000 },
            { at_s = 20, for_s = 1, what = "crash" },
            { at_s = 70, for_s = 1, what = "crash", who = { node = 7 } },
        ]"#,
    );
    for seed in 1..=4 {
        let report = run(&scenario, seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
        assert_eq!(report.counts.get("refused_not_found"), None, "seed {seed}: {}", report.to_text());
    }
}

/// Serials of renewals begin at the time of day, so the cell took none of the second start's, and ended every lease.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn hosts_that_started_while_all_clocks_were_ahead_keep_their_leases_when_they_start_again() {
    let scenario = parsed(
        r#"name = "twice"
        duration_s = 150
        population = [{ jurisdiction = "FR", operators = 8 }]
        app = [{ name = "guestbook", count = 4 }]
        workload = { clients = 1, think_ms = 2000 }
        fault = [
            { at_s = 10, for_s = 40, what = "clock-jump", by_ms = 7200000 },
            { at_s = 20, for_s = 1, what = "crash" },
            { at_s = 70, for_s = 1, what = "crash" },
        ]"#,
    );
    for seed in 1..=4 {
        let report = run(&scenario, seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
        assert_eq!(count(&report, "instances_started"), 4 * 3, "once for each start: {}", report.to_text());
    }
}
