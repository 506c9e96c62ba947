//! A node comes back after long, on the demo's processes: see `docs/apps/recovery.md`.
use std::{fs, time::Instant};

use crate::common::{
    hedge::{Demo, control, kill, through},
    nodes::eventually,
    root,
};
use serde_json::Value;

/// Six of seven operators stand at home.
const MANIFEST: &str = r#"
app = "book"
component = { path = "guestbook.wasm" }
place = { home = ["FR", "DE", "BE", "ES", "NL"] }
"#;

/// The nodes that vote, as one of the demo's says.
fn voters<'a>(demo: &'a Demo, asked: &Value) -> Vec<&'a Value> {
    let status = demo.person.types(&["status", "book", "--node", control(asked), "-o", "json"]);
    let status: Value = serde_json::from_str(&status.out).unwrap_or_default();
    let replicas = status["cells"][0]["replicas"].as_array().into_iter().flatten();
    replicas.filter(|it| it["role"] == "voter").filter_map(|it| Some(demo.node(it["node_id"].as_str()?))).collect()
}

/// It knew of no app, and had a second cell founded: from then on the app answered from that, with nothing in its stores.
#[test]
fn a_deploy_through_a_node_that_has_just_started_is_a_release_of_the_app_that_exists() {
    let demo = Demo::bare(5);
    let wasm = fs::read(root().join("examples/guestbook/guestbook.wasm")).expect("it is in the repository");
    demo.person.has("book/guestbook.wasm", wasm);
    let manifest = demo.person.has("book/book.toml", MANIFEST);
    let manifest = manifest.to_str().expect("its path is text");
    let first = demo.person.asks(&["deploy", manifest, "--node", control(&demo.nodes()[0])]);
    let away = demo.nodes().last().expect("the demo has nodes");
    kill(away);
    let _back = demo.start_again(away);
    let began = Instant::now();
    while demo.person.types(&["deploy", manifest, "--no-wait", "--node", control(away)]).code != 0 {
        assert!(began.elapsed().as_secs() < 60, "a script that tries until it works does not get through");
    }
    let cell = first["cell"].as_str().expect("a deploy names its cell");
    let status = demo.person.asks(&["status", &cell[..8], "--node", control(away)]);
    assert!(status["releases"].as_array().is_some_and(|releases| releases.len() > 1), "{status}");
}

/// Nobody whom its replica believes can tell it that it was replaced, and its edge failed for that app for ever.
#[test]
fn the_edge_of_a_node_that_has_outlived_all_voters_that_it_knew_finds_the_app() {
    let demo = Demo::bare(7);
    let wasm = fs::read(root().join("examples/guestbook/guestbook.wasm")).expect("it is in the repository");
    demo.person.has("book/guestbook.wasm", wasm);
    let manifest = demo.person.has("book/book.toml", MANIFEST);
    let manifest = manifest.to_str().expect("its path is text");
    let deployed = demo.person.asks(&["deploy", manifest, "--node", control(&demo.nodes()[0])]);
    let first = voters(&demo, &demo.nodes()[0]);
    assert_eq!(first.len(), 3);
    let stays = demo.nodes().iter().find(|node| !first.contains(node)).expect("four do not vote");
    for voter in &first {
        kill(voter);
        eventually("another has its vote", || {
            let now = voters(&demo, stays);
            now.len() == 3 && !now.contains(voter)
        });
        // Until the swap is over the old voters need their majority too. One write follows its end, and the next says that it is agreed.
        for value in ["one", "two"] {
            demo.person.asks(&["kv", "set", "book", "swap", value, "--node", control(stays)]);
        }
    }
    let host = deployed["host"].as_str().expect("a deploy names its hostname");
    let _back = demo.start_again(first[0]);
    let began = Instant::now();
    eventually("its edge serves the app", || through(first[0], host, "GET", "/entries").is_some());
    println!("the edge of a node that has outlived all voters that it knew serves the app after {:?}", began.elapsed());
}
