//! Each release's subcommands, flags, routes and JSON fields still exist.
use std::process::Command;

use serde_json::{Value, json};

use super::{RELEASES, fixture, read_json};
use crate::common::{
    Person,
    nodes::{eventually, node, run, with},
};

#[test]
fn every_released_subcommand_keeps_its_flags() {
    let person = Person::new();
    let released = RELEASES.map(|release| read_json(&fixture(release, "cli.json")));
    for (command, flags) in released.iter().flat_map(|it| it.as_object().unwrap()) {
        let args: Vec<&str> = command.split(' ').skip(1).chain(["--help"]).collect();
        let help = person.types(&args);
        assert_eq!(help.code, 0, "{command}: {}", help.err);
        assert!(help.out.contains(&format!("Usage: {command}")), "{command}: {}", help.out);
        // Only flags at the start of a line count: one that an example mentions may no longer exist.
        let declared: Vec<&str> = help
            .out
            .lines()
            .flat_map(|line| line.split_whitespace().take_while(|word| word.starts_with('-')))
            // What follows the name is punctuation, or an optional value as in `--flag[=<BOOL>]`.
            .filter_map(|word| word.split([',', '.', '[']).next())
            .collect();
        for flag in flags.as_array().unwrap() {
            assert!(declared.contains(&flag.as_str().unwrap()), "{command} has lost {flag}:\n{}", help.out);
        }
    }
}

#[test]
fn every_released_route_is_served_and_keeps_its_fields() {
    let person = Person::new();
    person.asks(&with(&["mesh", "found", "test"], &node("alder")));
    let _running = run(&person);
    eventually("the control API is up", || request(&person, "GET", "/healthz").0 == 200);

    let released = RELEASES.map(|release| read_json(&fixture(release, "openapi.json")));
    let current: Value = serde_json::from_str(&request(&person, "GET", "/v1/openapi.json").1).unwrap();
    for section in ["paths", "components"] {
        for api in &released {
            assert_eq!(removed(&api[section], &current[section], section), [""; 0]);
        }
    }

    // A handler explains its 404; the router's has no body.
    let is_routed = |method: &str, path: &str| match request(&person, method, path) {
        (404, body) => !body.is_empty(),
        (status, _) => status != 0 && status != 405,
    };
    assert!(!is_routed("GET", "/v1/missing") && !is_routed("DELETE", "/v1/status"));
    for path in ["/readyz", "/metrics", "/version"] {
        assert!(is_routed("GET", path), "{path}");
    }
    let routes = released.iter().flat_map(|api| api["paths"].as_object().unwrap());
    // Only the public endpoint serves challenges, and `internet::endpoint` requests one there.
    for (path, methods) in routes.filter(|(path, _)| *path != "/v1/challenge") {
        for method in methods.as_object().unwrap().keys() {
            assert!(is_routed(&method.to_uppercase(), &path.replace(['{', '}'], "")), "{method} {path}");
        }
    }
}

/// Status (0 without a response) and body. The request body is malformed, so that no route changes anything.
fn request(person: &Person, method: &str, path: &str) -> (u16, String) {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--max-time", "30", "--write-out", "\n%{http_code}", "--data", "{", "-X", method]);
    curl.arg("--unix-socket").arg(person.path("n/control.sock")).arg(format!("http://localhost{path}"));
    // Some routes answer in CBOR.
    let out = String::from_utf8_lossy(&curl.output().unwrap().stdout).into_owned();
    let (body, status) = out.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), body.to_owned())
}

/// Paths of the parts of `old` that `new` lacks or has changed. Additions, order and prose are ignored.
fn removed(old: &Value, new: &Value, path: &str) -> Vec<String> {
    match (old, new) {
        (Value::Object(fields), Value::Object(_)) => fields
            .iter()
            .filter(|(name, value)| !(value.is_string() && ["description", "summary"].contains(&name.as_str())))
            .flat_map(|(name, value)| removed(value, &new[name], &format!("{path}/{name}")))
            .collect(),
        (Value::Array(items), Value::Array(candidates)) => items
            .iter()
            .filter(|item| !candidates.iter().any(|candidate| removed(item, candidate, path).is_empty()))
            .map(|item| format!("{path}/{item}"))
            .collect(),
        _ if old == new => Vec::new(),
        _ => vec![path.to_owned()],
    }
}

#[test]
fn the_comparison_allows_additions_and_reports_removals() {
    let old = json!({"description": "a", "enum": [1, 2], "fields": {"description": {}, "id": {"type": "string"}}});
    let mut grown = old.clone();
    (grown["description"], grown["enum"], grown["fields"]["more"]) = (json!("b"), json!([3, 2, 1]), json!({}));
    assert_eq!(removed(&old, &grown, ""), [""; 0]);
    let broken = json!({"enum": [1], "fields": {"id": {"type": "integer"}}});
    assert_eq!(removed(&old, &broken, ""), ["/enum/2", "/fields/description", "/fields/id/type"]);
}
