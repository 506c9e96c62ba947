//! Whole nodes on their stores in a world of faults. Every seed here is a run that must pass, and every planted bug one
//! that must not.
use bocage_protocol::node::Node;
use bocage_simulator::{Bug, Options, Property, Report, Scenario, run, run_with};

use crate::common::{self, fault, is_clean, parsed, shipped, violates};

/// Five nodes in two jurisdictions, two apps, short; `more` befalls them.
fn five(more: &str) -> Scenario {
    five_for(40, more)
}

/// The same, for so many seconds.
fn five_for(duration_s: u32, more: &str) -> Scenario {
    let apps = r#"
        [[app]]
        name = "guestbook"
        home = ["FR"]
        [[app]]
        name = "ledger"
        home = ["FR"]
        [workload]
        clients = 2
        think_ms = 200
    "#;
    common::five(duration_s, &format!("{apps}{more}"))
}

/// Seven hosters under one law and one app, for so many seconds.
fn seven_for(duration_s: u32, workload: &str, more: &str) -> Scenario {
    let text = format!(
        r#"
        name = "seven"
        duration_s = {duration_s}
        settle_s = 60
        [[population]]
        jurisdiction = "FR"
        operators = 7
        [[app]]
        name = "guestbook"
        home = ["FR"]
        [workload]
        {workload}
        {more}"#
    );
    parsed(&text)
}

const POWER: &str = r#"
    [[fault]]
    at_s = 10
    for_s = 3
    what = "power"
    [[fault]]
    at_s = 25
    for_s = 3
    what = "power"
    who = { jurisdiction = "FR" }
"#;

fn planted(scenario: &Scenario, seed: u64, bug: Bug) -> Report {
    run_with::<Node>(scenario, seed, &Options { bug: Some(bug), ..Options::default() }).0
}

/// How many of ten seeds find the bug.
fn found(scenario: &Scenario, bug: Bug, property: Property) -> usize {
    (0..10).filter(|seed| violates(&planted(scenario, *seed, bug), property)).count()
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn three_nodes_lose_and_double_nothing_however_they_crash() {
    let scenario = shipped("three");
    for seed in 0..60 {
        let report = run(&scenario, seed);
        let grave = |property: &Property| violates(&report, *property);
        let graves =
            [Property::Agreement, Property::ExactlyOnce, Property::Fencing, Property::Crash, Property::Founding];
        let graves: Vec<_> = graves.iter().filter(|property| grave(property)).collect();
        assert!(graves.is_empty(), "seed {seed}: {}", report.to_text());
        assert!(report.counts["writes_acknowledged"] > 150, "seed {seed}: {}", report.to_text());
        assert!(report.counts["agreements_compared"] > 300, "seed {seed}: {}", report.to_text());
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_quiet_mesh_violates_nothing_at_all() {
    for seed in 0..3 {
        let report = run(&five(""), seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
        assert_eq!(report.exit_code(), 0);
        assert!(report.counts["reads_answered"] > 20 && report.counts["fenced_writes_looked_at"] > 100);
    }
}

/// Larger than a node's neighbourhood: an edge has no link to an app's instance unless it wants one.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn in_a_quiet_mesh_of_sixty_nodes_every_edge_reaches_every_app() {
    let text = r#"
        name = "sixty"
        duration_s = 40
        settle_s = 45
        [[population]]
        jurisdiction = "FR"
        operators = 20
        nodes = 2
        [[population]]
        jurisdiction = "DE"
        operators = 20
        [[app]]
        name = "europe"
        count = 10
        home = ["FR", "DE"]
        [workload]
        clients = 2
        think_ms = 500
    "#;
    let report = run(&parsed(text), 1);
    assert_eq!(report.violations, [], "{}", report.to_text());
    assert_eq!(report.counts.get("refused_unreachable"), None, "{}", report.to_text());
    assert!(report.measures["silent_app_max_ms"] < 5_000.0, "{}", report.to_text());
    assert!(report.counts["writes_acknowledged"] > 500, "{}", report.to_text());
}

/// The founders of this mesh, its whole electorate, have no node: nobody is there who could decide on anything. What was
/// decided is proven by certificates, so deploys, routes, renewals and restarts read no one.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn with_the_whole_electorate_gone_deploys_routes_renewals_and_restarts_go_on() {
    let scenario = shipped("electorate-gone");
    for seed in 0..3 {
        let report = run(&scenario, seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
        assert!(report.counts["writes_acknowledged"] > 100, "seed {seed}: {}", report.to_text());
        assert!(report.counts["notice_operator"] > 0, "seed {seed}: members are counted by certificates");
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn every_bootstrap_node_leaves_for_ever_and_nothing_that_ran_stops_and_who_restarts_finds_the_mesh_by_its_cache() {
    let more = r#"
        [[fault]]
        at_s = 5
        what = "leave"
        who = { node = 0 }
        [[fault]]
        at_s = 15
        what = "leave"
        who = { node = 1 }
        [[fault]]
        at_s = 25
        what = "leave"
        who = { node = 2 }
        [[fault]]
        at_s = 40
        for_s = 2
        what = "power"
        who = { node = 4 }
        [[fault]]
        at_s = 46
        for_s = 2
        what = "power"
        who = { node = 5 }"#;
    is_clean(&seven_for(60, "clients = 2\nthink_ms = 200", more), 0..5);
}

#[test]
fn one_seed_gives_one_trace_and_a_delivery_moved_by_a_nanosecond_another() {
    let scenario = shipped("three");
    let trace = |seed, nudge| run_with::<Node>(&scenario, seed, &Options { nudge, ..Options::default() }).0.trace_hash;
    let first = trace(7, None);
    assert_eq!(first, trace(7, None));
    assert_ne!(first, trace(8, None));
    assert_ne!(first, trace(7, Some(500)));
}

#[test]
fn a_tape_of_a_real_node_plays_back_the_same_outputs() {
    for node in 0..3 {
        let (_, tape) = run_with::<Node>(&shipped("three"), 3, &Options { tape: Some(node), ..Options::default() });
        let tape = tape.expect("the node started");
        assert!(tape.len() > 200, "{} steps", tape.len());
        tape.replay::<Node>().unwrap_or_else(|output| panic!("output {output} of node {node} differs"));
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_disk_that_lies_about_syncs_is_found() {
    let scenario = five(POWER);
    assert!(!violates(&run(&scenario, 0), Property::ExactlyOnce));
    let caught = |seed| {
        let report = planted(&scenario, seed, Bug::LyingDisk);
        violates(&report, Property::ExactlyOnce)
            || violates(&report, Property::Agreement)
            || violates(&report, Property::Convergence)
    };
    assert!((0..10).filter(|seed| caught(*seed)).count() == 10);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_replica_that_applies_something_else_is_found() {
    assert!(found(&five(""), Bug::CorruptDigest, Property::Agreement) >= 4);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_retry_under_a_new_op_is_found() {
    // Of so many clients some write is always done and not answered yet.
    let busy = seven_for(30, "clients = 8\nthink_ms = 20", POWER);
    assert!(found(&busy, Bug::NewOpOnRetry, Property::ExactlyOnce) >= 5);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_answer_that_no_write_stands_behind_is_found() {
    // An edge tries again by itself: of so many clients some first attempt fails all the same.
    let busy = seven_for(30, "clients = 8\nthink_ms = 20", POWER);
    assert!(found(&busy, Bug::InventedAnswer, Property::ExactlyOnce) >= 5);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_write_under_a_lease_that_ended_is_found() {
    let silent = five("[[fault]]\nat_s = 5\nfor_s = 30\nwhat = \"power\"\nwho = { any = 1, jurisdiction = \"FR\" }\n");
    assert!((0..10).all(|seed| !violates(&run(&silent, seed), Property::Fencing)));
    assert!(found(&silent, Bug::StaleLease, Property::Fencing) >= 1);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_node_that_hears_nothing_is_found() {
    let newcomer = five("[[fault]]\nat_s = 39\nwhat = \"replace\"\nwho = { node = 1 }\n");
    assert_eq!(found(&newcomer, Bug::DeafNode, Property::Convergence), 10);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_panic_is_a_crash_and_its_exit_code_says_so() {
    let report = planted(&five(""), 1, Bug::Panic);
    assert!(violates(&report, Property::Crash));
    assert_eq!(report.exit_code(), 3);
}

/// Each disk is lost or rots, one after the other, and is back too soon for anybody to call its node down: what is not brought back in
/// between is gone.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_app_outlives_all_the_disks_it_began_on_when_they_are_lost_one_by_one() {
    for what in ["wipe", "rot"] {
        let fault = |node: u32| {
            let at_s = 40 * node + 5;
            format!("[[fault]]\nat_s = {at_s}\nfor_s = 1\nwhat = \"{what}\"\nwho = {{ node = {node} }}\n")
        };
        let faults: String = (0..5).map(fault).collect();
        let scenario = five_for(210, &faults);
        for seed in 0..4 {
            let report = run(&scenario, seed);
            assert!(report.violations.is_empty(), "{what}, seed {seed}: {}", report.to_text());
            assert!(report.counts["writes_acknowledged"] > 500, "{what}, seed {seed}: {}", report.to_text());
        }
    }
}

/// A voter loses its power, and all others that the cell had are drained meanwhile: whom it knew when it went are members no more.
/// Before they remembered whom they had left behind, it waited for them for ever, and its edge sent clients where nothing ran.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn who_comes_back_when_all_whom_it_knew_have_left_lets_go_and_its_edge_finds_the_app() {
    let more = [
        fault(60, 200, "power", "who = { node = 0 }"),
        fault(80, 250, "drain", "who = { node = 1 }"),
        fault(120, 210, "drain", "who = { node = 2 }"),
        fault(160, 170, "drain", "who = { node = 3 }"),
    ];
    let scenario = seven_for(400, "clients = 3\nthink_ms = 500", &more.concat());
    for seed in [1, 10] {
        let report = run(&scenario, seed);
        assert_eq!(report.violations, [], "{}", report.to_text());
        assert_eq!(report.counts.get("refused_unreachable"), None, "{}", report.to_text());
        assert!(report.counts["replicas_repaired"] > 2, "{}", report.to_text());
    }
}

/// The same, but they are gone for good: nobody whom it believes can tell it. Its edge refused that app's requests for ever.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn who_comes_back_when_all_whom_it_knew_are_gone_keeps_its_replica_and_its_edge_finds_the_app() {
    is_clean(&shipped("orphan"), 1..=4);
}

/// It listened to none of their successors, who counted on it: the next crash stopped the app for as long as it lasted.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_voter_that_comes_back_when_all_whom_it_knew_have_left_follows_their_heirs() {
    is_clean(&shipped("heirs"), 1..=4);
}

/// Those who stayed had not written down that the swap was over, and asked the drained node for its vote for ever: seeds 2, 7 and 14.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_quiet_app_outlives_a_loss_of_power_and_of_a_voter_just_after_a_drain() {
    let scenario = parsed(
        r#"name = "swap"
        duration_s = 30
        population = [{ jurisdiction = "FR", operators = 5 }]
        app = [{ name = "guestbook", home = ["FR"] }]
        workload = { clients = 0 }
        check = { faults = false }
        fault = [
            { at_s = 1, what = "drain", who = { node = 4 } },
            { at_s = 4, for_s = 5, what = "power" },
            { at_s = 5, what = "leave", who = { node = 4 } },
            { at_s = 5, what = "leave", who = { node = 1 } },
        ]"#,
    );
    is_clean(&scenario, 1..=15);
}

/// On slow disks power can fail before that is written. In one or two seeds of a hundred only the drained node still knows.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn who_stayed_hears_from_who_left_that_the_swap_is_over() {
    let scenario = parsed(
        r#"name = "swap"
        duration_s = 30
        population = [{ jurisdiction = "FR", operators = 4 }]
        app = [{ name = "guestbook", home = ["FR"] }]
        workload = { clients = 0 }
        check = { faults = false }
        disk = { sync_us = [1_000, 400_000] }
        fault = [
            { at_s = 1, what = "drain", who = { node = 3 } },
            { at_s = 6, for_s = 5, what = "power", who = { nodes = [0, 2] } },
            { at_s = 6, what = "leave", who = { node = 1 } },
        ]"#,
    );
    is_clean(&scenario, 1..=200);
}

/// Whoever could have called him down had started anew, and the move stood still for five minutes: in 30 seeds of 100.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_move_goes_on_though_a_newcomer_is_lost_while_power_fails_everywhere() {
    let scenario = parsed(
        r#"name = "lost-newcomer"
        duration_s = 20
        settle_s = 100
        population = [{ jurisdiction = "FR", operators = 3 }, { jurisdiction = "DE", operators = 4 }]
        app = [{ name = "guestbook", count = 3, home = ["FR"] }]
        workload = { clients = 1, think_ms = 5_000 }
        disk = { sync_us = [50_000, 200_000] }
        fault = [
            { at_s = 2, what = "move", to = { home = ["DE"] } },
            { at_s = 3, for_s = 3, what = "power" },
            { at_s = 4, what = "leave", who = { node = 3 } },
        ]"#,
    );
    is_clean(&scenario, 1..=30);
}

/// Seed 56 of a hunt.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_process_whose_disk_fails_while_it_opens_is_started_again_when_the_disk_is_well() {
    let fails = fault(10, 13, "fail-sync", "who = { node = 1 }");
    let power = fault(15, 1, "power", "who = { node = 1 }");
    let report = run(&five(&format!("{fails}{power}")), 1);
    assert!(report.violations.is_empty(), "{}", report.to_text());
    assert_eq!(report.counts["nodes_running"], 5);
}

/// In each of these a node counted a living one as down.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn accusations_that_were_taken_back_unheard_make_no_quorum_later() {
    is_clean(&shipped("hearsay"), [21, 96, 143, 169]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_hoster_who_comes_late_takes_the_vote_of_one_who_left_long_ago() {
    is_clean(&shipped("late-newcomer"), 1..=8);
}

/// Nodes without a replica of an app run its instances, too, and others take their place when they are gone.
#[test]
fn as_many_instances_serve_as_their_tenant_asked_for() {
    let replaced = common::wide("[churn]\nreplaced_per_mille = 500\n");
    is_clean(&replaced, 1..4);
}

/// Whoever routes a call to an app has a link to few of ten countries, and none to the nodes that serve it. It finds them before its
/// client loses patience.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_app_answers_its_first_callers_from_any_of_ten_countries() {
    let countries = ["at", "be", "cn", "de", "es", "fr", "it", "nl", "pl", "se"].map(|country| {
        let law = country.to_uppercase();
        format!(
            r#"
            [[population]]
            jurisdiction = "{law}"
            operators = 15
            nodes = 2
            [[app]]
            name = "{country}"
            count = 3
            home = ["{law}"]"#
        )
    });
    let text = format!(
        r#"
        name = "countries"
        duration_s = 60
        settle_s = 60
        {}
        [network]
        delay_ms = 40
        [workload]
        clients = 1
        think_ms = 20_000"#,
        countries.concat()
    );
    for seed in [1, 3] {
        let report = run(&parsed(&text), seed);
        assert_eq!(report.violations, [], "{}", report.to_text());
        println!("seed {seed}: the slowest write took {} ms", report.measures["write_max_ms"]);
        assert!(report.measures["write_max_ms"] < 5_000.0, "{}", report.to_text());
        assert_eq!(report.counts.get("refused_unreachable"), None, "{}", report.to_text());
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_mesh_that_stood_long_before_outlives_a_cut_as_one_does_that_was_just_founded() {
    let mesh = |start: &str| {
        let text = format!(
            r#"
            name = "{start}"
            start = "{start}"
            duration_s = 60
            [[population]]
            jurisdiction = "FR"
            operators = 15
            nodes = 2
            [[population]]
            jurisdiction = "DE"
            operators = 10
            nodes = 2
            [[app]]
            name = "guestbook"
            count = 10
            [workload]
            think_ms = 500
            [[fault]]
            at_s = 10
            for_s = 20
            what = "cut"
            who = {{ jurisdiction = "DE" }}"#
        );
        parsed(&text)
    };
    let [cold, warm] = ["cold", "warm"].map(|start| run(&mesh(start), 1));
    for report in [&cold, &warm] {
        assert!(report.violations.is_empty() && report.counts["writes_acknowledged"] > 500, "{}", report.to_text());
    }
    // Its nodes did not wait for each other.
    let stood = |report: &Report| report.stood_s.expect("it stands");
    assert!(stood(&warm) + 0.3 < stood(&cold), "{} {}", stood(&warm), stood(&cold));
}

/// Without batched renewals each node sent 852 frames with records, 1,106 with headers, 378 of repair and 188 with contacts.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_large_jurisdiction_without_news_is_quiet_and_forgets_nobody() {
    let text = r#"
        name = "calm"
        start = "warm"
        duration_s = 3700
        settle_s = 60
        [[population]]
        jurisdiction = "FR"
        operators = 96
        nodes = 4
        [[app]]
        name = "guestbook"
        count = 20
        [workload]
        clients = 1
        think_ms = 1_800_000
    "#;
    let report = run(&parsed(text), 1);
    assert!(report.violations.is_empty() && report.simulated_s > 3_700.0, "{}", report.to_text());
    let each = |kind: &str| report.traffic[kind].frames / 384;
    println!("{}", report.to_text());
    assert!(each("gossip records") < 750 && each("gossip announce") < 250);
    assert!(each("gossip repair") < 160 && each("gossip shuffle") < 90);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_client_that_keeps_its_edge_has_fewer_nodes_follow_its_app() {
    let asked = |keeps_edge: bool| {
        let report = run(&seven_for(120, &format!("think_ms = 200\nclients = 1\nkeeps_edge = {keeps_edge}"), ""), 1);
        assert!(report.violations.is_empty(), "{}", report.to_text());
        report.traffic.get("route subscribe").map_or(0, |sent| sent.frames)
    };
    let (staying, wandering) = (asked(true), asked(false));
    assert!(staying < wandering, "{staying} subscriptions against {wandering}");
}
