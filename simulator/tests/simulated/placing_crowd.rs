//! A crowd that gossips and places: membership, market and sponsor of each node.
use bocage_protocol::node::Node;
use bocage_simulator::{Cores, Options, Property, Report, Scenario, measure, results::Measured, run, run_with};

use crate::common::parsed;

const PARTS: &str = "parts = \"gossip-and-placement\"";

/// France has a campus of three buildings.
const MESH: &str = r#"name = "campus"
parts = "gossip-and-placement"
start = "warm"
duration_s = 60
population = [
    { jurisdiction = "FR", sites = 3, nodes = 9, city = "Strasbourg" },
    { jurisdiction = "FR", operators = 40, nodes = 2, city = "Paris" },
    { jurisdiction = "DE", operators = 15, nodes = 2, city = "Berlin" },
]
"#;

const FIRE: &str = r#"
[[app]]
name = "french"
count = 100
home = ["FR"]
[churn]
replaced_per_mille = 30
crashed_per_mille = 30
[[fault]]
at_s = 2
for_s = 20
back_s = 10
what = "fire"
who = { site = "FR-1/2" }
"#;

fn with_seventy_countries() -> String {
    let laws = ('G'..='M').flat_map(|first| ('A'..='J').map(move |second| format!("{first}{second}")));
    let groups: Vec<String> = laws.map(|law| format!("{{ jurisdiction = \"{law}\", operators = 5 }}")).collect();
    MESH.replace("\n]\n", &format!("\n{}\n]\n", groups.join(",\n")))
}

fn ran(text: &str) -> Report {
    run(&Scenario::parse(text).unwrap_or_else(|error| panic!("{error}")), 1)
}

fn clean(text: &str) -> Report {
    let report = ran(text);
    assert_eq!(report.violations, [], "{}", report.to_text());
    report
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn after_a_fire_and_churn_everybody_knows_who_runs_however_the_mesh_began() {
    for start in ["warm", "cold"] {
        let report = clean(&format!("{}{FIRE}", MESH.replace("warm", start)));
        let touched: Vec<u64> = report.faults.iter().map(|fault| fault.touched).collect();
        assert_eq!((touched, report.counts["nodes_ever"]), (vec![3, 3, 4], 122), "{}", report.to_text());
        assert!(report.counts["deaths_known"] >= 9, "{}", report.to_text());
        assert!(report.measures["plans_sound"] >= 0.95, "{}", report.to_text());
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_crowd_is_measured_over_time_and_is_the_same_run_for_it() {
    let text = format!("{MESH}{FIRE}");
    let Measured { report, rows, .. } = measure::<Node>(&parsed(&text), 1, &Options::default());
    assert_eq!(report.trace_hash, ran(&text).trace_hash);
    let of = |measure: &'static str| rows.iter().filter(move |row| row.measure == measure);
    assert_eq!([of("death").count(), of("plan_ms").count()].map(|rows| rows as u64), [report.counts["deaths"], 100]);
    assert!(of("detect_ms").count() > 100 && of("fault_begins").any(|row| row.by.as_deref() == Some("fault.0")));
    let in_france = |time_s: f64| {
        let row = of("live_nodes").find(|row| row.time_s >= time_s && row.jurisdiction.as_deref() == Some("FR"));
        row.expect("each second has one").value
    };
    assert!(in_france(10.0) < in_france(1.0) - 7.0, "a campus is dark");
}

/// Gates once named the same sixteen to everybody, as long as these had room.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn apps_are_spread_over_those_who_ask_the_same_price() {
    let report = clean(&format!("{MESH}[[app]]\nname = \"french\"\ncount = 100\nhome = [\"FR\"]\n"));
    assert!(report.counts["nodes_in_plans"] > 24, "{}", report.to_text());
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_crowd_knows_of_deaths_as_soon_as_whole_nodes_do() {
    let text = format!("{}[churn]\nreplaced_per_mille = 100\n", MESH.replace("duration_s = 60", "duration_s = 420"));
    let [crowd, whole] =
        [text.clone(), text.replace(PARTS, "")].map(|text| clean(&text).measures["detect_first_p50_ms"]);
    println!("a death is first known after {crowd} ms in a crowd, after {whole} ms among whole nodes");
    assert!((0.85..1.15).contains(&(crowd / whole)), "{crowd} ms against {whole} ms");
}

/// A summary that was signed among few lives for five minutes, and was once renewed as late as one among many.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn gates_stay_known_when_a_mesh_has_grown_by_many_countries() {
    clean(&with_seventy_countries().replace("duration_s = 60", "duration_s = 300"));
}

/// Gates have places abroad for one in four. While nodes asked gates again and again, each had asked 7.5 others by then.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn who_is_turned_down_abroad_asks_others_than_gates() {
    let laws = ('G'..='I').flat_map(|first| ('A'..='J').map(move |second| format!("{first}{second}")));
    let groups: Vec<_> = laws.map(|law| format!("{{ jurisdiction = \"{law}\", operators = 25, nodes = 2 }}")).collect();
    let (head, _) = MESH.split_once("population").unwrap();
    let report = clean(&format!("{head}population = [{}]", groups.join(",")));
    assert!(report.counts["neighbours_asked"] < 6 * report.counts["nodes_ever"], "{}", report.to_text());
}

/// Each sector has countries of its own then.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn seventy_countries_on_two_cores_are_the_same_as_on_one() {
    let text = with_seventy_countries() + FIRE;
    let scenario = Scenario::parse(&text.replace("mille = 30", "mille = 5")).unwrap();
    let [one, two] = [Cores::One, Cores::Two]
        .map(|cores| run_with::<Node>(&scenario, 1, &Options { cores, ..Options::default() }).0);
    assert_eq!(one.violations, [], "{}", one.to_text());
    assert_eq!((one.trace_hash, one.measures, one.counts), (two.trace_hash, two.measures, two.counts));
}

#[test]
fn a_death_that_nobody_knows_of_and_a_fault_that_touches_nobody_are_violations() {
    let leaves = |at_s| format!("[[fault]]\nat_s = {at_s}\nwhat = \"leave\"\nwho = {{ node = 100 }}\n");
    let report = ran(&format!("settle_s = 0\n{MESH}[knobs]\nprobe_ms = 20_000\n{}{}", leaves(58), leaves(59)));
    let seen = |property| report.violations.iter().filter(|violation| violation.property == property).count();
    assert_eq!((seen(Property::Convergence), seen(Property::Fault)), (29, 1), "{}", report.to_text());
}

/// More records than one answer holds come in any order, and verdicts that came before the presence of the dead were never counted.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn who_joins_a_large_jurisdiction_counts_on_none_of_its_dead() {
    let population = "population = [{ jurisdiction = \"FR\", operators = 250, nodes = 5 }]";
    let rest = "name = \"latecomers\"\nstart = \"warm\"\nduration_s = 180\nchurn = { replaced_per_mille = 5 }";
    let report = run(&parsed(&format!("{PARTS}\n{population}\n{rest}")), 2);
    assert_eq!(report.violations, [], "{}", report.to_text());
}

#[test]
fn what_needs_whole_nodes_is_refused_where_it_stands() {
    for (text, expected) in [
        (format!("{MESH}[[fault]]\nat_s = 1\nwhat = \"stall\"\n"), ["line 10", "needs full nodes"]),
        (format!("{MESH}[knobs]\ndetector = \"swim\"\n"), ["line 11", "knobs.detector"]),
        (format!("{MESH}[broadcast]\n"), ["line 2", "which parts run"]),
        (MESH.replace("operators = 15", "at_home = true"), ["line 8", "at_home"]),
        (MESH.replace("operators = 15", "operators = 6_000"), ["line 8", "12000 nodes in DE"]),
    ] {
        let said = Scenario::parse(&text).expect_err(&text).to_string();
        assert!(expected.iter().all(|part| said.contains(part)), "{said}");
    }
}
