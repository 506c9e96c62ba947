//! The control API's long poll, and the commands that wait on it.

use std::{
    fs::{self, File},
    process::Command,
};

use bocage_node::{control::auth, keyfile::KeyFile, settings::wall};
use serde_json::Value;

use crate::common::{
    Person,
    hedge::{Demo, control},
    nodes::eventually,
};

/// A request to a node's control port, signed by `tenant` if there is one.
fn get(node: &Value, tenant: Option<&Person>, path: &str) -> Value {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--max-time", "60", &format!("http://{}{path}", control(node))]);
    if let Some(tenant) = tenant {
        let key = KeyFile::load_any(&tenant.path("config/bocage/tenant.key")).unwrap();
        let signature = auth::sign(&key, "GET", path, b"", wall());
        curl.args(["-H", &format!("{}: {}", auth::AUTHORIZATION, signature.to_str().unwrap())]);
    }
    serde_json::from_slice(&curl.output().unwrap().stdout).unwrap()
}

#[test]
fn a_tenant_waits_for_changes_through_any_node() {
    let demo = Demo::start_with("demo", &["--operators", "4"]);
    let (tenant, stranger) = (&demo.person, Person::new());
    stranger.asks(&["login"]);
    let cell = &demo.status(&demo.nodes()[0])["cells"][0];
    let (voters, others): (Vec<_>, Vec<_>) = demo
        .nodes()
        .iter()
        .partition(|node| cell["replicas"].as_array().unwrap().iter().any(|it| it["node_id"] == node["node_id"]));
    let path = format!("/v1/cells/{}/changes", cell["cell"].as_str().unwrap());

    for (node, max) in [(voters[0], "7"), (others[0], "8")] {
        let after = |cursor: &str| {
            let response = get(node, Some(tenant), &format!("{path}?wait_ms=300&cursor={cursor}"));
            response["cursor"].as_str().map(str::to_owned)
        };
        let mut cursor = String::new();
        eventually("a write to a store leaves the cursor as it is", || {
            cursor = after("").unwrap_or_default();
            tenant.asks(&["kv", "set", "guestbook", "key", max]);
            after(&cursor).is_some_and(|next| next == cursor)
        });
        tenant.asks(&["scale", "guestbook", "--max", max]);
        eventually("the cursor moves", || after(&cursor).is_some_and(|next| next != cursor));
        for (caller, path) in [(None, &path[..]), (Some(&stranger), &path), (Some(tenant), "/v1/node/changes")] {
            assert_eq!(get(node, caller, path)["code"], "unauthorised", "{path}");
        }
    }

    let mut follow = tenant.command(&["events", "guestbook", "-fv", "-o", "json", "--node", control(others[0])]);
    let log = File::create(tenant.path("follow.log")).unwrap();
    let mut follow = follow.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
    let shows = |text: &str| fs::read_to_string(tenant.path("follow.log")).unwrap().contains(text);
    let followed = std::panic::catch_unwind(|| {
        eventually("it waits with a cursor", || shows("/changes?wait_ms=10000&cursor="));
        tenant.asks(&["rm", "guestbook", "--yes"]);
        eventually("it prints the new event", || shows(r#""kind":"deleted""#));
    });
    follow.kill().unwrap();
    follow.wait().unwrap();
    followed.unwrap();
}
