//! The committed description of the control API is the one that a node serves.
use std::{fs, process::Command};

use serde_json::Value;

use crate::common::{
    Person,
    nodes::{eventually, node, run, with},
    root,
};

#[test]
fn the_api_reference_is_current() {
    let person = Person::new();
    person.asks(&with(&["mesh", "found", "test"], &node("alder")));
    let _running = run(&person);
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--fail", "--max-time", "30", "http://localhost/v1/openapi.json", "--unix-socket"]);
    curl.arg(person.path("n/control.sock"));
    let mut served = Value::Null;
    eventually("the control API is up", || {
        served = serde_json::from_slice(&curl.output().unwrap().stdout).unwrap_or_default();
        served.is_object()
    });
    served.sort_all_objects();
    let page = format!("{served:#}\n");
    let path = root().join("docs/reference/generated/openapi.json");
    if std::env::var_os("BOCAGE_WRITE_DOCS").is_some_and(|value| value == "1") {
        fs::write(&path, &page).unwrap();
    }
    assert!(
        fs::read_to_string(path).is_ok_and(|text| text == page),
        "openapi.json is out of date. Run: BOCAGE_WRITE_DOCS=1 cargo test -p bocage reference::"
    );
}
