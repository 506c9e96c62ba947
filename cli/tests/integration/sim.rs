//! `bocage sim`, as a researcher types it: results, sweeps that are killed, comparisons, pages, hunts.
use std::{fs, time::Duration};

use crate::common::{LAB, Person};

/// Of [`LAB`].
const SWEEP: &str = "[sweep]\nseeds = 3\n[sweep.grid]\nnetwork.inside_ms = [2, 30]\n";

fn swept() -> String {
    format!("{LAB}{SWEEP}")
}

#[test]
fn results_of_a_run_are_kept_once_and_change_nothing() {
    let person = Person::new();
    person.has("lab.toml", swept());
    let plain = person.asks(&["sim", "run", "lab.toml", "--seed", "7"]);
    let kept = person.asks(&["sim", "run", "lab.toml", "--seed", "7", "--out", "results"]);
    assert_eq!(plain["trace_hash"], kept["trace_hash"]);
    let manifest: serde_json::Value =
        serde_json::from_slice(&fs::read(person.path("results/manifest.json")).unwrap()).unwrap();
    assert_eq!(manifest["trace_hash"], plain["trace_hash"]);
    for file in ["measures.parquet", "measures.csv", "scenario.toml", "report.json"] {
        assert!(fs::metadata(person.path("results").join(file)).unwrap().len() > 100, "{file}");
    }
    let again = person.types(&["sim", "run", "lab.toml", "--out", "results"]);
    again.failed(2, &["error[results]", "is not empty", "--out"]);
    let page = person.asks(&["sim", "report", "results"]);
    assert_eq!(page["report"], "results/report.html");
    assert!(fs::read_to_string(person.path("results/report.html")).unwrap().contains("</svg>"));
}

#[test]
fn a_sweep_that_is_killed_goes_on_and_its_variants_are_compared() {
    let person = Person::new();
    person.has("lab.toml", swept());
    let runs = |variant: &str| -> Vec<String> {
        let folder = person.path("swept/runs").join(variant);
        let entries = fs::read_dir(folder).into_iter().flatten().filter_map(Result::ok);
        entries
            .map(|entry| entry.file_name().into_string().unwrap())
            .filter(|name| name.ends_with(".parquet"))
            .collect()
    };
    let both = || runs("network.inside_ms=2").len() + runs("network.inside_ms=30").len();
    let mut killed = person.command(&["sim", "sweep", "lab.toml", "--out", "swept", "--threads", "1"]).spawn().unwrap();
    for _ in 0..1_200 {
        if both() >= 2 || killed.try_wait().unwrap().is_some() {
            break;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    killed.kill().unwrap();
    killed.wait().unwrap();
    let before = both();
    assert!(before >= 2, "it had begun");
    let swept = person.asks(&["sim", "sweep", "lab.toml", "--out", "swept"]);
    assert_eq!((&swept["runs"], &swept["found"]), (&6.into(), &before.into()));
    assert_eq!((&swept["violated"], both()), (&0.into(), 6));
    let compared =
        person.asks(&["sim", "compare", "swept/runs/network.inside_ms=2", "swept/runs/network.inside_ms=30"]);
    let writes = &compared["measures"]["write_p50_ms"];
    assert!(writes["difference"].as_f64().unwrap() > 0.0 && writes["interval"].is_array(), "{writes}");
    person.types(&["sim", "compare", "swept", "swept"]).failed(2, &["2 variants"]);
    person.types(&["sim", "compare", "nowhere", "swept"]).failed(2, &["nowhere"]);
}

#[test]
fn a_mistake_is_drawn_where_it_stands_also_in_an_included_file() {
    let person = Person::new();
    person.has("base.toml", "[network]\ndelay_msec = 3\n");
    person.has("lab.toml", format!("include = \"base.toml\"\n{LAB}{SWEEP}"));
    person
        .types(&["sim", "run", "lab.toml"])
        .failed(2, &["base.toml:2:1", "unknown key \"delay_msec\"", "did you mean \"delay_ms\"", "bocage sim schema"]);
    person.types(&["sim", "run", "nowhere.toml"]).failed(2, &["nowhere.toml"]);
    let schema = person.types(&["sim", "schema"]);
    assert!(schema.code == 0 && schema.out.contains("\"absent_founders\""));
}

#[test]
fn a_run_that_violates_nothing_is_looked_into_by_its_scenario_and_seed() {
    let person = Person::new();
    let shipped = |name: &str| format!("{}/../simulator/scenarios/{name}.toml", env!("CARGO_MANIFEST_DIR"));
    let (three, crowd) = (shipped("three"), shipped("broadcast-100k"));
    let whole = person.asks(&["sim", "replay", &three, "--seed", "7"]);
    assert_eq!(whole["trace_hash"], person.asks(&["sim", "run", &three, "--seed", "7"])["trace_hash"]);
    let said = person.types(&["sim", "replay", &three, "--seed", "7", "--until", "20", "--node", "2"]);
    let is_shown = said.out.contains("stopped at 20.0") && said.out.contains("node 2 of");
    assert!(said.code == 0 && is_shown && !said.out.contains("reproducer"), "{}{}", said.out, said.err);
    let steps = ["sim", "replay", &three, "--seed", "7", "--since", "0", "--until", "2", "--node", "2"];
    assert!(person.types(&steps).out.contains("→ Dial { peer: #0,"));
    let dials = person.types(&[&steps[..], &["--about", "Dial { peer: #0"]].concat()).out;
    assert!(dials.contains("→ Dial { peer: #0,") && !dials.contains("→ Send"), "{dials}");
    person.types(&steps[..9]).failed(2, &["--since", "--node 3"]);
    person
        .types(&["sim", "replay", &three, "--since", "3", "--until", "2", "--node", "2"])
        .failed(2, &["3 is after --until 2"]);
    person.types(&["sim", "replay", &three]).failed(2, &["is a scenario", "--seed 1"]);
    person.types(&["sim", "replay", &crowd, "--seed", "1"]).failed(2, &["large-scale reduced model"]);
}

#[test]
fn a_hunt_answers_in_numbers_and_its_capsule_plays_back() {
    let person = Person::new();
    let said =
        person.types(&["sim", "hunt", "--seeds", "2", "--bug", "corrupt-digest", "--capsules", "found", "-o", "json"]);
    assert_eq!(said.code, 1, "{}{}", said.out, said.err);
    assert!(said.err.contains(" violates Agreement: "), "who stops a hunt knows which seeds failed: {}", said.err);
    assert!(said.err.contains("(found/capsule-"), "and where they lie: {}", said.err);
    let hunted: serde_json::Value = serde_json::from_str(&said.out).unwrap();
    assert!(hunted["seeds_per_s"].as_f64().unwrap() > 0.0 && hunted["busy_seeds_per_s"].as_f64().unwrap() > 0.0);
    assert!(hunted["violations"].as_u64().unwrap() > 0);
    let capsule = hunted["failed"][0]["capsule_file"].as_str().unwrap();
    let replayed = person.types(&["sim", "replay", capsule]);
    assert_eq!(replayed.code, 1);
    for words in ["matches the reproducer", "VIOLATED", "the chain of causes", "peers:"] {
        assert!(replayed.out.contains(words), "no {words:?} in:\n{}", replayed.out);
    }
    let before = person.types(&["sim", "replay", capsule, "--until", "5", "--node", "0"]);
    assert!(before.code == 0 && before.out.contains("before the reproducer's violation"), "{}", before.out);
    person.types(&["sim", "replay", capsule, "--node", "99"]).failed(2, &["node 99 does not exist"]);
    let measured = person.asks(&["sim", "bench", "--pending", "1000", "--events", "10000", "--runs", "1"]);
    assert!(measured["events_per_s"].as_f64().unwrap() > 0.0);
}

#[test]
fn built_in_scenarios_are_listed_and_copied_without_overwriting() {
    let person = Person::new();
    let listed = person.asks(&["sim", "list"]);
    assert!(listed.as_array().unwrap().iter().any(|it| it["name"] == "three" && it["nodes"] == 3), "{listed}");
    assert_eq!(person.asks(&["sim", "new", "three"])["scenario"], "three.toml");
    assert_eq!(person.asks(&["sim", "run", "three.toml"])["scenario"], "three");
    person.has("three.toml", "edited");
    person.types(&["sim", "new", "three"]).failed(4, &["already exists", "--out"]);
    assert_eq!(fs::read_to_string(person.path("three.toml")).unwrap(), "edited");
    person.types(&["sim", "new", "thre"]).failed(2, &["did you mean \"three\""]);
    person.asks(&["sim", "new", "azure-trace", "--out", "lab/mine.toml"]);
    assert!(person.path("lab/azure-functions.csv").is_file());
}

#[test]
fn concurrent_shards_merge_into_the_results_of_one_machine() {
    let person = Person::new();
    person.has("lab.toml", swept());
    let sweep = |more: &[&'static str]| [&["sim", "sweep", "lab.toml", "--seeds", "2", "-q", "--out"], more].concat();
    let shards = ["1/3", "2/3", "3/3"].map(|shard| person.command(&sweep(&["parts", "--shard", shard])).spawn());
    assert_eq!(shards.map(|shard| shard.unwrap().wait().unwrap().code()), [Some(0); 3]);
    person.types(&["sim", "report", "parts"]).failed(2, &["without --shard"]);
    let (merged, whole) = (person.asks(&sweep(&["parts"])), person.asks(&sweep(&["whole"])));
    assert_eq!((&merged["found"], &merged["variants"]), (&4.into(), &whole["variants"]));
    for file in ["measures.csv", "measures.parquet", "runs.csv"] {
        let [parts, whole] = ["parts", "whole"].map(|out| fs::read(person.path(out).join(file)).unwrap());
        assert!(parts == whole, "{file} differs");
    }
    for wrong in ["0/3", "4/3", "1/0", "2"] {
        person.types(&sweep(&["parts", "--shard", wrong])).failed(2, &["K from 1 to N"]);
    }
}
