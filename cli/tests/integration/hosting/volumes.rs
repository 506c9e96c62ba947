use super::{image, under_load};
use crate::common::{
    faults::{DAEMON, RUNNER, VOLUMES},
    hedge::Demo,
    nodes::eventually,
};

fn manifest(image: &str, command: &str, volume: &str) -> String {
    format!(
        "app = 'notes'\n[container]\nimage = '{image}'\ncommand = '{command}'\n[volumes.{volume}]\npath = '/www'\nsize = '8 MiB'"
    )
}

/// An app that serves its volume, with `/note` in it.
pub(super) fn notes(start: impl FnOnce() -> Demo) -> (Demo, String, String) {
    let busybox = image("busybox");
    let mesh = start();
    mesh.has("bocage.toml", manifest(&busybox, "httpd -f -h /www", "data"));
    let host = mesh.live("bocage deploy");
    assert_eq!(mesh.get(0, &host, "/").unwrap(), "hello", "a new volume has the image's files");
    note(&mesh, "one");
    (mesh, host, busybox)
}

pub(super) fn note(mesh: &Demo, text: &str) {
    mesh.sh(&format!("echo {text} | bocage exec notes -- dd of=/www/note conv=fsync"));
}

#[test]
fn a_demo_is_ready_only_when_its_slowest_runner_is() {
    notes(|| {
        let mesh = Demo::isolated(3);
        let runc = mesh.sh("bocage demo stop >&2; command -v runc");
        let slow = r#"[ "$1" = --version ] && grep -q cornel /proc/$PPID/cmdline && sleep 3"#;
        mesh.has("bin/runc", format!("#!/bin/sh\n{slow}\nexec {} \"$@\"", runc.trim()));
        mesh.sh("chmod +x bin/runc; PATH=~/bin:$PATH bocage demo --detach --bare --dir ~/demo");
        mesh
    });
}

#[test]
fn deploys_hold_requests_and_delete_nothing() {
    let (mesh, host, busybox) = &notes(|| Demo::isolated(3));
    under_load(
        3,
        |node| assert_eq!(mesh.get(node, host, "/note").unwrap(), "one"),
        || {
            mesh.has("bocage.toml", manifest(busybox, "sleep 1; exec httpd -f -h /www", "data"));
            mesh.sh("bocage deploy");
            mesh.has("bocage.toml", manifest(busybox, "echo broken; exit 1", "data"));
            mesh.tries("bocage deploy").failed(7, &["broken", "is still serving"]);
        },
    );

    let writer = mesh.host_of("notes");
    mesh.sh("bocage exec notes touch /tmp/mark");
    mesh.signal("TERM", &[writer], &[DAEMON]);
    mesh.restart(writer, &[DAEMON]);
    mesh.await_page(writer, host, "/note", "one");
    assert_eq!(mesh.host_of("notes"), writer);
    let fill = "bocage exec notes -- dd if=/dev/zero of=/www/fill bs=1M count=12 conv=fsync";
    mesh.tries(fill).failed(1, &["No space left"]);
    mesh.await_output(
        "bocage status notes",
        "is degraded. Serving, but it cannot write more data. Volume data is full",
    );
    assert!(mesh.sh("bocage events notes").contains("Volume data is full"));
    mesh.tries("bocage volumes extend notes data 230GiB").failed(1, &["capacity"]);
    mesh.tries("bocage volumes extend notes data 900GiB").failed(1, &["the limit is 240 GiB"]);
    mesh.sh("bocage volumes extend notes data 32MiB");
    mesh.sh(&format!("{fill}; bocage exec notes ls /tmp/mark"));
    mesh.tries("bocage scale notes --max 2").failed(1, &["one instance"]);

    mesh.tries("bocage volumes rm notes data --yes").failed(4, &["mounts data"]);
    mesh.has("bocage.toml", manifest(busybox, "httpd -f -h /www", "other"));
    assert!(mesh.sh("bocage deploy 2>&1").contains("data is no longer mounted"));
    mesh.tries("bocage volumes rm notes data").failed(2, &["--yes"]);
    assert_eq!(mesh.sh("mkdir out; bocage volumes export notes data | tar -xC out; cat out/note"), "one\n");
    mesh.sh("bocage volumes rm notes data --yes");
    assert_eq!(mesh.json("volumes list notes")["volumes"][0]["name"], "other");
}

#[test]
fn snapshots_and_archives_restore_a_volume() {
    let (mesh, host, _) = &notes(|| Demo::isolated_with(&["--operators", "3"]));
    let snapshot = &mesh.json("volumes snapshot notes")["id"];
    note(mesh, "two");
    mesh.sh(&format!("bocage export notes notes.tar; bocage volumes restore notes {snapshot} --yes"));
    mesh.await_page(0, host, "/note", "one");
    mesh.has("in/note", "three");
    mesh.tries("tar -cC in . >in.tar; head -c 1100 in.tar | bocage volumes import notes data --yes")
        .failed(1, &["archive"]);
    assert_eq!(mesh.get(0, host, "/note").unwrap(), "one");
    mesh.sh("bocage volumes import notes data in.tar --yes");
    mesh.await_page(0, host, "/note", "three");
    assert_eq!(mesh.get(0, &mesh.live("bocage import notes.tar --name copy"), "/note").unwrap(), "two");

    mesh.sh("bocage rm guestbook --yes; bocage demo stop; bocage demo --detach --dir ~/demo");
    mesh.await_page(0, host, "/note", "three");
}

#[test]
fn a_volume_moves_off_a_draining_node_and_is_recovered_from_one_copy() {
    let (mesh, host, _) = &notes(|| Demo::isolated(5));
    let plan = mesh.json("plan");
    assert!(plan["fsync_ms"].as_u64().unwrap() < 20 && !plan["placed"].to_string().contains("shanghai"), "{plan}");
    let drained = mesh.host_of("notes");
    mesh.sh(&format!("timeout 180 bocage node drain --dir {}", mesh.field(drained, "dir")));
    mesh.burn(drained);
    mesh.await_three_copies("notes");
    let writer = mesh.host_of("notes");
    note(mesh, "two");

    mesh.await_three_copies("notes");
    let survivor = (0..4).find(|node| ![drained, writer].contains(node)).unwrap();
    (0..4).filter(|node| ![drained, survivor].contains(node)).for_each(|node| mesh.burn(node));
    let export = format!("bocage --node {} volumes export notes data", mesh.field(4, "control"));
    mesh.await_output(&format!("{export} | tar -xO note"), "two");
    mesh.sh("bocage recover notes --yes --accept-fork");
    mesh.await_page(survivor, host, "/note", "two");
}

#[test]
fn two_founders_suffice_and_a_failed_first_start_can_be_undone() {
    let (busybox, mesh) = (image("busybox"), Demo::isolated(3));
    let set_up = "mkdir /www/db && test -n \"$READY\" && exec httpd -f -h /www";
    mesh.has("bocage.toml", manifest(&busybox, set_up, "data"));
    // Its offer still lists volumes for some seconds.
    mesh.signal("STOP", &[2], &[VOLUMES, RUNNER]);
    mesh.tries("bocage deploy").failed(7, &["half set up", "bocage volumes empty notes"]);

    mesh.has("bocage.toml", manifest(&busybox, &format!("READY=1; {set_up}"), "data"));
    mesh.tries("bocage deploy").failed(7, &["bocage volumes empty notes"]);
    mesh.sh("bocage volumes empty notes --yes && bocage restart notes");
    mesh.await_output("bocage exec notes cat /www/index.html", "hello");
    mesh.signal("CONT", &[2], &[VOLUMES, RUNNER]);
    mesh.await_three_copies("notes");
}

#[test]
fn recovery_ignores_a_survivor_without_data_and_a_lone_copy_can_be_exported() {
    let (mesh, host, _) = &notes(|| Demo::with_disks(3));
    mesh.await_three_copies("notes");
    let writer = mesh.host_of("notes");
    let (intact, empty) = ((writer + 1) % 3, (writer + 2) % 3);
    let through = |node, command| format!("bocage --node {} {command}", mesh.field(node, "control"));
    // Only with a later entry does a follower store that the deploy's claim is committed. Its export needs that claim.
    mesh.sh("bocage budget notes 20 EUR");
    eventually("every replica has the whole log", || {
        let replicas = mesh.json("status notes")["cells"][0]["replicas"].as_array().cloned().unwrap_or_default();
        replicas.len() == 3 && replicas.iter().all(|replica| replica["applied"] == replicas[0]["applied"])
    });
    // A copy that is up to date may still be two heartbeats behind.
    let replica = mesh.field(intact, "operator");
    mesh.await_output(
        &format!("bocage volumes export notes data --replica {replica} | tar -xO --wildcards '*note'"),
        "one",
    );
    mesh.signal("KILL", &[writer, intact], &[DAEMON, VOLUMES, RUNNER]);
    mesh.replace_disks(&[empty]);
    mesh.tries(&through(empty, "recover notes --yes --accept-fork")).failed(3, &["it has no copy of the volumes"]);

    mesh.signal("KILL", &[empty], &[DAEMON]);
    mesh.restart(intact, &[VOLUMES, RUNNER, DAEMON]);
    mesh.await_output(&through(intact, "volumes export notes data | tar -xO --wildcards '*note'"), "one");
    let retained = through(intact, "volumes export notes data --retained | tar -xO note");
    assert_eq!(mesh.sh(&retained), "one\n");
    mesh.restart(empty, &[DAEMON]);
    mesh.await_output(&through(intact, "status notes"), "The volumes have no quorum");
    mesh.sh(&through(intact, "export notes notes.tar"));
    mesh.sh(&through(empty, "recover notes --yes"));
    mesh.await_page(intact, host, "/note", "one");
}
