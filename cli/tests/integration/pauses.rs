//! Hosters take turns to reboot. The pilot and the simulator cover databases and faults.
use serde_json::Value;

use crate::common::{
    hedge::{Demo, kill},
    nodes::eventually,
};

#[test]
fn a_second_hoster_waits_until_the_paused_node_is_back_with_its_vote() {
    let demo = Demo::start("turns");
    let status = || demo.status(&demo.nodes()[0])["cells"][0].clone();
    eventually("the cell knows of pauses", || status()["rules"].as_u64() >= Some(30));
    let voters = || -> Vec<Value> {
        let replicas = status()["replicas"].as_array().unwrap().clone();
        replicas.into_iter().filter(|it| it["role"] == "voter").map(|it| it["node_id"].clone()).collect()
    };
    let before = voters();
    let others: Vec<_> = demo.nodes()[1..].iter().filter(|node| before.contains(&node["node_id"])).collect();
    let pause = |node: &Value, flags: &[&str]| {
        demo.person.types(&[&["node", "pause", "--dir", node["dir"].as_str().unwrap()], flags].concat())
    };
    let (first, second) = (others[0], others[1]);
    let name = first["operator"].as_str().unwrap();

    pause(first, &["--for", "2h"]).failed(2, &["--for must be from", "node drain"]);
    assert!(pause(first, &["--for", "5m"]).err.contains("is paused, and may stop now"));
    for view in ["status", "apps"] {
        let shown = demo.person.types(&["node", view, "--dir", first["dir"].as_str().unwrap()]).out;
        assert!(shown.contains("paused until"), "{shown}");
    }
    kill(first);
    let refused = pause(second, &["--check"]);
    assert_eq!(refused.code, 7, "{}", refused.err);
    assert!(refused.out.contains(name) && refused.out.contains("guestbook"), "{}", refused.out);
    pause(second, &["--wait", "1s"]).failed(7, &["not-paused", name]);

    let _again = demo.start_again(first);
    assert!(pause(second, &["--wait", "2m"]).err.contains("is paused, and may stop now"));
    assert!(pause(second, &["--undo"]).err.contains("has resumed"));
    assert_eq!(voters(), before);
}
