//! The volume service as a process of its own.

use std::os::unix::net::UnixStream;

use super::volumes::{note, notes};
use crate::common::{
    faults::{RUNNER, VOLUMES},
    hedge::Demo,
    nodes::eventually,
};

fn assert_confined(mesh: &Demo, pid: &str) {
    let status = mesh.sh(&format!("cat /proc/{pid}/task/*/status 2>/dev/null || true"));
    assert!(status.contains("NoNewPrivs:\t1"));
    for (name, values) in status.lines().filter_map(|line| line.split_once(":\t")) {
        assert!(!name.starts_with("Cap") || values == "0000000000000000", "{name}: {values}");
        assert!(!["Uid", "Gid", "Groups"].contains(&name) || values.split_whitespace().all(|id| id != "0"));
    }
    mesh.sh(&format!("cd /proc/{pid}; test -d root/groups -a ! -e root/etc -a ! ns/net -ef /proc/self/ns/net"));
}

#[test]
fn replicas_are_unprivileged_and_outlast_their_runners() {
    let (mesh, host, _) = &notes(|| Demo::isolated(3));
    let writer = mesh.host_of("notes");
    let others = [(writer + 1) % 3, (writer + 2) % 3];
    assert_confined(mesh, &mesh.pid(writer, VOLUMES).to_string());
    mesh.signal("KILL", &others, &[RUNNER]);
    note(mesh, "two");
    for node in others {
        mesh.restart(node, &[RUNNER]);
        eventually("the runner listens", || UnixStream::connect(mesh.dir(node).join("runner.sock")).is_ok());
    }

    // As before an upgrade: root owns the files, and only the runner is started.
    mesh.signal("TERM", &[others[0]], &[RUNNER, VOLUMES]);
    mesh.sh(&format!("chown -R 0:0 {}/runner/volumes", mesh.field(others[0], "dir")));
    mesh.restart(others[0], &[RUNNER]);
    mesh.signal("KILL", &[others[1]], &[VOLUMES]);
    note(mesh, "three");
    assert_confined(mesh, mesh.sh(&format!("pgrep -P {} -f volumes", mesh.pid(others[0], RUNNER))).trim());
    let doctor = format!("bocage doctor --node {} 2>&1 || true", mesh.field(others[1], "dir"));
    mesh.await_output(&doctor, "the volume service does not answer");
    mesh.await_page(writer, host, "/note", "three");
}

mod slow {
    use super::*;

    #[test]
    #[ignore = "waits for a failover: .ci/full"]
    fn a_writer_is_fenced_when_its_service_dies_or_hangs() {
        let (mesh, host, _) = &notes(|| Demo::isolated(3));
        for signal in ["KILL", "STOP"] {
            note(mesh, signal);
            let writer = mesh.host_of("notes");
            mesh.signal(signal, &[writer], &[VOLUMES]);
            mesh.await_output("bocage status notes || true", "volume service");
            mesh.await_page(writer, host, "/note", signal);
            assert_ne!(mesh.host_of("notes"), writer);
            if signal == "KILL" {
                mesh.restart(writer, &[VOLUMES]);
            } else {
                mesh.signal("CONT", &[writer], &[VOLUMES]);
            }
            mesh.await_output("bocage status notes", "is healthy");
        }
    }
}
