//! Results: measuring changes nothing, what is kept is whole, and a sweep that was broken off goes on where it was.
use std::{collections::BTreeMap, fs, num::NonZero, path::Path, sync::atomic::AtomicBool};

use bocage_protocol::node::Node;
use bocage_simulator::{
    Ended, Experiment, Options, Scenario, Until, measure,
    results::{self, Manifest, ResultsError, Row},
    run, write_report,
};

use crate::common::{count, five, parsed, small};

fn experiment(more: &str) -> Experiment {
    Experiment::parse(&small(more)).unwrap()
}

fn measured(scenario: &Scenario, seed: u64) -> results::Measured {
    measure::<Node>(scenario, seed, &Options::default())
}

/// Who died when.
fn deaths(rows: &[Row]) -> Vec<(String, Option<u32>)> {
    rows.iter().filter(|row| row.measure == "death").map(|row| (format!("{:.6}", row.time_s), row.node)).collect()
}

#[test]
fn a_run_that_is_measured_is_the_same_run() {
    let scenario = experiment("").scenario().clone();
    let plain = run(&scenario, 3);
    let results::Measured { report, rows, rows_left_out } = measured(&scenario, 3);
    assert_eq!((&report.trace_hash, report.events), (&plain.trace_hash, plain.events));
    assert_eq!((report.measures.clone(), report.counts.clone()), (plain.measures, plain.counts));
    assert_eq!(rows_left_out, 0);
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for row in &rows {
        assert!(results::unit(&row.measure).is_some() && row.value.is_finite() && row.seed == 3, "{row:?}");
        *counts.entry(&*row.measure).or_default() += 1;
    }
    for (name, ..) in results::MEASURES {
        let rare = [
            "repair",
            "leader_change",
            "failed",
            "rejoin_ms",
            "detect_ms",
            "detect_first_ms",
            "converge_ms",
            "false_death",
            "stale_read_ms",
            "abandoned_ms",
            "broadcast_ms",
            "plan_ms",
        ];
        assert!(counts.contains_key(name) || rare.contains(&name), "{name} was never taken: {counts:?}");
    }
    let sum = |measure: &str| -> f64 { rows.iter().filter(|row| row.measure == measure).map(|row| row.value).sum() };
    let acknowledged = rows.iter().filter(|row| row.measure == "operation_ms").count();
    let known = report.counts["writes_acknowledged"] + report.counts["reads_answered"];
    let all = sum("acknowledged").to_string().parse::<u64>().expect("a count");
    assert!(all <= known && all + 20 > known, "{all} of {known}");
    assert!(acknowledged > 20 && (acknowledged as u64) < all / 2, "{acknowledged} began in 20 of 50 s");
    assert_eq!(format!("{:.0}", sum("sent_frames")), report.counts["frames_sent"].to_string());
    let available = rows.iter().filter(|row| row.measure == "availability");
    assert!(available.clone().all(|row| (0.0..=1.0).contains(&row.value)));
    assert!(available.clone().any(|row| row.value < 1.0), "a cut is seen");
}

/// What drivers ask each other was once counted every five seconds in a lump, and the last five were left out of the time.
#[test]
fn the_traffic_of_a_quiet_mesh_is_even_and_its_rows_add_up_to_the_whole() {
    let results::Measured { report, rows, .. } = measured(&five(45, ""), 1);
    let of = |row: &&Row| row.measure == "sent_frames_per_node_s" && row.jurisdiction.as_deref() == Some("FR");
    let mut rates: Vec<f64> = rows.iter().filter(of).map(|row| row.value).collect();
    rates.sort_by(f64::total_cmp);
    assert!(rates[rates.len() * 9 / 10] < 3.0 * rates[rates.len() / 10], "{rates:?}");
    let until_healed = rows.iter().filter(|row| row.measure == "sent_bytes_per_node_s" && row.time_s <= 45.0);
    let nodes = |row: &Row| if row.jurisdiction.as_deref() == Some("FR") { 3.0 } else { 2.0 };
    let sent: f64 = until_healed.map(|row| row.value * nodes(row)).sum();
    let rate = report.measures["sent_bytes_per_node_s"];
    assert!((rate * 5.0 * 45.0 / sent - 1.0).abs() < 1e-4, "{rate} of {sent}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn replicas_that_found_a_cell_are_no_repairs() {
    for seed in 1..9 {
        let mut scenario = five(1, "[[app]]\nname = \"a\"\ncount = 3\n");
        scenario.settle_s = 45;
        assert_eq!(count(&run(&scenario, seed), "replicas_repaired"), 0, "seed {seed}");
    }
}

#[test]
fn an_operation_that_is_never_answered_counts_with_what_it_has_waited() {
    let lost = "[[app]]\nname = \"a\"\nhome = [\"FR\"]\n[workload]\nreads_per_mille = 0\n\
        [[fault]]\nat_s = 10\nwhat = \"leave\"\nwho = { jurisdiction = \"FR\" }\n";
    let results::Measured { report, rows, .. } = measured(&five(30, lost), 1);
    assert!(report.measures["write_max_ms"] > 60_000.0, "{}", report.to_text());
    assert_eq!(rows.iter().filter(|row| row.measure == "abandoned_ms").count(), 1);
    let late = rows.iter().filter(|row| row.measure == "availability" && row.time_s > 15.0);
    assert!(late.clone().count() > 50 && late.clone().all(|row| row.value < 0.001), "an outage is no gap");
}

#[test]
fn while_no_node_runs_nothing_is_available() {
    let dark = "[[app]]\nname = \"a\"\n[[fault]]\nat_s = 5\nfor_s = 20\nwhat = \"power\"\n";
    let rows = measured(&five(30, dark), 1).rows;
    let meanwhile = rows.iter().filter(|row| row.measure == "availability" && (8.0..25.0).contains(&row.time_s));
    assert_eq!(meanwhile.map(|row| row.value).collect::<Vec<_>>(), [0.0; 17]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn what_is_fetched_to_mend_cells_is_measured_and_what_founded_them_is_not() {
    let mesh = "[[app]]\nname = \"a\"\ncount = 4\n[[fault]]\nat_s = 20\nwhat = \"leave\"\nwho = { node = 1 }\n";
    let rows = measured(&five(60, mesh), 1).rows;
    let first = rows.iter().find(|row| row.measure == "recovery_bytes_per_s" && row.value > 0.0);
    assert!(first.is_some_and(|row| row.time_s > 20.0), "{first:?}");
}

#[test]
fn two_variants_see_the_same_faults() {
    let churn = "[churn]\nreplaced_per_mille = 1_500\ncrashed_per_mille = 6_000\ndown_ms = [200, 2_000]\n";
    let grid = format!("{churn}[sweep.grid]\nknobs.probe_ms = [300, 1_500]\n");
    let variants = experiment(&grid).variants().unwrap();
    let [slow, fast] = [&variants[0], &variants[1]].map(|variant| measured(&variant.scenario, 5));
    assert_ne!(slow.report.trace_hash, fast.report.trace_hash);
    assert_eq!(deaths(&slow.rows).len(), deaths(&fast.rows).len());
    let named = |rows: &[Row]| deaths(rows).into_iter().map(|(_, node)| node).collect::<Vec<_>>();
    assert_eq!(named(&slow.rows), named(&fast.rows));
    assert!(named(&slow.rows).len() >= 5);
}

#[test]
fn a_fault_that_is_taken_out_changes_none_of_the_others() {
    let crash = "[[fault]]\nat_s = 10\nfor_s = 2\nwhat = \"crash\"\nwho = { any = 2 }\n";
    let scenario = experiment(crash).scenario().clone();
    let mut fewer = scenario.clone();
    fewer.fault.remove(0);
    let all: Vec<_> = deaths(&measured(&scenario, 2).rows).into_iter().map(|(_, node)| node).collect();
    let left: Vec<_> = deaths(&measured(&fewer, 2).rows).into_iter().map(|(_, node)| node).collect();
    assert_eq!((all.len(), left.len()), (3, 2));
    // The one that is down already cannot be among those that crash; else the same two.
    let other = left.iter().filter(|node| all[1..].contains(node)).count();
    assert!(other == 2 || left.contains(&all[0]), "{all:?} {left:?}");
}

#[test]
fn results_are_kept_whole_and_no_other_results_are_overwritten() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("new/out");
    let (stays, leaves) = (AtomicBool::new(false), AtomicBool::new(true));
    let run_into = |out: &Path, enough| results::run_into(&experiment(""), 4, out, &mut Until::new(enough));
    let report = run_into(&out, &stays).expect("the folder is new").expect("who looks on stays");
    let manifest: Manifest = serde_json::from_slice(&fs::read(out.join("manifest.json")).unwrap()).unwrap();
    assert_eq!((&manifest.trace_hash, manifest.seed), (&report.trace_hash, 4));
    let config = fs::read_to_string(out.join("scenario.toml")).unwrap();
    assert_eq!(manifest.config_hash, blake3::hash(config.as_bytes()).to_hex().to_string());
    assert!(manifest.events_per_s > 0.0 && manifest.peak_memory_bytes > 0 && !manifest.program.commit.is_empty());
    for (name, hash) in &manifest.files {
        assert_eq!(*hash, blake3::hash(&fs::read(out.join(name)).unwrap()).to_hex().to_string(), "{name}");
    }
    let again = run(&parsed(&config), 4);
    assert_eq!(again.trace_hash, report.trace_hash, "the resolved scenario is the same run");
    let csv = fs::read_to_string(out.join("measures.csv")).unwrap();
    assert_eq!(csv.lines().count() as u64, manifest.rows + 1);
    let kept = results::kept(&out).unwrap();
    assert_eq!((kept.len(), kept[0].manifest.rows), (1, manifest.rows));
    let error = run_into(&out, &stays).unwrap_err();
    assert!(matches!(error, ResultsError::Exists { .. }) && error.to_string().contains("new or empty"), "{error}");
    let hidden = fs::read_dir(&out)
        .unwrap()
        .filter(|entry| entry.as_ref().unwrap().file_name().to_string_lossy().starts_with('.'));
    assert_eq!(hidden.count(), 0, "no half files");
    let left = folder.path().join("left");
    assert!(run_into(&left, &leaves).expect("the folder is new").is_none());
    assert!(!left.join("manifest.json").exists(), "that of a run which did not end");
    fs::write(left.join(".measures.csv.part"), b"half").expect("the folder is there");
    assert!(run_into(&left, &stays).is_ok_and(|report| report.is_some()), "the same command does it again");
}

fn sweep(experiment: &Experiment, seeds: std::ops::Range<u64>, out: &Path) -> Result<results::Swept, ResultsError> {
    let variants = experiment.variants().unwrap();
    results::sweep_into(experiment, &variants, seeds, out, NonZero::new(2).unwrap(), &|_, _, _| {})
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_sweep_tells_of_variants_that_are_none_of_runs_that_failed_and_of_files_that_are_not_theirs() {
    let folder = tempfile::tempdir().expect("there is room");
    let out = folder.path();
    fs::write(out.join(".sweep.json.part"), b"half").expect("as a sweep leaves it that is killed at once");
    let too_long = experiment("[[sometimes]]\nwhat = \"line-ended\"\n[sweep.grid]\nfault.1.for_s = [600, 70]\n");
    let swept = sweep(&too_long, 1..3, out).expect("the folder is empty");
    assert_eq!(swept.variants["fault.1.for_s=70"].same_as.as_deref(), Some("fault.1.for_s=600"));
    assert_eq!(results::kept(out).expect("they are whole")[0].manifest.variant, "fault.1.for_s=70", "by numbers");
    let runs = out.join("runs/fault.1.for_s=70");
    assert!(results::compare(&runs, &runs).expect("they are whole").to_text().contains("VIOLATED in 2 runs of A"));
    fs::copy(runs.join("1.parquet"), runs.join("2.parquet")).expect("both are there");
    let error = sweep(&too_long, 1..3, out).expect_err("one is another's").to_string();
    assert!(error.contains("2.parquet: it is the run of") && error.contains("delete it"), "{error}");
    fs::remove_file(out.join("manifest.json")).expect("the first sweep ended");
    write_report(out).expect("they are whole");
    assert!(fs::read_to_string(out.join("report.html")).is_ok_and(|page| page.contains("has not ended")));
}

/// It panicked when all had run.
#[test]
fn a_sweep_names_a_run_of_another_that_lies_among_its_own() {
    let folder = tempfile::tempdir().expect("there is room");
    let (ours, theirs) = (folder.path().join("ours"), folder.path().join("theirs"));
    sweep(&experiment(""), 1..2, &ours).expect("the folder is new");
    sweep(&experiment("[sweep.grid]\nsettle_s = [46]\n"), 1..2, &theirs).expect("the folder is new");
    fs::rename(theirs.join("runs/settle_s=46"), ours.join("runs/baseline")).expect("both are there");
    let error = sweep(&experiment(""), 1..2, &ours).expect_err("one is not its own").to_string();
    assert!(error.contains("baseline/1.parquet: it is a run of settle_s=46") && error.contains("move it"), "{error}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn what_is_counted_is_compared_and_what_never_happened_is_none() {
    let folder = tempfile::tempdir().expect("there is room");
    let out = folder.path();
    let grid = "[[fault]]\nat_s = 1\nfor_s = 9\nwhat = \"crash\"\nwho = { nodes = [0, 1] }\n[sweep.grid]\nworkload.clients = [0, 8]\n";
    sweep(&experiment(grid), 1..3, out).expect("the folder is empty");
    let [idle, busy] = [0, 8].map(|clients| out.join(format!("runs/workload.clients={clients}")));
    let comparison = results::compare(&idle, &busy).expect("they are whole");
    let repeated = &comparison.counts["attempts_repeated"];
    assert!(repeated.pairs == 2 && repeated.mean_a < 0.001 && repeated.mean_b > 0.0, "{repeated:?}");
    assert!(comparison.to_text().contains("writes_acknowledged") && !comparison.to_text().contains("nodes_ever"));
    let table = fs::read_to_string(out.join("runs.csv")).expect("the sweep has ended");
    assert!(table.contains("workload.clients=0,2,attempts_repeated,1,0\n"), "{table}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_sweep_that_was_broken_off_runs_what_is_missing_and_nothing_twice() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("sweep");
    let expect = "[[expect]]\nmeasure = \"write_p50_ms\"\nmean_at_most = 0.001\n";
    let two = experiment(&format!("{expect}[sweep.grid]\nnetwork.delay_ms = [5, 60]\n"));
    let first = sweep(&two, 1..3, &out).unwrap();
    assert_eq!((first.runs, first.found, first.variants.len()), (4, 0, 2));
    assert_eq!((first.violated, first.ended()), (0, Ended::Violated), "an average is looked at when all have run");
    assert!(first.variants.values().all(|of| of.missed.len() == 1 && of.missed[0].contains("expected at most 0.001")));
    let (lost, stays) = (out.join("runs/network.delay_ms=5/2.parquet"), out.join("runs/network.delay_ms=60/1.parquet"));
    let before = fs::read(&stays).unwrap();
    // As a process leaves it that is killed while it writes.
    fs::remove_file(&lost).unwrap();
    fs::write(lost.with_file_name(".2.parquet.part"), b"half").unwrap();
    fs::remove_file(out.join("manifest.json")).unwrap();
    let second = sweep(&two, 1..3, &out).unwrap();
    assert_eq!((second.runs, second.found), (4, 3));
    assert_eq!(fs::read(&stays).unwrap(), before, "what was there is there as it was");
    let hashes = |swept: &results::Swept| {
        swept.variants.iter().map(|(name, of)| (name.clone(), of.trace_hashes.clone())).collect::<Vec<_>>()
    };
    assert_eq!(hashes(&first), hashes(&second));
    let kept = results::kept(&out).unwrap();
    let rows: u64 = kept.iter().map(|run| run.manifest.rows).sum();
    let csv = fs::read_to_string(out.join("measures.csv")).unwrap();
    assert_eq!(csv.lines().count() as u64, rows + 1);
    let other = sweep(&experiment("[sweep.grid]\nnetwork.delay_ms = [5, 61]\n"), 1..3, &out).unwrap_err();
    assert!(matches!(other, ResultsError::Differs { .. }), "{other}");
    assert!(sweep(&two, 1..4, &out).is_ok_and(|third| (third.runs, third.found) == (6, 4)), "more seeds are added");

    let fewer = sweep(&two, 3..4, &out).unwrap();
    assert_eq!((fewer.runs, fewer.found), (6, 6), "the tables are of all runs, whichever command asked for them");

    let figures = write_report(&out).unwrap();
    let page = fs::read_to_string(out.join("report.html")).unwrap();
    assert!(page.contains("scenario of the variant <code>network.delay_ms=5</code>"));
    assert_eq!(page.matches("<svg").count(), figures);
    for name in ["availability", "latency", "bytes", "nakamoto", "largest-share", "herfindahl"] {
        assert!(page.contains(&format!("id=\"{name}\"")), "{name}");
        let csv = fs::read_to_string(out.join(format!("figures/{name}.csv"))).unwrap();
        assert!(csv.lines().count() > 2, "{name}");
        let vega = fs::read_to_string(out.join(format!("figures/{name}.vl.json"))).unwrap();
        assert!(vega.contains("vega-lite/v5"));
    }
    let outside = page.matches("http").count() - page.matches("http://www.w3.org/2000/svg").count();
    assert_eq!(outside, 0, "the page needs nothing but a browser");

    let (slow, fast) = (out.join("runs/network.delay_ms=60"), out.join("runs/network.delay_ms=5"));
    let comparison = results::compare(&fast, &slow).unwrap();
    assert_eq!((comparison.pairs, comparison.unpaired), (3, 0));
    let writes = &comparison.measures["write_p50_ms"];
    assert!(writes.difference > 0.0 && writes.interval.is_some(), "{writes:?}");
    let same = results::compare(&slow, &slow).unwrap();
    assert!(same.measures.values().all(|of| of.difference == 0.0 && !of.significant));
    let error = results::compare(&out, &slow).unwrap_err().to_string();
    assert!(error.contains("2 variants") && error.contains("runs/network.delay_ms=5"), "{error}");
}
