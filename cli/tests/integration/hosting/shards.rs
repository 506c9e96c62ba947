//! A coded bucket on real daemons.

use std::{fs, path::PathBuf, thread::sleep, time::Duration};

use serde_json::Value;

use super::buckets::CREATE;
use crate::common::{
    hedge::Demo,
    nodes::{PATIENCE, within},
};

/// The demo's first 12 operators are at ten sites.
const OPERATORS: usize = 12;

impl Demo {
    /// A bucket whose data is all at six holders, and a node that is neither a holder nor a voter.
    fn coded() -> (Self, usize) {
        let mesh = Self::isolated(OPERATORS);
        mesh.sh(CREATE);
        mesh.cold("fill", 0);
        mesh.sh("bocage bucket update photos --cold-after 0s");
        let holders = mesh.await_holders(|_| true);
        let voters = mesh.await_replicas(|_, it| it["stored_bytes"].as_u64() < Some(2 << 20));
        let other = mesh.indices().find(|it| !holders.contains(it) && !voters.contains(it)).unwrap();
        (mesh, other)
    }

    fn cold(&self, step: &str, node: usize) {
        self.python(&format!("-m cold {step} photos.json http://{}", self.field(node, "edge")));
    }

    /// Waits for six complete holders that pass the check, and returns their nodes by slot.
    fn await_holders(&self, check: impl Fn(usize) -> bool) -> Vec<usize> {
        let mut nodes = Vec::new();
        within(PATIENCE * 3, "six holders have all shards", || {
            sleep(Duration::from_secs(1));
            let shards = &self.json("bucket status photos")["shards"];
            let holders = shards["holders"].as_array().cloned().unwrap_or_default();
            let node = |it: &Value| self.indices().find(|node| it["node_id"] == self.field(*node, "node_id"));
            nodes = holders
                .iter()
                .filter(|it| it["state"] == "complete")
                .filter_map(node)
                .filter(|it| check(*it))
                .collect();
            holders.len() == 6 && nodes.len() == 6 && shards["fewest"] == 6
        });
        nodes
    }

    fn shard_files(&self, node: usize) -> Vec<PathBuf> {
        let buckets = fs::read_dir(self.dir(node).join("shards")).into_iter().flatten().flatten();
        let files = buckets.flat_map(|it| fs::read_dir(it.path()).into_iter().flatten().flatten());
        files.filter(|it| it.file_name().len() == 64).map(|it| it.path()).collect()
    }
}

#[test]
fn cold_objects_take_half_the_room_and_outlive_two_holders() {
    let (mesh, edge) = Demo::coded();
    let holders = mesh.await_holders(|_| true);
    // After a change of leader, two members may have sealed the same chunks, and the holders have yet to delete one set.
    within(PATIENCE, "the data takes at most 1.6 times its size", || {
        let status = mesh.json("bucket status photos");
        let files = mesh.indices().flat_map(|it| mesh.shard_files(it));
        let shards = files.filter_map(|it| Some(fs::metadata(it).ok()?.len()));
        let copies = status["replicas"].as_array().unwrap().iter().map(|it| it["stored_bytes"].as_u64());
        let total = shards.map(Some).chain(copies).sum::<Option<u64>>();
        total.is_some_and(|it| it * 10 <= status["bytes"].as_u64().unwrap() * 16)
    });
    mesh.sh(&format!("! grep -rq 'no holder may show' {}", mesh.dir(holders[0]).display()));
    assert!(mesh.sh(&format!("bocage node apps --dir {}", mesh.field(holders[0], "dir"))).contains("shards"));
    assert!(mesh.sh("bocage bucket list").contains("shards 6/6"));

    let voters = mesh.await_replicas(|_, _| true);
    let lost: Vec<_> = holders.into_iter().filter(|it| !voters.contains(it)).take(2).collect();
    for node in &lost {
        mesh.burn(*node);
    }
    within(PATIENCE, "status tells", || mesh.sh("bocage status photos").contains("only 4 of their 6 shards"));
    mesh.cold("verify", edge);
    mesh.await_holders(|node| !lost.contains(&node));

    assert_eq!(mesh.sh("bocage events photos").matches("no longer holds shards").count(), 2);
    mesh.sh("bocage evidence photos --out evidence.json; bocage bill photos --period all --sign --export bill.json");
    assert_eq!(mesh.sh("cat evidence.json").matches("(encrypted shards)").count(), 8);
    assert!(mesh.sh("bocage bill photos --period all").contains("shards"));
    mesh.sh("bocage bucket rm photos --purge --yes");
    assert_eq!(mesh.sh("bocage evidence photos --out erased.json").matches("not reported").count(), 6);
}

#[test]
#[ignore = "waits for three replacements"]
fn a_holder_that_alters_drops_or_drains_is_replaced_and_the_data_can_return() {
    let (mesh, edge) = Demo::coded();
    let holders = mesh.await_holders(|_| true);
    let shard = &mesh.shard_files(holders[0])[0];
    let mut bytes = fs::read(shard).unwrap();
    bytes[100_000] ^= 1;
    fs::write(shard, bytes).unwrap();
    mesh.cold("verify", edge);
    mesh.await_holders(|node| node != holders[0]);
    assert!(mesh.sh("bocage events photos").contains("has returned altered shards"));
    within(PATIENCE, "the former holder deletes its shards", || mesh.shard_files(holders[0]).is_empty());

    mesh.shard_files(holders[1]).iter().for_each(|it| fs::remove_file(it).unwrap());
    mesh.cold("verify", edge);
    mesh.await_holders(|node| node != holders[1]);

    mesh.sh(&format!("bocage node drain --dir {}", mesh.field(holders[2], "dir")));
    let status = mesh.json("bucket status photos");
    assert!(!status["shards"].to_string().contains(mesh.field(holders[2], "node_id")), "{status}");

    mesh.sh("bocage bucket update photos --cold-after off");
    within(PATIENCE * 2, "the holders are released", || mesh.json("bucket status photos")["shards"].is_null());
    within(PATIENCE, "the shards are deleted", || mesh.indices().all(|node| mesh.shard_files(node).is_empty()));
    mesh.cold("verify", edge);
}
