//! The node directories and the export that the release wrote open with all their data.
use std::{
    collections::BTreeMap,
    fs::{self, File},
    process::Command,
};

use serde_json::{Value, json};

use super::{fixture, read_json};
use crate::common::{
    Person,
    hedge::{Demo, control, through},
    nodes::{eventually, free_port, run_in},
};

impl Demo {
    /// The released five-node mesh, running on this build.
    fn released() -> Self {
        let tenant = Person::new();
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xf"]).arg(fixture("b1834d26", "data.tar.xz")).current_dir(tenant.home.path());
        assert!(tar.status().unwrap().success(), "this test needs xz: apt-get install xz-utils");

        let mut ports = BTreeMap::new();
        let mut relocate = |file: &str| {
            let text = fs::read_to_string(tenant.path(file)).unwrap();
            tenant.has(file, with_free_ports(&text, &mut ports))
        };
        let mut mesh = read_json(&relocate("mesh.json"));
        let start = |node: &mut Value| {
            let dir = format!("mesh/{}", node["operator"].as_str().unwrap());
            node["dir"] = json!(tenant.path(&dir));
            relocate(&format!("{dir}/bocage.toml"));
            run_in(&tenant, &dir, File::create(tenant.path(&format!("{dir}/log"))).unwrap())
        };
        let processes = mesh["nodes"].as_array_mut().unwrap().iter_mut().map(start).collect();
        let dir = tenant.path("mesh");
        Self::adopt(tenant, dir, mesh, processes)
    }

    /// Waits for a successful response. Errors are retried while the mesh starts; a wrong body is not.
    fn await_body(&self, node: &Value, app: &str, path: &str) -> String {
        let host = self.said["host"].as_str().unwrap().replacen("guestbook", app, 1);
        let mut body = None;
        eventually(&format!("{} serves {app}{path}", node["operator"]), || {
            body = through(node, &host, "GET", path);
            body.is_some()
        });
        body.unwrap()
    }

    fn entry_texts(&self, node: &Value, app: &str) -> Vec<String> {
        let (mut texts, mut after) = (Vec::new(), json!(0));
        loop {
            let page = self.await_body(node, app, &format!("/entries?after={after}"));
            let page: Vec<Value> = serde_json::from_str(&page).unwrap();
            let Some(last) = page.last() else { return texts };
            after = last["id"].clone();
            texts.extend(page.iter().map(|entry| entry["text"].as_str().unwrap().to_owned()));
        }
    }

    fn cli(&self, args: &[&str]) -> String {
        let said = self.types(&[args, &["--node", control(&self.nodes()[0])]].concat());
        assert_eq!(said.code, 0, "{args:?}: {}", said.err);
        said.out
    }
}

/// Replaces each port in a settings file, because a parallel test may be using the recorded one.
fn with_free_ports(text: &str, ports: &mut BTreeMap<String, String>) -> String {
    ["127.0.0.1:", "/udp/", "/tcp/"].into_iter().fold(text.to_owned(), |text, prefix| {
        let mut parts: Vec<String> = text.split(prefix).map(str::to_owned).collect();
        for part in &mut parts[1..] {
            let digits = part.bytes().take_while(u8::is_ascii_digit).count();
            let port = ports.entry(part[..digits].to_owned()).or_insert_with(free_port);
            part.replace_range(..digits, port);
        }
        parts.join(prefix)
    })
}

#[test]
fn a_released_mesh_and_its_export_open_with_all_their_data() {
    let mesh = Demo::released();
    let entries: Vec<String> = (1..=50).map(|number| format!("entry {number}")).collect();
    assert_eq!(mesh.nodes().len(), 5);
    for node in mesh.nodes() {
        assert_eq!(mesh.entry_texts(node, "guestbook"), entries);
        assert_eq!(serde_json::from_str::<Value>(&mesh.await_body(node, "visits", "/")).unwrap()["visits"], 3);
        assert_eq!(mesh.await_body(node, "ex", "/setting"), "old secret");
    }
    assert_eq!(mesh.cli(&["kv", "get", "guestbook", "clé"]), "été");

    mesh.cli(&["kv", "set", "guestbook", "clé", "hiver"]);
    assert_eq!(mesh.cli(&["kv", "get", "guestbook", "clé"]), "hiver");

    mesh.cli(&["import", "guestbook.bundle.tar", "--name", "copy"]);
    assert_eq!(mesh.entry_texts(&mesh.nodes()[0], "copy"), entries);
    assert_eq!(mesh.cli(&["kv", "get", "copy", "clé"]), "été");
}
