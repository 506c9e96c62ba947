//! Experiments as people write them: files that include others, grids, and what must be seen.
use std::fs;

use bocage_simulator::{Experiment, Property, Scenario, ScenarioError, run};

use crate::common::parsed;

const SMALL: &str = "name = \"small\"\nduration_s = 10\n[[population]]\njurisdiction = \"FR\"\noperators = 3\n";

fn complaint(error: &ScenarioError) -> String {
    error.to_string()
}

#[test]
fn a_file_says_over_again_what_the_one_it_includes_says() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
    write("base.toml", &format!("{SMALL}[network]\ndelay_ms = 5\ninside_ms = 2\n"));
    write("lab.toml", "include = \"base.toml\"\nname = \"lab\"\n[network]\ndelay_ms = 50\n");
    let lab = Experiment::load(&folder.path().join("lab.toml")).unwrap();
    let scenario = lab.scenario();
    assert_eq!((scenario.name.as_str(), scenario.duration_s, scenario.nodes()), ("lab", 10, 3));
    assert_eq!((scenario.network.delay_ms, scenario.network.inside_ms), (50, 2));
    assert_eq!(lab.hashes().len(), 2);
    assert_eq!(parsed(&scenario.to_toml()).to_toml(), scenario.to_toml());

    write("wrong.toml", "[network]\n\ndelay_msec = 3\n");
    write("lab.toml", &format!("include = [\"wrong.toml\"]\n{SMALL}"));
    let text = complaint(&Experiment::load(&folder.path().join("lab.toml")).unwrap_err());
    assert!(text.contains("wrong.toml: line 3, column 1") && text.contains("did you mean \"delay_ms\""), "{text}");

    write("one.toml", &format!("include = \"two.toml\"\n{SMALL}"));
    write("two.toml", "story = \"x\"\ninclude = \"one.toml\"\n");
    let text = complaint(&Experiment::load(&folder.path().join("one.toml")).unwrap_err());
    assert!(text.contains("two.toml: line 2") && text.contains("includes this file itself"), "{text}");

    write("lost.toml", &format!("include = \"nowhere.toml\"\n{SMALL}"));
    let text = complaint(&Experiment::load(&folder.path().join("lost.toml")).unwrap_err());
    assert!(text.contains("lost.toml: line 1") && text.contains("nowhere.toml"), "{text}");
    let text = complaint(&Experiment::parse(&format!("include = \"base.toml\"\n{SMALL}")).unwrap_err());
    assert!(text.contains("include requires a scenario loaded from a file"), "{text}");
}

#[test]
fn a_grid_has_every_combination_and_its_mistakes_are_shown_in_it() {
    let with = |grid: &str| {
        Experiment::parse(&format!(
            "{SMALL}[[fault]]\nat_s = 1\nfor_s = 1\nwhat = \"crash\"\nwho = {{ node = 0 }}\n{grid}"
        ))
    };
    let grid = "[sweep.grid]\nnetwork.delay_ms = [5, 50]\n\"fault.0.for_s\" = [2, 3, 4]\ndisk.sync_us = [[1, 2]]\n";
    let variants = with(grid).unwrap().variants().unwrap();
    let names: Vec<&str> = variants.iter().map(|variant| variant.name.as_str()).collect();
    assert_eq!(names.len(), 6);
    assert_eq!(names[0], "disk.sync_us=1-2,fault.0.for_s=2,network.delay_ms=5");
    let delays: Vec<u64> = variants.iter().map(|variant| variant.scenario.network.delay_ms).collect();
    assert_eq!(delays.iter().filter(|delay| **delay == 50).count(), 3);
    assert!(variants.iter().any(|variant| variant.scenario.fault[0].get_ref().for_s == Some(4)));
    assert_eq!(with("").unwrap().variants().unwrap()[0].name, "base");

    let wrong = |grid: &str| complaint(&with(grid).unwrap_err());
    let text = wrong("[sweep.grid]\nnetwork.delay_ms = [5, \"far\"]\n");
    assert!(text.contains("line 12") && text.contains("far"), "{text}");
    let text = wrong("[sweep.grid]\nnetwork.delay_msec = [5]\n");
    assert!(text.contains("line 12") && text.contains("delay_ms\"?"), "{text}");
    let text = wrong("[sweep.grid]\nnetwork.delay_ms = 5\n");
    assert!(text.contains("takes a list"), "{text}");
    let text = wrong("[sweep.grid]\nfault.3.for_s = [1]\n");
    assert!(text.contains("fault has 1 entries"), "{text}");
    let text = wrong("[sweep]\nseed = 3\n");
    assert!(text.contains("did you mean \"seeds\""), "{text}");
}

/// The rest was left unread, and another experiment ran.
#[test]
fn a_list_with_too_many_values_is_refused_where_it_stands() {
    for (more, expected) in [
        (
            "[[fault]]\nat_s = 1\nwhat = \"leave\"\nwho = { nodes = [0, 1, 2] }",
            "line 9, column 17: nodes takes 2 values, and has 3 (the first",
        ),
        ("[disk]\nsync_us = [1, 2, \"x\"]", "line 7, column 11: sync_us takes 2 values"),
        ("[sweep.grid]\ndisk.sync_us = [[1, 2], [1, 2, 3]]", "line 7, column 25: sync_us takes 2 values"),
    ] {
        let text = complaint(&Experiment::parse(&format!("{SMALL}{more}")).expect_err(more));
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn a_variant_is_what_its_name_says_and_that_fits_a_folder() {
    let with = |grid: &str| Experiment::parse(&format!("{SMALL}[sweep.grid]\n{grid}")).and_then(|it| it.variants());
    let within = with("workload = [{ clients = 3 }]\n\"workload.think_ms\" = [50]").expect("both fit");
    assert_eq!((within[0].scenario.workload.clients, within[0].scenario.workload.think_ms), (3, 50));
    let group = "{ jurisdiction = \"FR\", operators = 3, nodes = 2, city = \"Paris\", access = \"business-fibre\" }";
    let large = with(&format!("population = [[{group}], [{group}, {group}]]")).expect("both stand");
    assert_eq!([&*large[0].name, &*large[1].name], ["population=value-0", "population=value-1"]);
    let many = "network.delay_ms network.inside_ms network.site_us network.jitter_percent network.frame_us network.loss_per_mille \
        network.duplicates_per_mille network.bandwidth_mbit network.handshake_round_trips workload.clients workload.think_ms workload.reads_per_mille";
    let grid: Vec<String> = many.split(' ').map(|key| format!("{key} = [1]")).collect();
    let text = complaint(&with(&grid.join("\n")).expect_err("it is too long"));
    assert!(text.contains("cannot be a directory") && text.contains("line "), "{text}");
}

#[test]
fn what_must_be_seen_and_was_not_fails_the_run() {
    let seen = |more: &str| -> Vec<Property> {
        run(&parsed(&SMALL.replace("duration_s = 10", more)), 1)
            .violations
            .iter()
            .map(|violation| violation.property)
            .collect()
    };
    assert_eq!(
        seen("duration_s = 10\nsettle_s = 10\nsometimes = [{ what = \"node-called-down\" }]"),
        [Property::Sometimes]
    );
    assert_eq!(seen("duration_s = 10\nsettle_s = 10"), []);
}

#[test]
fn a_run_stops_at_its_first_violation_if_told_to() {
    let unfelt = "[[fault]]\nat_s = 1\nwhat = \"disk-full\"\n";
    let whole = run(&parsed(&format!("{SMALL}{unfelt}")), 1);
    let stopped = run(&parsed(&format!("{SMALL}{unfelt}[stop]\nat_first_violation = true\n")), 1);
    assert_eq!((whole.violations.len(), stopped.violations.len()), (1, 1));
    assert!(stopped.simulated_s < whole.simulated_s, "{} {}", stopped.simulated_s, whole.simulated_s);
}

#[test]
fn the_schema_knows_every_table() {
    let schema: serde_json::Value = serde_json::from_str(&Scenario::schema()).unwrap();
    for key in ["include", "population", "network", "fault", "liar", "knobs", "expect", "sometimes", "sweep", "stop"] {
        assert!(schema["properties"].get(key).is_some(), "{key}");
    }
    assert_eq!(schema["additionalProperties"], false);
}
