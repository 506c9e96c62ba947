//! Partitions, membership changes, corruption and recovery.
use std::{fs, path::PathBuf, thread};

use bocage_volume::Error;

use crate::cluster::{Cluster, GROUP, MIB, nodes, noise, shell, until, write_synced};

/// Flips a bit in every page after the first.
pub(crate) fn damage(files: Vec<PathBuf>) {
    assert!(!files.is_empty());
    for path in files {
        let mut bytes = fs::read(&path).unwrap();
        bytes.iter_mut().skip(4200).step_by(4096).for_each(|byte| *byte ^= 1);
        std::io::Write::write_all(&mut fs::File::options().write(true).open(path).unwrap(), &bytes).unwrap();
    }
}

#[test]
fn fsync_waits_for_a_quorum_and_the_writer_resumes() {
    let cluster = Cluster::new(3, 16 * MIB);
    let (attachment, data) = cluster.attach(0, 1);
    write_synced(data.join("journal"), b"hot").unwrap();
    shell(&data, "mkdir sub");
    cluster.isolate(0);
    let waiting =
        ["echo kept > sub/a; sync sub/a", "rm journal", "dd if=/dev/zero of=sub/b count=1 oflag=direct,dsync"].map(
            |script| {
                let data = data.clone();
                thread::spawn(move || shell(&data, script))
            },
        );
    until(|| !attachment.is_leased());
    assert!(waiting.iter().all(|thread| !thread.is_finished()));
    cluster.heal(0);
    for thread in waiting {
        thread.join().unwrap();
    }
    until(|| attachment.is_leased());
    attachment.abort();
    let (_attachment, data) = cluster.attach(1, 2);
    assert_eq!(shell(&data, "ls; cat sub/a"), "sub\nkept");
}

#[test]
fn a_successor_fences_a_partitioned_writer() {
    let cluster = Cluster::new(3, 16 * MIB);
    let (old, data) = cluster.attach(0, 1);
    write_synced(data.join("file"), b"acknowledged").unwrap();
    cluster.isolate(0);
    let stale = thread::spawn(move || write_synced(data.join("file"), b"stale"));
    let (new, data) = cluster.attach(1, 2);
    assert!(!old.is_leased());
    cluster.heal(0);
    cluster.run(old.fenced());
    assert!(stale.join().unwrap().is_err());
    for (index, lease) in [(0, 1), (1, 1), (0, 2)] {
        assert_eq!(cluster.try_attach(index, lease, 0).unwrap_err(), Error::Fenced);
    }
    assert_eq!(fs::read(data.join("file")).unwrap(), b"acknowledged");
    cluster.run(new.detach()).unwrap();
}

#[test]
fn a_group_grows_from_one_node_and_drains_it() {
    let mut cluster = Cluster::new(1, 16 * MIB);
    let (attachment, data) = cluster.attach(0, 1);
    write_synced(data.join("file"), &noise(1, MIB)).unwrap();
    let snapshot = cluster.run(cluster.client(0).snapshot(GROUP)).unwrap();
    let archive = cluster.export(0, None);
    (1..4).for_each(|index| cluster.start(index));
    for voters in [0..3, 1..4] {
        cluster.change(|desired| desired.voters = nodes(voters));
        cluster.settle();
    }
    write_synced(data.join("file"), b"still the writer").unwrap();
    assert_eq!(cluster.status(0).replicas.len(), 4);
    cluster.run(attachment.detach()).unwrap();
    until(|| cluster.files(0, "*").is_empty());

    let (_attachment, data) = cluster.attach(3, 2);
    assert_eq!(fs::read(data.join("file")).unwrap(), b"still the writer");
    (1..3).for_each(|index| cluster.kill(index));
    assert!(cluster.export(3, Some(snapshot.id)) == archive);
}

#[test]
fn corrupt_blocks_are_repaired_on_the_writer() {
    let mut cluster = Cluster::new(3, 16 * MIB);
    let (_first, data) = cluster.attach(0, 1);
    write_synced(data.join("file"), &noise(1, MIB)).unwrap();
    damage(cluster.files(0, "*/blocks"));
    let (_second, data) = cluster.attach(0, 1);
    assert!(fs::read(data.join("file")).unwrap() == noise(1, MIB));

    let (_third, data) = cluster.attach(0, 1);
    (1..3).for_each(|index| cluster.kill(index));
    assert!(fs::read(data.join("file")).unwrap() == noise(1, MIB), "the repair is on the disk");
}

fn rebuilds(patterns: &[&str]) {
    let mut cluster = Cluster::new(3, 16 * MIB);
    let (_attachment, data) = cluster.attach(0, 1);
    write_synced(data.join("file"), &noise(1, MIB)).unwrap();
    for pattern in patterns {
        write_synced(data.join("more"), &noise(2, 9000)).unwrap();
        let archive = cluster.export(2, None);
        cluster.kill(2);
        let files = cluster.files(2, pattern);
        if pattern.ends_with("identity") {
            fs::write(&files[0], "damaged").unwrap();
        } else {
            damage(files);
        }
        let old = cluster.files(2, "*/blocks");
        cluster.start(2);
        cluster.settle();
        assert!(cluster.export(2, None) == archive);
        assert!(!old[0].exists());
    }
}

#[test]
fn a_replica_with_a_corrupt_index_is_rebuilt() {
    rebuilds(&["*/replica-*/index"]);
}

#[test]
fn forced_recovery_continues_from_the_survivor() {
    let mut cluster = Cluster::new(3, 16 * MIB);
    let (attachment, data) = cluster.attach(0, 7);
    write_synced(data.join("file"), b"survives").unwrap();
    let snapshot = cluster.run(cluster.client(0).snapshot(GROUP)).unwrap();
    (1..3).for_each(|index| cluster.wipe(index));
    cluster.recover(0, &[2, 3]);
    cluster.run(attachment.fenced());
    (2..4).for_each(|index| cluster.start(index));
    let (_attachment, data) = cluster.attach(3, 1);
    assert_eq!(fs::read(data.join("file")).unwrap(), b"survives");
    assert_eq!(cluster.status(3).snapshots, [snapshot]);
}

#[test]
fn a_copy_that_a_recovery_supersedes_can_be_exported_and_is_set_aside() {
    let mut cluster = Cluster::new(3, 16 * MIB);
    let (_attachment, data) = cluster.attach(0, 1);
    write_synced(data.join("file"), b"older").unwrap();
    let older = cluster.export(2, None);
    cluster.kill(2);
    write_synced(data.join("file"), b"newer").unwrap();
    // Node 1 has the last write, but has not heard of its commit.
    cluster.isolate(1);
    let newer = cluster.export_local(0);
    cluster.wipe(0);
    cluster.start(2);
    cluster.recover(2, &[1]);
    assert!(newer != older && cluster.export_local(1) == newer);
    assert_eq!(cluster.status(1).volumes[0].used, 4096);
    assert!(!cluster.condition(1).votes);
    cluster.heal(1);
    cluster.settle();
    assert!(cluster.export(1, None) == older);

    cluster.kill(1);
    shell(&cluster.home(1), "cd groups; group=$(ls aside); rm -r $group; cp -r aside/$group/* $group");
    cluster.isolate(1);
    cluster.start(1);
    assert!(cluster.export_local(1) == newer);
    cluster.run(cluster.client(1).destroy(GROUP)).unwrap();
    assert!(cluster.files(1, "*").is_empty());
}

#[test]
fn a_replica_left_by_another_node_is_set_aside() {
    let mut cluster = Cluster::new(3, 16 * MIB);
    cluster.settle();
    let shared = cluster.run(cluster.client(2).configure(GROUP, cluster.desired.clone()));
    assert!(matches!(shared, Err(Error::Invalid(_))), "its node is still using it");
    cluster.kill(2);
    fs::rename(cluster.home(2), cluster.home(3)).unwrap();
    cluster.change(|desired| desired.voters = nodes([0, 1, 3]));
    cluster.start(3);
    cluster.settle();
    assert_eq!(cluster.files(3, "*/aside/*/blocks").len(), 1);
}

mod slow {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn a_corrupt_block_without_a_good_copy_is_an_error() {
        let cluster = Cluster::new(1, MIB);
        let (_attachment, data) = cluster.attach(0, 1);
        write_synced(data.join("file"), b"contents").unwrap();
        damage(cluster.files(0, "*/blocks"));
        assert!(shell(&data, "! LC_ALL=C dd if=file iflag=direct 2>&1").contains("Input/output error"));
    }

    #[test]
    #[ignore = "slow"]
    fn a_replica_with_a_corrupt_log_or_identity_is_rebuilt() {
        rebuilds(&["*/log-*", "*/identity"]);
    }

    #[test]
    #[ignore = "slow"]
    fn a_replica_behind_the_truncated_log_catches_up_from_an_image() {
        let mut cluster = Cluster::new(3, 16 * MIB);
        let (_attachment, data) = cluster.attach(0, 1);
        cluster.settle();
        cluster.kill(2);
        for seed in 0..25 {
            write_synced(data.join("file"), &noise(seed, 4 * MIB)).unwrap();
        }
        until(|| cluster.files(0, "*/log-0000000000").is_empty());
        cluster.start(2);
        cluster.settle();
        until(|| (0..3).all(|index| cluster.files(index, "*/log-*").len() <= 2));
        cluster.kill(1);
        cluster.start(1);
        assert!((1..3).all(|index| cluster.export(index, None) == cluster.export(0, None)));
    }
}
