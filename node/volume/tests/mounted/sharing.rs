//! Several groups on the same nodes and links.
use std::{
    fs::File,
    os::unix::fs::FileExt,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use bocage_volume::{Attachment, Desired, Epoch, GroupId, ReplicaState};
use tokio::io::AsyncReadExt;

use crate::cluster::{Cluster, MIB, node, nodes, noise, until, write_synced};

/// A further group on the founders. Node 0 writes.
fn found(cluster: &Cluster, group: GroupId) -> (Attachment, PathBuf) {
    for index in cluster.services.keys() {
        let desired = Desired { me: node(*index), may_found: true, ..cluster.desired.clone() };
        cluster.run(cluster.client(*index).configure(group, desired)).unwrap();
    }
    let writer = cluster.run(cluster.services[&0].attach(group, Epoch::default(), 0)).unwrap();
    let data = writer.path("data").unwrap();
    (writer, data)
}

mod slow {
    use super::*;

    fn export(cluster: &Cluster, index: u8, group: GroupId) -> Vec<u8> {
        let mut archive = Vec::new();
        let mut export = cluster.run(cluster.client(index).export(group, "data", None)).unwrap();
        cluster.run(export.read_to_end(&mut archive)).unwrap();
        archive
    }

    #[test]
    #[ignore = "slow"]
    fn groups_that_write_at_once_and_then_queue_for_a_new_node_arrive_whole() {
        let mut cluster = Cluster::new(2, 16 * MIB);
        let groups: Vec<_> = (10..18).map(|id| GroupId([id; 32])).collect();
        let writers: Vec<_> = groups.iter().map(|group| found(&cluster, *group)).collect();
        thread::scope(|scope| {
            for (seed, (_, data)) in (0..).zip(&writers) {
                scope.spawn(move || write_synced(data.join("file"), &noise(seed, 4 * MIB)).unwrap());
            }
        });
        cluster.start(2);
        cluster.network.lock().unwrap().bytes_per_second = 8 * MIB;
        for (group, index) in groups.iter().flat_map(|group| [2, 1, 0].map(|index| (*group, index))) {
            let desired = Desired { me: node(index), revision: 2, learners: nodes([2]), ..cluster.desired.clone() };
            cluster.run(cluster.client(index).configure(group, desired)).unwrap();
        }
        let state = |group: &GroupId| cluster.run(cluster.client(2).condition(*group)).map(|seen| seen.state);
        until(|| groups.iter().all(|group| state(group) == Ok(ReplicaState::Current)));
        assert!(groups.iter().all(|group| export(&cluster, 2, *group) == export(&cluster, 0, *group)));
    }
}

mod benchmarks {
    use super::*;

    #[test]
    #[ignore = "benchmark"]
    fn commits_beside_a_bulk_writer() {
        let cluster = Cluster::with_delay(3, 64 * MIB, Duration::from_millis(9));
        cluster.network.lock().unwrap().bytes_per_second = 100 * 125_000;
        let ((_database, small), (_neighbour, bulk)) = (cluster.attach(0, 1), found(&cluster, GroupId([8; 32])));
        let [small, bulk] = [small, bulk].map(|data| File::create(data.join("file")).unwrap());
        let p95 = || {
            let commit = |_| {
                thread::sleep(Duration::from_millis(10));
                let began = Instant::now();
                small.write_all_at(&[1; 8192], 0).and_then(|()| small.sync_data()).unwrap();
                began.elapsed()
            };
            let mut times: Vec<_> = (0..100).map(commit).collect();
            times.sort_unstable();
            times[95]
        };
        let (quiet, is_done) = (p95(), AtomicBool::new(false));
        let flood = || {
            let (began, block) = (Instant::now(), noise(1, MIB));
            let offsets = (0..32).cycle().take_while(|_| !is_done.load(Ordering::Relaxed));
            let mebibytes =
                offsets.fold(0.0, |sum, offset| bulk.write_all_at(&block, offset * MIB).map(|()| sum + 1.0).unwrap());
            bulk.sync_data().unwrap();
            mebibytes / began.elapsed().as_secs_f64()
        };
        let (beside, rate) = thread::scope(|scope| {
            let flooding = scope.spawn(flood);
            let beside = p95();
            is_done.store(true, Ordering::Relaxed);
            (beside, flooding.join().unwrap())
        });
        println!("100 Mbit/s at 20 ms: p95 commit {quiet:.0?} alone, and {beside:.0?} beside {rate:.1} MiB/s");
    }
}
