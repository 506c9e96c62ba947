//! Apps with volumes that cannot start, or that take long to stop.

use super::image;
use crate::common::hedge::Demo;

/// The app `notes`, which runs `script` with a volume at `/www`.
fn notes(nodes: usize, script: &str, stop: &str) -> Demo {
    let busybox = image("busybox");
    let mesh = Demo::isolated(nodes);
    let compose = format!(
        "name: notes
services:
  web: {{image: '{busybox}', command: [sh, -ec, '{script}'], ports: [80], volumes: [data:/www], {stop}}}
volumes: {{data: {{x-bocage: {{size: 8 MiB}}}}}}"
    );
    mesh.has("compose.yaml", compose);
    mesh
}

#[test]
fn a_rescue_shell_frees_a_full_volume() {
    let mesh = notes(3, "echo up >$$(mktemp -p /www); exec httpd -f -h /www", "stop_signal: SIGKILL");
    let host = &mesh.live("bocage deploy");
    let scale = || ["scale_min", "scale_max"].map(|it| mesh.json("status notes")[it].as_u64().unwrap());
    mesh.tries("bocage exec --rescue notes --service typo true").failed(1, &["--service: web"]);
    mesh.tries("bocage exec notes -- dd if=/dev/zero of=/www/big bs=4k").failed(1, &["No space left"]);
    mesh.tries("bocage restart notes").failed(7, &["bocage exec --rescue notes"]);

    // It outlasts several attempts of the crash loop.
    let repair = "sleep 10; rm /www/big; echo one >/www/note; exit 9";
    mesh.tries(&format!("bocage exec --rescue notes -- sh -c '{repair}'")).failed(9, &["--min 1 --max 1"]);
    assert_eq!(scale(), [1, 1]);
    mesh.await_page(0, host, "/note", "one");

    mesh.sh("bocage scale notes --min 0 --max 0; echo two | bocage exec --rescue notes -- dd of=/www/note");
    assert_eq!(mesh.sh("bocage exec --rescue notes cat /www/note"), "two\n");
    assert_eq!(scale(), [0, 0]);
    mesh.tries("bocage exec notes true").failed(3, &["bocage exec --rescue notes"]);
    mesh.sh("bocage scale notes --min 1 --max 1");
    mesh.await_page(0, host, "/note", "two");
}

#[test]
fn planned_stops_wait_for_the_grace_period() {
    let script = r#"stop() { sleep $$(cat /www/delay); printf "saved " >>/www/log; exit; }; trap stop TERM;
      printf "start " >>/www/log; echo 2 >/www/delay; httpd -h /www; sleep 600 & wait"#;
    let mesh = notes(5, script, "stop_signal: SIGTERM, stop_grace_period: 60s");
    let host = &mesh.live("bocage deploy");
    let log = |stops: usize| format!("{}start", "start saved ".repeat(stops));
    let snapshot = &mesh.json("volumes snapshot notes")["id"];

    let writer = mesh.host_of("notes");
    mesh.sh("echo 20 | bocage exec notes -- dd of=/www/delay");
    mesh.sh(&format!("timeout 180 bocage node drain --dir {}", mesh.field(writer, "dir")));
    let edge = (writer + 1) % 4;
    mesh.await_page(edge, host, "/log", &log(1));

    mesh.sh("bocage restart notes");
    mesh.await_page(edge, host, "/log", &log(2));
    assert_eq!(mesh.sh("bocage exec --rescue notes cat /www/log"), "start saved ".repeat(3));
    mesh.await_page(edge, host, "/log", &log(3));

    mesh.sh(&format!("bocage volumes restore notes {snapshot} --yes"));
    mesh.await_page(edge, host, "/log", "start start");
    let safety = mesh.json("volumes list notes")["snapshots"].as_array().unwrap().last().unwrap()["id"].clone();
    let saved = mesh.sh(&format!("bocage volumes export notes data --snapshot {safety} | tar -xO log"));
    assert_eq!(saved, "start saved ".repeat(4));
}
