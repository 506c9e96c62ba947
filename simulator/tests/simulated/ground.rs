//! Cities, lines and what befalls them: as people write them, and what they do to a mesh.
use std::{fs, path::Path};

use bocage_simulator::{Experiment, Report, Scenario, run, scenario::What};

use crate::common::{count, fault, five, parsed, twelve};

/// Six operators in three cities with three kinds of line.
const CITIES: &str = "name = \"cities\"\nduration_s = 60\nsettle_s = 60
[[population]]
jurisdiction = \"FR\"
operators = 2
city = \"Lyon\"
access = \"dsl\"
[[population]]
jurisdiction = \"FR\"
operators = 2
sites = 2
nodes = 2
cities = [\"Paris\", \"Strasbourg\"]
access = \"datacentre\"
[[population]]
jurisdiction = \"US\"
operators = 2
city = \"New York\"
access = \"business-fibre\"
";

fn complaint(text: &str) -> String {
    Scenario::parse(text).unwrap_err().to_string()
}

fn clean(report: &Report) {
    assert_eq!(report.violations, [], "{}", report.to_text());
}

#[test]
fn a_city_or_a_class_that_there_is_not_is_named_with_its_place_and_its_neighbour() {
    let text = complaint(&CITIES.replace("\"Lyon\"", "\"Lyons\""));
    assert!(text.contains("line 7, column 8") && text.contains("did you mean \"Lyon\""), "{text}");
    let text = complaint(&CITIES.replace("\"Strasbourg\"", "\"Strassbourg\""));
    assert!(text.contains("line 14, column 20") && text.contains("\"Strasbourg\""), "{text}");
    let text = complaint(&CITIES.replace("\"dsl\"", "\"dsll\""));
    assert!(text.contains("line 8") && text.contains("did you mean \"dsl\""), "{text}");
    let text = complaint(&CITIES.replace("cities = ", "city = \"Paris\"\ncities = "));
    assert!(text.contains("line 14") && text.contains("not both"), "{text}");
    let text = complaint(&CITIES.replace("sites = 2\n", ""));
    assert!(text.contains("line 13") && text.contains("2 cities for 1 sites"), "{text}");
    let text = complaint(&format!("{CITIES}[network.figures]\nfibre_per_mille = 900\n"));
    assert!(text.contains("line 21") && text.contains("faster than light"), "{text}");
    let text = complaint(&format!("{CITIES}[[network.route]]\ncities = [\"Lyon\", \"Nowhere\"]\ndelay_us = 1\n"));
    assert!(text.contains("line 21") && text.contains("Nowhere"), "{text}");
    let line = "delay_us = 1\njitter_us = 1\nup_mbit = 0\ndown_mbit = 1\nup_buffer_kib = 64\ndown_buffer_kib = 64\n";
    let text = complaint(&format!("{CITIES}[[network.access]]\nclass = \"dsl\"\n{line}"));
    assert!(text.contains("line 21") && text.contains("up_mbit = 0"), "{text}");
    let text = complaint(&format!("{CITIES}[network.burst]\nevery_s = 1\nlasts_ms = 0\nloss_per_mille = 1\n"));
    assert!(text.contains("line 23") && text.contains("lasts_ms = 0"), "{text}");
}

#[test]
fn a_matrix_says_the_delays_and_what_it_lacks_is_shown_in_it() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
    let load = || Experiment::load(&folder.path().join("lab.toml"));
    let complaint = || load().unwrap_err().to_string();
    write("lab.toml", &format!("{CITIES}[network]\nmatrix = \"ms.csv\"\n"));
    let text = complaint();
    assert!(text.contains("lab.toml: line 22, column 10") && text.contains("ms.csv"), "{text}");

    write(
        "ms.csv",
        "from,Lyon,Paris,Strasbourg,New York\nLyon,0,8,,80\nParis,8.5,1.2,9,75.5\nStrasbourg,,9,0,82\nNew York,80,,82,0\n",
    );
    let text = complaint();
    assert!(text.contains("ms.csv: line 2, column 10"), "{text}");
    assert!(text.contains("Lyon and Strasbourg") && text.contains("[[network.route]]"), "{text}");

    let route = "[[network.route]]\ncities = [\"Strasbourg\", \"Lyon\"]\ndelay_us = 4_500\n";
    write("lab.toml", &format!("{CITIES}[network]\nmatrix = \"ms.csv\"\n{route}"));
    let lab = load().unwrap();
    let routes: Vec<(String, u64)> = lab
        .scenario()
        .network
        .route
        .iter()
        .map(|route| {
            let route = route.get_ref();
            (route.cities.join("-"), route.delay_us)
        })
        .collect();
    assert_eq!(routes.len(), 7);
    assert!(routes.contains(&("Paris-Paris".into(), 600)));
    assert!(routes.contains(&("Lyon-Paris".into(), 4_125)) && routes.contains(&("New York-Paris".into(), 37_750)));
    assert!(lab.hashes().keys().any(|path| path.ends_with("ms.csv")));
    // What was resolved needs no matrix any more.
    let resolved = lab.scenario().to_toml();
    assert_eq!(parsed(&resolved).to_toml(), resolved);

    fs::copy(folder.path().join("ms.csv"), folder.path().join("other.csv")).unwrap();
    let grid = "[sweep.grid]\nnetwork.matrix = [\"other.csv\"]\n";
    write("lab.toml", &format!("{CITIES}[network]\nmatrix = \"ms.csv\"\n{route}{grid}"));
    let read = load().unwrap().variants().unwrap().remove(0).hashes;
    assert!(read.keys().any(|path| path.ends_with("other.csv")) && read.len() == 2, "{read:?}");

    write("ms.csv", "from,Lyon,Paris,Strasburg,New York\n");
    let text = complaint();
    assert!(
        text.contains("lab.toml: line 14") && text.contains("has no city Strasbourg") && text.contains("Strasburg"),
        "{text}"
    );
    write("ms.csv", "from,Lyon\nLyon,near\n");
    let text = complaint();
    assert!(text.contains("ms.csv: line 2, column 6") && text.contains("near"), "{text}");
    let text = Scenario::parse(&format!("{CITIES}[network]\nmatrix = \"ms.csv\"\n")).unwrap_err().to_string();
    assert!(text.contains("line 22") && text.contains("loaded from a file"), "{text}");
    assert!(!Path::new("ms.csv").exists());
}

#[test]
fn a_fault_with_a_number_that_is_not_its_own_is_shown() {
    let fault = |rest: &str| complaint(&format!("{CITIES}[[fault]]\nat_s = 1\n{rest}\n"));
    let text = fault("what = \"crash\"\nmbit = 3");
    assert!(text.contains("line 21") && text.contains("mbit only applies to throttle"), "{text}");
    assert!(fault("what = \"throttle\"").contains("mbit is missing"));
    assert!(fault("what = \"delay\"\ndelay_ms = 5").contains("needs who, from, or both"));
    assert!(fault("what = \"cut\"\nwho = { node = 1 }\nflaps_ms = [1, 500]").contains("at least 10"));
    assert!(fault("what = \"cut\"\nwho = { node = 1 }\npart_per_mille = 1_001").contains("at most 1000"));
    assert!(fault("what = \"blackout\"\nbattery_s = [1, 2]\nfor_s = 20\nback_s = 60").contains("before duration_s"));
    assert!(fault("what = \"fire\"\nwho = { node = 1 }").contains("needs for_s"));
    assert!(fault("what = \"crowd\"\ntimes = 3\nwho = { node = 1 }").contains("affects all clients"));
    let text = fault("what = \"stall\"\nwho = { city = \"Lyons\" }");
    assert!(text.contains("line 21") && text.contains("did you mean \"Lyon\""), "{text}");
    assert!(fault("what = \"stall\"\nwho = { country = \"fr\" }").contains("two capital letters"));
    assert!(fault("what = \"stall\"\nwho = { access = \"fast\" }").contains("business-fibre"));
    let text = complaint(&format!("{CITIES}[churn]\nmodel = \"planetlab\"\n"));
    assert!(text.contains("line 22") && text.contains("planetlab-2005"), "{text}");
}

#[test]
fn the_schema_knows_cities_lines_and_faults() {
    let schema = Scenario::schema();
    for word in
        ["city", "business-fibre", "matrix", "route", "figures", "burst", "blackout", "flaps_ms", "planetlab-2005"]
    {
        assert!(schema.contains(&format!("\"{word}\"")), "{word}");
    }
}

/// Apps, clients, and everything that a line and its way may do.
fn busy(more: &str) -> Scenario {
    let text = format!(
        "{CITIES}[[app]]\nname = \"guestbook\"\ncount = 3\n[workload]\nclients = 2\nthink_ms = 500
[network]\nduplicates_per_mille = 20\nhandshake_round_trips = 3
[network.burst]\nevery_s = 5\nlasts_ms = 300\nloss_per_mille = 400\n{more}"
    );
    parsed(&text)
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_mesh_works_over_lines_that_lose_in_bursts_and_say_things_twice_and_does_so_the_same_each_time() {
    let report = run(&busy(""), 3);
    clean(&report);
    assert!(report.counts["frames_twice"] > 100, "{}", report.to_text());
    assert!(report.counts["writes_acknowledged"] > 100);
    assert_eq!(run(&busy(""), 3).trace_hash, report.trace_hash);
    assert_ne!(run(&busy(""), 4).trace_hash, report.trace_hash);
}

#[test]
fn writes_of_a_mesh_across_an_ocean_take_longer_than_within_a_town() {
    let of = |city: &str| {
        let text =
            CITIES.replace("Lyon", city).replace("Paris", city).replace("Strasbourg", city).replace("New York", city);
        let text = text.replace("operators = 2\ncity", "operators = 1\ncity");
        format!("{text}[[app]]\nname = \"guestbook\"\n[workload]\nthink_ms = 300\n")
    };
    let near = run(&parsed(&of("Lyon")), 1);
    let far = of("Lyon").replacen("Lyon", "Tokyo", 1).replacen("[\"Lyon\"", "[\"Sydney\"", 1);
    let far = run(&parsed(&far), 1);
    clean(&near);
    clean(&far);
    let p50 = |report: &Report| report.measures["write_p50_ms"];
    assert!(p50(&far) > 2.0 * p50(&near), "{} and {}", p50(&far), p50(&near));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_full_send_queue_drops_frames_and_a_throttle_that_ends_drops_no_more() {
    let fault = "[[fault]]\nat_s = 5\nfor_s = 20\nwhat = \"throttle\"\nwho = { access = \"dsl\" }\nmbit = 1\n";
    let report = run(&busy(fault), 5);
    clean(&report);
    assert!(report.faults[0].touched > 100, "{}", report.to_text());
    assert_ne!(report.trace_hash, run(&busy(""), 5).trace_hash);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn in_a_blackout_batteries_run_out_and_all_come_back_site_by_site() {
    let fault = "[[fault]]\nat_s = 3\nfor_s = 15\nback_s = 10\nwhat = \"blackout\"\nbattery_s = [1, 30]\nwho = { jurisdiction = \"FR\" }\n";
    let report = run(&twelve(fault), 2);
    clean(&report);
    let touched = report.faults[0].touched;
    assert!((1..8).contains(&touched), "some batteries last longer than the blackout: {touched}");
    let short = run(&twelve(&fault.replace("[1, 30]", "[1, 2]")), 2);
    clean(&short);
    assert_eq!(short.faults[0].touched, 8);
}

#[test]
fn a_fire_takes_a_site_for_ever_and_its_campus_for_a_while() {
    let text = "name = \"fire\"\nduration_s = 60\nsettle_s = 60
[[population]]\njurisdiction = \"FR\"\nsites = 4\nnodes = 8\ncities = [\"Strasbourg\", \"Strasbourg\", \"Strasbourg\", \"Roubaix\"]
[[population]]\njurisdiction = \"FR\"\noperators = 5\ncity = \"Paris\"
[[app]]\nname = \"guestbook\"\ncount = 4
[[fault]]\nat_s = 10\nfor_s = 15\nback_s = 15\nwhat = \"fire\"\nwho = { site = \"FR-1/2\" }
";
    let report = run(&parsed(text), 1);
    clean(&report);
    assert_eq!((report.faults[0].what, report.faults[0].touched), (What::Fire, 2));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_crowd_writes_many_times_as_much_and_goes_away_again() {
    let text = |fault: &str| format!("[[app]]\nname = \"shop\"\n{fault}");
    let fault = "[[fault]]\nat_s = 5\nfor_s = 20\nwhat = \"crowd\"\ntimes = 10\n";
    let of = |fault: &str| {
        let report = run(&twelve(&text(fault)), 6);
        clean(&report);
        report.counts["writes_acknowledged"]
    };
    let (quiet, crowded) = (of(""), of(fault));
    assert!(crowded > 2 * quiet, "{quiet} and {crowded}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn faults_that_wear_down_are_felt_and_survived() {
    for (what, rest) in [
        ("slow", "slow_us = 3_000\nwho = { node = 2 }"),
        ("delay", "delay_ms = 200\nwho = { jurisdiction = \"DE\" }"),
        ("disk-full", "[disk]\nsegment_kib = 16"),
        ("rot", "who = { node = 3 }"),
    ] {
        clean(&run(&twelve(&fault(5, 30, what, rest)), 4));
    }
}

#[test]
fn what_a_kind_of_frame_costs_is_waited_for_by_those_who_need_it() {
    let write_ms = |cpu: &str| {
        let report = run(&five(30, &format!("[[app]]\nname = \"shop\"\n[cpu.kind_us]\n{cpu}")), 1);
        clean(&report);
        report.measures["write_p50_ms"]
    };
    let [free, needed, other] = ["", "\"raft append\" = 40_000", "\"gossip shuffle\" = 40_000"].map(write_ms);
    assert!(needed > free + 30.0 && other < free + 20.0, "{free}, {needed} and {other} ms");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_node_that_cannot_keep_up_drops_frames() {
    let report = run(&twelve("[cpu]\nframe_us = 500_000\n"), 1);
    assert!(count(&report, "frames_cpu_full") > 0, "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_node_whose_clock_jumps_by_an_hour_says_so_and_is_well_again_once_it_is_right() {
    for (by_ms, node) in [3_600_000, -3_600_000].into_iter().flat_map(|by_ms| (0..5).map(move |node| (by_ms, node))) {
        let jump = fault(10, 30, "clock-jump", &format!("by_ms = {by_ms}\nwho = {{ node = {node} }}"));
        let report = run(&five(60, &format!("[[app]]\nname = \"shop\"\n{jump}")), 1);
        clean(&report);
        assert!(count(&report, "notice_clock_off") > 0, "{}", report.to_text());
    }
}

/// Who takes his clock for wrong refutes nothing. He cannot know that it is the others', so he is not held to it until they are right.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_node_that_wrong_clocks_outvote_in_a_cut_is_well_once_they_are_right() {
    let scenario = parsed(
        r#"name = "outvoted"
        duration_s = 70
        population = [{ jurisdiction = "FR", operators = 12 }]
        fault = [
            { at_s = 5, for_s = 25, what = "cut", who = { nodes = [2, 5] } },
            { at_s = 15, for_s = 50, what = "clock-jump", by_ms = -45_000, who = { nodes = [4, 11] } },
        ]"#,
    );
    for seed in 1..=4 {
        let report = run(&scenario, seed);
        clean(&report);
        assert!(count(&report, "notice_clock_off") > 0, "{}", report.to_text());
    }
}

#[test]
fn an_app_goes_on_when_all_clocks_are_set_ahead_and_right_again() {
    for by_ms in [20_000, 3_600_000] {
        let jump = fault(20, 30, "clock-jump", &format!("by_ms = {by_ms}"));
        let report = run(&five(60, &format!("[[app]]\nname = \"shop\"\n{jump}")), 1);
        clean(&report);
        assert_eq!(count(&report, "instances_stopped_or_failed"), 0, "{}", report.to_text());
    }
}

/// Found by a hunt (373): to a cell whose time was ahead every offer had expired.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_app_whose_clocks_were_far_ahead_outlives_any_of_its_nodes() {
    for (by_ms, node) in [100_000, 3_600_000].into_iter().flat_map(|by_ms| (0..5).map(move |node| (by_ms, node))) {
        let jump = fault(20, 10, "clock-jump", &format!("by_ms = {by_ms}"));
        let leaves = format!("[[fault]]\nat_s = 40\nwhat = \"leave\"\nwho = {{ node = {node} }}");
        let report = run(&five(60, &format!("[[app]]\nname = \"shop\"\n{jump}\n{leaves}")), 1);
        clean(&report);
        assert!(report.measures["silent_app_max_ms"] < 30_000.0, "{}", report.to_text());
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_voter_that_was_away_while_clocks_were_ahead_catches_up_and_is_needed() {
    for node in 0..5 {
        let away = fault(10, 30, "crash", &format!("who = {{ node = {node} }}"));
        let jump = fault(12, 5, "clock-jump", "by_ms = 3600000");
        let leaves = format!("[[fault]]\nat_s = 70\nwhat = \"leave\"\nwho = {{ node = {} }}", (node + 1) % 5);
        clean(&run(&five(90, &format!("[[app]]\nname = \"shop\"\n{away}\n{jump}\n{leaves}")), 1));
    }
}

#[test]
fn an_app_that_is_silent_to_the_end_counts_as_silent() {
    let leave = "[[app]]\nname = \"shop\"\n[[fault]]\nat_s = 10\nwhat = \"leave\"\nwho = { nodes = [0, 3] }";
    let report = run(&five(20, leave), 1);
    assert!(report.measures["silent_app_max_ms"] > 40_000.0, "{}", report.to_text());
}

#[test]
fn the_dead_are_not_probed_much_and_who_comes_later_does_not_make_a_death_late() {
    let churn = |at_s, node| format!("[[fault]]\nat_s = {at_s}\nwhat = \"replace\"\nwho = {{ node = {node} }}\n");
    let report = run(&five(120, &(churn(5, 0) + &churn(40, 1))), 1);
    clean(&report);
    assert!(report.measures["detect_p99_ms"] < 5_000.0, "{}", report.to_text());
    assert!(report.traffic["gossip probe"].frames < 600, "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_leader_whose_clock_is_set_back_hands_over() {
    let leaders = |more: &str| {
        // Clients keep the cell awake.
        let report = run(&five(60, &format!("[workload]\nthink_ms = 200\n[[app]]\nname = \"shop\"\n{more}")), 1);
        clean(&report);
        count(&report, "notice_leader")
    };
    let jump = |node| fault(20, 30, "clock-jump", &format!("by_ms = -3600000\nwho = {{ node = {node} }}"));
    let as_ever = leaders("");
    assert_eq!((0..5).filter(|node| leaders(&jump(*node)) > as_ever).count(), 1, "one of them leads");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn an_app_is_deployed_at_the_first_try_among_strangers_470_ms_away() {
    let text = r#"
        name = "far"
        start = "warm"
        duration_s = 5
        population = [
            { jurisdiction = "CN", operators = 12 },
            { jurisdiction = "FR", operators = 12 },
            { jurisdiction = "DE", operators = 12 },
            { jurisdiction = "BE", operators = 12 },
            { jurisdiction = "NL", operators = 12 },
            { jurisdiction = "ES", operators = 12 },
            { jurisdiction = "IT", operators = 12 },
            { jurisdiction = "PL", operators = 12 },
        ]
        network = { delay_ms = 235, handshake_round_trips = 2 }
        app = [{ name = "shop", count = 16, home = ["CN"] }]"#;
    let report = run(&parsed(text), 1);
    clean(&report);
    assert_eq!(count(&report, "deploys_refused"), 0, "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_border_that_flaps_for_some_pairs_breaks_links_again_and_again() {
    let cut = |more: &str| {
        let fault =
            format!("[[fault]]\nat_s = 5\nfor_s = 30\nwhat = \"cut\"\nwho = {{ jurisdiction = \"DE\" }}\n{more}");
        let report = run(&twelve(&fault), 7);
        clean(&report);
        report.faults[0].touched
    };
    let (once, some) = (cut(""), cut("part_per_mille = 300\n"));
    assert!(some > 0 && some < once, "{some} of {once}");
    assert!(cut("flaps_ms = [4_000, 4_000]\n") > 0);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn nodes_that_come_and_go_as_those_of_a_watched_system_did() {
    let churn = |more: &str| twelve(&format!("[churn]\nmodel = \"overnet-2003\"\nfaster = 600\n{more}"));
    let report = run(&churn(""), 2);
    clean(&report);
    let alone = report.faults[0].touched;
    assert!(alone > 3, "{}", report.to_text());
    clean(&run(&churn("family = \"lognormal\"\nwhole_site_per_mille = 500\n"), 2));
}

/// A hunt in an experiment of twenty seconds took an app for lost whose voter still stood still.
#[test]
fn a_machine_that_stands_still_goes_on_when_the_faults_are_over() {
    let stall = fault(15, 600, "stall", "who = { any = 3 }");
    clean(&run(&twelve(&stall), 1));
}

/// It forgot whom to dial, and stayed alone.
#[test]
fn a_newcomer_that_has_power_again_before_all_others_joins_them() {
    let power = fault(32, 27, "power", "");
    let replaced = "[[fault]]\nat_s = 31\nwhat = \"replace\"\nwho = { node = 4 }\n";
    clean(&run(&twelve(&format!("{replaced}{power}")), 2));
}

/// A node behind a NAT dialled one whose link through a relay was just coming, and went away. It heard only that the relayed way had failed,
/// and waited for its own dial for ever.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_dial_that_meets_a_link_which_is_coming_fails_with_it() {
    let scenario = parsed(
        r#"name = "crossed"
        duration_s = 121
        absent_founders = 3
        population = [
            { jurisdiction = "FR", operators = 4, nodes = 2 },
            { jurisdiction = "BR", operators = 2, nodes = 2 },
            { jurisdiction = "CN", operators = 3, nodes = 2 },
            { jurisdiction = "US", operators = 2, nodes = 2 },
            { jurisdiction = "HK", operators = 3, nodes = 2 },
            { jurisdiction = "IN", operators = 1, nodes = 2 },
            { jurisdiction = "BR", operators = 3, at_home = true },
        ]
        app = [{ name = "a", count = 2, min = 2 }]
        clock = { offset_ms_max = 200 }
        workload = { clients = 1, think_ms = 2000 }
        network = { delay_ms = 100 }
        fault = [{ at_s = 12, for_s = 15, what = "stall", who = { nodes = [8, 32] } }]"#,
    );
    clean(&run(&scenario, 2_178));
}

#[test]
fn a_matrix_may_name_its_own_places() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("ms.csv"), ",eu-west-3,Lyon\neu-west-3,0,300\nLyon,300,0\n").unwrap();
    let load = |second: &str| {
        let text = format!(
            "name = 'regions'\nduration_s = 10\nsettle_s = 45\nnetwork.matrix = 'ms.csv'
            population = [
                {{ jurisdiction = 'FR', operators = 3, city = 'eu-west-3' }},
                {{ jurisdiction = 'DE', city = '{second}' }},
            ]
            app = [{{ name = 'shop', home = ['FR'] }}]
            workload.countries = ['DE']
            fault = [{{ at_s = 9, what = 'crash', who = {{ city = 'eu-west-3', any = 1 }} }}]"
        );
        fs::write(folder.path().join("lab.toml"), text).unwrap();
        Scenario::load(&folder.path().join("lab.toml")).map(|scenario| scenario.to_toml())
    };
    for (second, expected_ms) in [("Lyon", 300.0..400.0), ("eu-west-3", 1.0..50.0)] {
        let report = run(&parsed(&load(second).unwrap()), 1);
        clean(&report);
        assert!(expected_ms.contains(&report.measures["write_p50_ms"]), "{}", report.to_text());
    }
    assert!(load("eu-west3").unwrap_err().to_string().contains("did you mean \"eu-west-3\""));
    let unrouted = load("Lyon").unwrap() + "[[population]]\njurisdiction = 'FR'\ncity = 'Paris'";
    assert!(complaint(&unrouted).contains("its delay to Paris is not set"));
}
