//! An app's secrets go where it goes: its host dies, and a guest on a node that was no host when its tenant set them reads them.
use std::{
    collections::BTreeSet,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use crate::common::hedge::{Demo, kill};
use bocage_protocol::{cell::Secrets, codec};
use serde_json::Value;

/// A stand-in serves within this.
const STAND_IN_MAX: Duration = Duration::from_mins(1);
/// All voters say which rules they know within this.
const AGREED_MAX: Duration = Duration::from_mins(1);

/// As many instances as there are homes but one: who stands in is new to the app.
const MANIFEST: &str = r#"
app = "exerciser"
[component]
path = "exerciser.wasm"
[place]
home = ["FR", "DE", "BE"]
[scale]
min = 3
max = 4
"#;

/// What a guest finds among its settings, asked at the edge of a node.
fn setting(host: &str, node: &Value) -> Option<String> {
    let port = node["edge"].as_str().unwrap().rsplit_once(':').unwrap().1;
    let url = format!("http://{host}:{port}/setting");
    let ran = Command::new("curl").args(["--silent", "--fail", "--max-time", "10", &url]).output();
    let output = ran.expect("this test needs curl: apt-get install curl");
    output.status.success().then(|| String::from_utf8(output.stdout).expect("it answers text"))
}

impl Demo {
    fn looks(&self, through: &Value) -> Value {
        self.person.asks(&["status", "exerciser", "--node", through["control"].as_str().unwrap()])
    }

    fn sets(&self, through: &Value, name: &str, value: &str) {
        let file = self.person.has("value", value);
        let args = ["secrets", "set", "exerciser", name, "--node", through["control"].as_str().unwrap()];
        let mut command = self.person.command(&args);
        let set = crate::common::said(command.stdin(std::fs::File::open(file).unwrap()).output().unwrap());
        assert_eq!(set.code, 0, "{}", set.err);
    }

    /// The encrypted secrets as the cell stores them; `None` while the cell does not answer.
    fn sealed(&self, through: &Value) -> Option<Secrets> {
        let status = self.looks(through);
        let url = format!("http://localhost/v1/cells/{}/secrets", status["cells"][0]["cell"].as_str().unwrap());
        let socket = format!("{}/control.sock", through["dir"].as_str().unwrap());
        let output =
            Command::new("curl").args(["--silent", "--max-time", "10", "--unix-socket", &socket, &url]).output();
        let answer: Value = serde_json::from_slice(&output.unwrap().stdout).ok()?;
        let bytes = data_encoding::BASE64.decode(answer["secrets"].as_str()?.as_bytes()).unwrap();
        Some(codec::decode("secrets", &bytes).unwrap())
    }

    /// Nodes whose instances serve.
    fn serve(&self, through: &Value) -> BTreeSet<String> {
        let status = self.looks(through);
        let running = status["instances"].as_array().unwrap().iter().filter(|it| it["state"] == "running");
        running.map(|it| it["node_id"].as_str().unwrap().to_owned()).collect()
    }
}

fn within<T>(most: Duration, what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = found() {
            return found;
        }
        assert!(began.elapsed() < most, "not within {most:?}: {what}");
        thread::sleep(Duration::from_millis(200));
    }
}

#[test]
fn a_stand_in_on_a_node_that_never_had_the_app_reads_its_secrets() {
    let demo = Demo::bare(5);
    let wasm = crate::common::root().join("examples/fixtures/exerciser/exerciser.wasm");
    demo.person.has("exerciser/exerciser.wasm", std::fs::read(wasm).unwrap());
    let manifest = demo.person.has("exerciser/exerciser.toml", MANIFEST);
    let first = &demo.nodes()[0];
    let deployed =
        demo.person.asks(&["deploy", manifest.to_str().unwrap(), "--node", first["control"].as_str().unwrap()]);
    let host = deployed["host"].as_str().unwrap().to_owned();
    within(AGREED_MAX, "its members know how data keys are cared for", || {
        (demo.looks(first)["cells"][0]["rules"].as_u64() >= Some(8)).then_some(())
    });
    demo.sets(first, "greeting", "s3cret\n");
    let hosts = within(STAND_IN_MAX, "three serve", || Some(demo.serve(first)).filter(|hosts| hosts.len() == 3));
    within(STAND_IN_MAX, "all of them read it", || {
        let read = |node: &String| setting(&host, demo.node(node)).as_deref() == Some("s3cret");
        hosts.iter().all(read).then_some(())
    });

    let dies = demo.node(hosts.first().unwrap());
    let asked = demo.nodes().iter().find(|node| node["node_id"] != dies["node_id"]).unwrap();
    kill(dies);
    let killed = Instant::now();
    let newcomer =
        within(STAND_IN_MAX, "a stand-in serves", || demo.serve(asked).into_iter().find(|node| !hosts.contains(node)));
    let took = killed.elapsed();
    let read = within(STAND_IN_MAX, "it answers", || setting(&host, demo.node(&newcomer)));
    assert_eq!(read, "s3cret", "it starts with its secrets or not at all");
    println!("a stand-in served with its secrets {took:?} after the death");

    within(STAND_IN_MAX, "the data key is rotated and the dead node has no copy of it", || {
        let secrets = demo.sealed(asked)?;
        let revoked = secrets.wraps.iter().all(|(node, _)| dies["node_id"] != node.to_string());
        (revoked && secrets.custody()?.rotated > 0).then_some(())
    });
    demo.sets(asked, "other", "more\n");
    let names = demo.person.asks(&["secrets", "list", "exerciser", "--node", asked["control"].as_str().unwrap()]);
    assert_eq!(names, serde_json::json!(["greeting", "other"]), "the tenant opens what holders sealed");
    within(STAND_IN_MAX, "all who are left read it", || {
        let hosts = demo.serve(asked);
        let read = |node: &String| setting(&host, demo.node(node)).as_deref() == Some("s3cret");
        (hosts.len() >= 3 && hosts.iter().all(read)).then_some(())
    });
}
