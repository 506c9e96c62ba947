//! Every scenario that ships can be read, and every key is documented.
use std::collections::BTreeSet;

use bocage_simulator::{Scenario, scenario::shipped};

#[test]
fn every_scenario_that_ships_is_one() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios");
    let mut names = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let scenario = Scenario::load(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        assert_eq!(Some(scenario.name.as_str()), path.file_stem().and_then(|stem| stem.to_str()));
        assert!(!scenario.story.is_empty());
        names.push(scenario.name);
    }
    assert!(names.contains(&"hundred".to_owned()), "{names:?}");
}

#[test]
fn an_embedded_scenario_needs_no_repository() {
    for embedded in shipped::ALL {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("copy.toml");
        std::fs::write(&path, embedded.text()).unwrap();
        embedded.data().for_each(|(name, text)| std::fs::write(folder.path().join(name), text).unwrap());
        let original = crate::common::shipped(&embedded.outline().name);
        assert_eq!(Scenario::load(&path).unwrap().to_toml(), original.to_toml());
    }
}

#[test]
fn the_reference_has_every_key() {
    let reference = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/simulator/scenarios.md"));
    let reference = reference.unwrap();
    let code = reference.split('`').skip(1).step_by(2);
    let documented: BTreeSet<_> = code.flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && c != '_')).collect();
    let schema: serde_json::Value = serde_json::from_str(&Scenario::schema()).unwrap();
    let tables = schema["$defs"].as_object().unwrap().values().chain([&schema]);
    let keys = tables.filter_map(|table| table["properties"].as_object()).flat_map(serde_json::Map::keys);
    let (found, missing): (Vec<_>, Vec<_>) = keys.partition(|key| documented.contains(key.as_str()));
    assert!(found.len() > 100 && missing.is_empty(), "{missing:?}");
}
