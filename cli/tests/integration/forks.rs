//! An operator that goes back to an old disk can make a second quorum, and so fork an app.

use crate::common::{faults::DAEMON, hedge::Demo};

#[test]
fn an_old_disk_forks_an_app_and_its_operator_is_named_and_both_sides_are_kept() {
    let demo = Demo::start_with("demo", &["--operators", "3"]);
    let (first, second, faulty) = (0, 1, 2);
    let at = |node, line: &str| format!("bocage --node {} {line}", demo.field(node, "control"));
    // The voters sign a write within a second or two.
    let write = |node, key: &str| {
        demo.await_output(&at(node, &format!("kv set guestbook {key} x && sleep 5 && echo done")), "done");
    };
    let disk = demo.dir(faulty).join("disk").display().to_string();
    demo.signal("KILL", &[second, faulty], &[DAEMON]);
    demo.sh(&format!("cp -a {disk} old"));
    demo.restart(faulty, &[DAEMON]);
    write(first, "first-side");

    demo.signal("STOP", &[first], &[DAEMON]);
    demo.signal("KILL", &[faulty], &[DAEMON]);
    demo.sh(&format!("rm -r {disk} && mv old {disk}"));
    demo.restart(faulty, &[DAEMON]);
    demo.restart(second, &[DAEMON]);
    write(second, "second-side");
    demo.signal("CONT", &[first], &[DAEMON]);

    let events = at(first, "events guestbook -o json");
    demo.await_output(&events, "state_set_aside");
    demo.await_output(&events, "fault_proven");
    let named = format!("Operator {} ", demo.field(faulty, "operator"));
    demo.await_output(&at(second, "status guestbook"), &named);
    demo.await_output(&at(first, "evidence guestbook --out proof.json"), "Proven faults");
    let evidence = demo.json("evidence verify proof.json");
    assert!(evidence["faults"].as_array().unwrap().iter().all(|it| it["node_id"] == demo.field(faulty, "node_id")));
    let forged =
        r#"sed -E 's/"(forked|rolled_back)"/"altered"/' proof.json >forged.json; bocage evidence verify forged.json"#;
    demo.tries(forged).failed(1, &["altered"]);

    demo.sh(&at(first, "export guestbook live.tar"));
    demo.sh(&at(first, "export guestbook --line 1 aside.tar"));
    assert_eq!(demo.sh("grep -aohE '(first|second)-side' live.tar aside.tar | sort").trim(), "first-side\nsecond-side");
}
