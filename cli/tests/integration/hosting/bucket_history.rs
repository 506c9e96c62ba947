//! A bucket's snapshots on real daemons.

use super::buckets::CREATE;
use crate::common::{
    faults::DAEMON,
    hedge::Demo,
    nodes::{PATIENCE, within},
};

impl Demo {
    fn boto(&self, bucket: &str, code: &str) -> String {
        self.python(&format!("-c \"from client import *; import random; b = Bucket('{bucket}.json'); {code}\""))
    }
}

const CONTENT: &str = "random.Random(1).randbytes(3 * MIB)";

/// Returns the id of a snapshot with one object, which is then deleted.
fn lose_an_object(mesh: &Demo) -> String {
    mesh.sh(CREATE);
    mesh.boto("photos", &format!("b.put_object(Key='a', Body={CONTENT})"));
    let taken = mesh.json("bucket snapshot photos");
    assert!((0..3).all(|it| taken[it]["id"] == taken[0]["id"] && taken[it]["objects"] == 1), "{taken}");
    mesh.boto("photos", "b.delete_object(Key='a')");
    taken[0]["id"].as_str().unwrap().into()
}

fn restore(mesh: &Demo, arguments: &str) {
    mesh.sh(&format!("bocage bucket restore photos {arguments} --to again -o json >again.json"));
    mesh.boto("again", &format!("assert b.get_object(Key='a')['Body'].read() == {CONTENT}"));
}

#[test]
fn a_deleted_object_is_restored_and_billed_until_the_tenant_purges_it() {
    let mesh = Demo::isolated(3);
    let id = lose_an_object(&mesh);
    assert_eq!(mesh.json("bucket snapshot photos"), serde_json::json!([]));
    assert!(mesh.json("bucket snapshots photos")[2]["expires_ms"].is_u64());
    mesh.tries("bocage bucket restore photos 00 --to again").failed(3, &["no snapshot"]);
    restore(&mesh, &id);
    within(PATIENCE, "the snapshot is billed", || {
        mesh.sh("bocage bill photos --period all --export bill.json");
        mesh.tries(r#"grep -P '"disk_bytes": ?[34]\d{6}\b' bill.json"#).code == 0
    });

    assert_eq!(mesh.json("bucket retention photos 30d")["retention_ms"], 30 * 86_400_000_u64);
    mesh.tries("bocage bucket retention photos 91d").failed(1, &["90 days"]);
    mesh.tries("bocage bucket retention photos 1d").failed(2, &["--yes"]);
    mesh.sh("bocage bucket retention photos --purge --yes");
    within(PATIENCE, "the purge is an event", || {
        mesh.sh("bocage events photos").contains("Deleted all snapshots. The bucket keeps snapshots for 30d.")
    });
    mesh.await_replicas(|_, replica| replica["stored_bytes"] == 0);
}

#[test]
#[ignore = "waits for a drain"]
fn a_former_member_still_serves_its_snapshots() {
    let mesh = Demo::isolated(4);
    let id = lose_an_object(&mesh);
    let former = mesh.await_replicas(|_, _| true).into_iter().max().unwrap();
    mesh.sh(&format!("bocage node drain --dir {}", mesh.field(former, "dir")));
    mesh.await_replicas(|node, _| node != former);
    mesh.signal("TERM", &[former], &[DAEMON]);
    mesh.restart(former, &[DAEMON]);
    let (node, operator) = (mesh.field(former, "control"), mesh.field(former, "operator"));
    within(PATIENCE, "it lists its snapshot", || {
        mesh.tries(&format!("bocage bucket snapshots photos --node {node} | grep {operator}")).code == 0
    });
    restore(&mesh, &format!("{id} --node {node} --from {operator}"));
}
