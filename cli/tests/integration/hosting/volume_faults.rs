//! One operator of an app with volumes misuses its socket or its disk.
#[path = "../../../../node/volume/tests/mounted/tamper.rs"]
mod tamper;

use std::path::PathBuf;

use bocage_node::{
    control::auth,
    keyfile::{KeyFile, Kind},
    settings::wall,
};

use super::volumes::{note, notes};
use crate::common::{faults::VOLUMES, hedge::Demo, nodes::eventually};

/// Also returns the app's hostname, and a node that has a replica but does not run the app.
fn guarded(nodes: usize) -> (Demo, String, usize) {
    let (mesh, host, _) = notes(|| Demo::isolated(nodes));
    mesh.await_three_copies("notes");
    eventually("the replicas check each other", || mesh.json("volumes list notes")["guarded"] == true);
    let standby = mesh.indices().find(|node| *node != mesh.host_of("notes") && has_replica(&mesh, *node)).unwrap();
    (mesh, host, standby)
}

fn has_replica(mesh: &Demo, node: usize) -> bool {
    mesh.json("volumes list notes")["replicas"].to_string().contains(mesh.field(node, "node_id"))
}

fn groups(mesh: &Demo, node: usize) -> String {
    format!("{}/runner/volumes/groups", mesh.field(node, "dir"))
}

fn while_stopped(mesh: &Demo, node: usize, work: impl FnOnce()) {
    mesh.signal("KILL", &[node], &[VOLUMES]);
    work();
    mesh.restart(node, &[VOLUMES]);
}

fn note_at(mesh: &Demo, node: usize) -> String {
    format!("bocage volumes export notes data --replica {} | tar -xO note", mesh.field(node, "operator"))
}

fn await_named(mesh: &Demo, node: usize, fault: &str) {
    mesh.await_output("bocage events notes", "has the proof");
    mesh.await_output("rm -f proof.json; bocage evidence notes --out proof.json", "Proven faults");
    let evidence = mesh.json("evidence verify proof.json");
    let [only] = &evidence["faults"].as_array().unwrap()[..] else { panic!("{evidence}") };
    assert!([fault, "volumes", mesh.field(node, "node_id")].iter().all(|it| only.to_string().contains(it)), "{only}");
}

/// Returns when the old disk is back.
fn restore_old_disk(mesh: &Demo, node: usize) {
    let groups = groups(mesh, node);
    while_stopped(mesh, node, || drop(mesh.sh(&format!("cp -a {groups} old"))));
    note(mesh, "two");
    mesh.await_output(&note_at(mesh, node), "two");
    // It signs the root of each snapshot.
    mesh.sh("bocage volumes snapshot notes");
    mesh.await_output(&format!("bocage volumes list notes --replica {}", mesh.field(node, "operator")), "manual");
    mesh.await_three_copies("notes");
    while_stopped(mesh, node, || drop(mesh.sh(&format!("rm -r --one-file-system {groups}; mv old {groups}"))));
}

#[test]
fn an_operator_that_restores_an_old_disk_is_named_and_its_socket_deletes_nothing() {
    let (mesh, host, node) = &guarded(3);
    restore_old_disk(mesh, *node);
    await_named(mesh, *node, "rolled_back");
    mesh.await_output(&note_at(mesh, *node), "two");
    mesh.await_page(0, host, "/note", "two");

    let (socket, status) = (format!("{}/control.sock", mesh.field(*node, "dir")), mesh.json("status notes"));
    let cell = status["cells"][0]["cell"].as_str().unwrap();
    let volumes = format!("/v1/cells/{cell}/nodes/{}/volumes", mesh.field(*node, "node_id"));
    let post = |path: &str, body: &str, signature: &str, expected: &str| {
        let request = format!("-H '{}:{signature}' -d '{body}' 'http://localhost{volumes}{path}'", auth::AUTHORIZATION);
        let answer = mesh.sh(&format!("curl -s --unix-socket {socket} {request}"));
        assert!(answer.contains(expected), "{answer}");
    };
    let [delete, restore] = ["delete_snapshot", "restore"].map(|it| format!(r#"{{"action":"{it}","snapshot":1}}"#));
    for path in ["", "/empty?volume=data", "/purge?volume=data", "/rewind?at_ms=1", "/undelete?volume=data"] {
        post(path, &delete, "", "needs the tenant's signature");
    }
    let keys = [
        KeyFile::load_any(&mesh.path("config/bocage/tenant.key")).unwrap(),
        KeyFile::generate(Kind::Tenant, "stranger", wall()),
    ];
    let [own, foreign] = keys.map(|key| auth::sign(&key, "POST", &volumes, restore.as_bytes(), wall()));
    for (body, signature, expected) in [
        (&restore, &foreign, "has not signed"),
        (&delete, &own, "does not match"),
        (&restore, &own, "taken_ms"),
        (&restore, &own, "need a new request"),
    ] {
        post("", body, signature.to_str().unwrap(), expected);
    }
    mesh.sh(&format!("bocage --node {socket} volumes rm notes --snapshot 1 --yes"));
    mesh.await_output("bocage events notes", "Deleted snapshot 1.");
}

mod slow {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn an_operator_that_alters_blocks_and_their_checksums_is_named_and_its_copy_repaired() {
        let (mesh, host, standby) = &guarded(3);
        let ranks_last = |node: usize, through: usize| {
            let survey = mesh.json(&format!("recover notes --look --node {}", mesh.field(through, "control")));
            survey["survivors"][2]["node_id"] == mesh.field(node, "node_id")
        };
        let node = &if ranks_last(*standby, 0) { 3 - standby - mesh.host_of("notes") } else { *standby };
        mesh.sh("bocage volumes snapshot notes");
        let generation = PathBuf::from(mesh.sh(&format!("ls -d {}/*/replica-*", groups(mesh, *node))).trim());
        eventually("a checkpoint has the note", || tamper::is_indexed(&generation, b"one\n"));
        while_stopped(mesh, *node, || tamper::alter_block(&generation, b"one\n", b"lie\n"));
        mesh.await_output(&note_at(mesh, *node), "lie");
        // It fails if it goes through the altered copy.
        mesh.tries("bocage volumes snapshot notes");
        await_named(mesh, *node, "altered");
        mesh.await_output(&note_at(mesh, *node), "one");
        mesh.await_repair("notes");
        mesh.await_page(0, host, "/note", "one");

        assert!(mesh.indices().all(|through| ranks_last(*node, through)), "a recovery avoids the named copy");
    }

    #[test]
    #[ignore = "slow"]
    fn a_replica_behind_the_log_and_a_dead_voter_are_reported_and_recovered_from() {
        let (mesh, host, behind) = &guarded(3);
        let writer = mesh.host_of("notes");
        while_stopped(mesh, *behind, || {
            // More than the log keeps for an absent member.
            let churn = "for i in $(seq 8); do dd if=/dev/urandom of=/www/big bs=1M count=4 conv=fsync,notrunc; done";
            let is_gone = format!("ls {}/*/replica-*/log-000000000[0-2] || echo compacted", groups(mesh, writer));
            mesh.await_output(&format!("bocage exec notes -- sh -ec '{churn}'; {is_gone}"), "compacted");
            note(mesh, "two");
            mesh.burn(3 - behind - writer);
        });
        let through = format!("bocage --node {}", mesh.field(*behind, "control"));
        let (status, look) = (format!("{through} status notes"), format!("{through} recover notes --look"));
        mesh.await_output(&look, "data: copying");
        mesh.await_output(&format!("{status} | grep rebuilt"), "The volumes have no quorum");
        assert!(!mesh.tries(&status).out.contains("is behind"), "the writer's copy is the newest");
        mesh.await_output(&look, "its volumes have none");
        mesh.sh(&format!("{through} recover notes --yes --accept-fork"));
        mesh.await_page(writer, host, "/note", "two");
        note(mesh, "three");
        mesh.await_output(&note_at(mesh, *behind), "three");
        mesh.await_output(&status, "Serving");
    }

    #[test]
    #[ignore = "slow"]
    fn a_named_operator_is_replaced_if_there_is_another() {
        let (mesh, host, node) = &guarded(4);
        restore_old_disk(mesh, *node);
        await_named(mesh, *node, "rolled_back");
        eventually("it has left", || !has_replica(mesh, *node));
        mesh.await_repair("notes");
        mesh.await_page(0, host, "/note", "two");
    }

    #[test]
    #[ignore = "slow"]
    fn a_snapshot_that_the_group_has_lost_is_restored_through_a_replica_that_retains_it() {
        let (mesh, host, behind) = &guarded(3);
        let others = [(behind + 1) % 3, (behind + 2) % 3];
        while_stopped(mesh, *behind, || {
            note(mesh, "two");
            mesh.sh("bocage volumes snapshot notes");
            mesh.signal("KILL", &others, &[VOLUMES]);
        });
        mesh.await_output("bocage status notes", "The volumes have no quorum");
        mesh.sh("bocage recover notes --yes --accept-fork");
        for node in others {
            mesh.restart(node, &[VOLUMES]);
        }
        mesh.await_page(*behind, host, "/note", "one");
        mesh.await_three_copies("notes");
        let at = format!("--replica {}", mesh.field(others[0], "operator"));
        mesh.await_output(&format!("bocage volumes list notes {at}"), "RETAINED SNAPSHOT");
        let id = &mesh.json(&format!("volumes list notes {at}"))["retained"][0]["id"];
        for from in [&at, &format!("--retained --node {}", mesh.field(others[0], "control"))] {
            assert_eq!(
                mesh.sh(&format!("bocage volumes export notes data --snapshot {id} {from} | tar -xO note")),
                "two\n"
            );
        }
        mesh.sh(&format!(
            "bocage volumes restore notes {id} {at} --yes; bocage volumes rm notes --snapshot {id} {at} --yes"
        ));
        mesh.await_page(*behind, host, "/note", "two");
        assert!(!mesh.sh(&format!("bocage volumes list notes {at}")).contains("RETAINED"));
    }
}
