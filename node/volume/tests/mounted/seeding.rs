//! Copying a replica over slow links that fail.
use std::{
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

use bocage_volume::{Attachment, ReplicaState};

use crate::cluster::{Cluster, MIB, nodes, noise, until, write_synced};

/// Node 0 writes, and node 3 has just become a learner.
fn seeding(voters: u8, bytes: u64, megabits: u64, round_trip: Duration) -> (Cluster, Attachment, PathBuf) {
    let mut cluster = Cluster::new(voters, 2 * bytes);
    let (writer, data) = cluster.attach(0, 1);
    (0..16).for_each(|seed| write_synced(data.join(seed.to_string()), &noise(seed, bytes / 16)).unwrap());
    (0..voters).for_each(|index| until(|| cluster.status(index).volumes.iter().any(|volume| volume.used == bytes)));
    cluster.settle();
    cluster.start(3);
    let mut network = cluster.network.lock().unwrap();
    (network.bytes_per_second, network.delay) = (megabits * 125_000, round_trip / 2);
    network.uplinks.clear();
    drop(network);
    cluster.change(|desired| desired.learners = nodes([3]));
    (cluster, writer, data)
}

fn sent(cluster: &Cluster, index: u8) -> u64 {
    cluster.network.lock().unwrap().uplinks.get(&index).map_or(0, |uplink| uplink.0)
}

fn drop_link(cluster: &Cluster, outage: Duration) {
    cluster.network.lock().unwrap().down.insert(3);
    sleep(outage);
    cluster.network.lock().unwrap().down.clear();
}

#[test]
fn a_copy_comes_from_a_follower_and_resumes_after_a_lost_link() {
    let (cluster, _writer, data) = seeding(3, 16 * MIB, 64, Duration::ZERO);
    for permille in [400, 700] {
        until(|| cluster.condition(3).copied_permille > permille);
        drop_link(&cluster, Duration::from_millis(300));
        write_synced(data.join("15"), &permille.to_le_bytes()).unwrap();
    }
    cluster.await_state(3, ReplicaState::Current);
    assert!(sent(&cluster, 0) < MIB && sent(&cluster, 1) + sent(&cluster, 2) < 22 * MIB);
    assert!(cluster.export(3, None) == cluster.export(0, None));
    assert!((0..4).all(|index| cluster.files(index, "*/packs/*").is_empty()));
}

mod slow {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn a_copy_whose_source_dies_comes_from_another() {
        let (mut cluster, _writer, _) = seeding(3, 16 * MIB, 32, Duration::ZERO);
        until(|| cluster.condition(3).copied_permille > 100);
        cluster.kill(1);
        cluster.await_state(3, ReplicaState::Current);
        assert!(cluster.export(3, None) == cluster.export(0, None));
        assert!(cluster.files(3, "*/scratch/*").is_empty());
    }
}

mod benchmarks {
    use super::*;

    #[test]
    #[ignore = "benchmark"]
    fn share_of_the_link() {
        for (megabits, millis) in [(100, 20), (100, 100), (200, 20), (200, 100)] {
            let (cluster, _writer, _) = seeding(1, 512 * MIB, megabits, Duration::from_millis(millis));
            let start = Instant::now();
            cluster.await_state(3, ReplicaState::Current);
            let share = Duration::from_micros(8 * 512 * MIB / megabits).div_duration_f64(start.elapsed());
            println!("{megabits} Mbit/s at {millis} ms: {:.0}% of the link", 100.0 * share);
        }
    }

    #[test]
    #[ignore = "benchmark"]
    fn two_gibibytes_over_a_link_that_drops() {
        let (cluster, _writer, data) = seeding(2, 2048 * MIB, 200, Duration::from_millis(50));
        let (start, mut up, mut commits) = (Instant::now(), Instant::now(), Vec::new());
        while cluster.condition(3).state != ReplicaState::Current {
            let began = Instant::now();
            write_synced(data.join("busy"), &noise(0, 8192)).unwrap();
            commits.push(began.elapsed());
            if up.elapsed() > Duration::from_secs(17) {
                drop_link(&cluster, Duration::from_secs(3));
                up = Instant::now();
            }
            assert!(sent(&cluster, 1) < 2300 * MIB, "the copy resumes");
            sleep(Duration::from_millis(20));
        }
        commits.sort();
        println!(
            "{:.0?}, {} MiB sent, median commit {:.0?}",
            start.elapsed(),
            sent(&cluster, 1) / MIB,
            commits[commits.len() / 2]
        );
    }
}
