//! Disks that are small, full, read-only or gone.
use std::{fs, io::ErrorKind, os::unix::fs::FileExt, path::PathBuf};

use bocage_volume::{Desired, Epoch, Error, GroupId, ReplicaState};
use nix::mount::{MntFlags, umount2};

use crate::{
    cluster::{Cluster, GROUP, MIB, nodes, noise, shell, until, write_synced},
    history::{HOUR, step},
};

/// A file system of its own for one node's groups.
struct Disk(PathBuf);

impl Disk {
    fn new(cluster: &mut Cluster, index: u8, mebibytes: u64) -> Self {
        cluster.kill(index);
        let script = format!("mv groups old; mkdir groups; mount -t tmpfs -o size={mebibytes}m disk groups");
        shell(&cluster.home(index), &format!("{script}; rm -f old/*/ballast; cp -a old/. groups"));
        cluster.start(index);
        Self(cluster.home(index).join("groups"))
    }

    fn fill(&self) {
        // In one step, or it would take the ballast's space too.
        shell(&self.0, "until fallocate -l $(( $(stat -fc '%a * %S' .) )) filler; do :; done");
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = umount2(&self.0, MntFlags::MNT_DETACH);
    }
}

fn pack_bytes(cluster: &Cluster, index: u8) -> u64 {
    cluster.files(index, "*/packs/*").iter().filter_map(|path| path.metadata().ok()).map(|file| file.len()).sum()
}

#[test]
fn a_read_only_replica_describes_and_exports_its_copy() {
    let mut cluster = Cluster::new(1, 16 * MIB);
    let disk = Disk::new(&mut cluster, 0, 256);
    let (writer, data) = cluster.attach(0, 1);
    write_synced(data.join("file"), &noise(1, MIB)).unwrap();
    let (snapshot, archive) = (cluster.run(cluster.client(0).snapshot(GROUP)).unwrap(), cluster.export(0, None));
    until(|| cluster.condition(0).newest_snapshot == Some(snapshot.time) && cluster.condition(0).current_at.is_some());
    let before = cluster.condition(0);
    assert!(before.votes && before.has_leader && before.writer_leads && before.log_version == 3, "{before:?}");
    drop(writer);
    cluster.kill(0);
    until(|| shell(&disk.0, "mount -o remount,ro $PWD || echo busy").is_empty());
    cluster.start(0);
    cluster.await_state(0, ReplicaState::Failed);
    let after = cluster.condition(0);
    assert_eq!(after.problem.unwrap(), "its storage fails: read-only file system");
    assert!(after.position >= before.position && after.current_at.is_some() && after.volumes == before.volumes);
    assert_eq!(cluster.status(0).snapshots, [snapshot]);
    assert!(cluster.export_local(0) == archive);

    let (client, other) = (cluster.client(0), GroupId([8; 32]));
    assert!(matches!(cluster.run(client.condition(other)), Err(Error::NotFound(_))));
    assert!(cluster.run(client.configure(other, cluster.desired.clone())).is_err());
    assert_eq!(cluster.run(client.condition(other)).unwrap().state, ReplicaState::Failed);
    shell(&disk.0, "mount -o remount,rw $PWD");
    assert!(cluster.export_local(0) == archive);
    cluster.await_state(0, ReplicaState::Current);
}

#[test]
fn history_gives_way_on_a_small_disk_and_to_a_full_one() {
    let mut cluster = Cluster::new(1, 128 * MIB);
    let disk = Disk::new(&mut cluster, 0, 320);
    let (_writer, data) = cluster.attach(0, 1);
    cluster.keep_history(HOUR);
    let (first, _) = step(&data, 0);
    (0..40).for_each(|seed| write_synced(data.join("large"), &noise(seed, 8 * MIB)).unwrap());
    let (last, expected) = step(&data, 1);
    until(|| cluster.history(0).from_ms > Some(first) && cluster.run(cluster.client(0).snapshot(GROUP)).is_ok());
    until(|| cluster.run(cluster.client(0).export_at(GROUP, "data", last)).is_ok());
    assert_eq!(cluster.listing_at(0, last), expected);
    disk.fill();
    until(|| cluster.history(0).from_ms.is_none());
    fs::remove_file(disk.0.join("filler")).unwrap();
    until(|| cluster.history(0).from_ms.is_some());
    let (time, expected) = step(&cluster.attach(0, 1).1, 2);
    assert_eq!(cluster.listing_at(0, time), expected);
}

#[test]
fn an_idle_replica_notices_its_deleted_directory_and_rejoins() {
    let mut cluster = Cluster::new(3, MIB);
    cluster.settle();
    shell(&cluster.home(2), "mv groups gone; rm -r --one-file-system gone mounts");
    cluster.await_state(2, ReplicaState::Failed);
    assert_eq!(cluster.condition(2).position, None);
    cluster.change(|_| ());
    cluster.attach(2, 1);
}

#[test]
fn a_full_replica_can_delete_files_and_snapshots() {
    let mut cluster = Cluster::new(1, 64 * MIB);
    let (disk, client) = (Disk::new(&mut cluster, 0, 280), cluster.client(0));
    let (_writer, data) = cluster.attach(0, 1);
    write_synced(data.join("file"), &noise(1, 30 * MIB)).unwrap();
    let (snapshot, archive) = (cluster.run(client.snapshot(GROUP)).unwrap(), cluster.export(0, None));
    until(|| cluster.files(0, "*/log-*").len() == 1);
    disk.fill();
    cluster.await_state(0, ReplicaState::Full);
    assert!(cluster.export_local(0) == archive);
    let (_writer, data) = cluster.attach(0, 1);
    assert_eq!(write_synced(data.join("more"), b"x").unwrap_err().kind(), ErrorKind::StorageFull);
    shell(&data, "rm file; sync .");
    cluster.run(client.delete_snapshot(GROUP, snapshot.id)).unwrap();
    cluster.await_state(0, ReplicaState::Current);
    write_synced(data.join("more"), &noise(2, 4 * MIB)).unwrap();
}

#[test]
fn a_learner_without_room_is_full_until_it_has_some() {
    let mut cluster = Cluster::new(1, 64 * MIB);
    let (_writer, data) = cluster.attach(0, 1);
    write_synced(data.join("file"), &noise(1, 32 * MIB)).unwrap();
    cluster.start(1);
    let disk = Disk::new(&mut cluster, 1, 64);
    cluster.change(|desired| desired.learners = nodes([1]));
    cluster.await_state(1, ReplicaState::Full);
    assert_eq!(cluster.condition(1).copied_permille, 0);
    shell(&disk.0, "mount -o remount,size=80m $PWD");
    cluster.await_state(1, ReplicaState::Current);
}

#[test]
fn a_snapshot_that_no_quorum_has_room_for_is_refused_and_freed() {
    let mut cluster = Cluster::new(3, 16 * MIB);
    let _disks = [1, 2].map(|index| Disk::new(&mut cluster, index, 64));
    let error = cluster.run(cluster.client(0).snapshot(GROUP)).unwrap_err();
    assert!(error.to_string().contains("too few replicas have room"), "{error}");
    until(|| pack_bytes(&cluster, 0) == 0);
}

#[test]
fn a_snapshot_that_is_deleted_during_a_copy_is_freed_when_the_copy_ends() {
    let mut cluster = Cluster::new(1, 16 * MIB);
    let (_writer, data) = cluster.attach(0, 1);
    write_synced(data.join("file"), &noise(1, 4 * MIB)).unwrap();
    cluster.start(1);
    cluster.change(|desired| desired.learners = nodes([1]));
    cluster.await_state(1, ReplicaState::Current);
    let sent = || cluster.network.lock().unwrap().uplinks[&0].0;
    let before = sent();
    cluster.network.lock().unwrap().bytes_per_second = 2 * MIB;
    let snapshot = cluster.run(cluster.client(0).snapshot(GROUP)).unwrap();
    until(|| sent() > before + MIB);
    cluster.run(cluster.client(0).delete_snapshot(GROUP, snapshot.id)).unwrap();
    until(|| pack_bytes(&cluster, 0) + pack_bytes(&cluster, 1) == 0);
}

mod slow {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn an_idle_replica_stays_failed_until_its_disk_takes_writes() {
        let cluster = Cluster::new(3, MIB);
        cluster.settle();
        // Opening the replica succeeds each time, and a later write fails.
        let file = Disk(cluster.files(2, "*/current").remove(0));
        shell(file.0.parent().unwrap(), "mount --bind -o ro current current");
        cluster.await_state(2, ReplicaState::Failed);
        for _ in 0..800 {
            assert_eq!(cluster.condition(2).state, ReplicaState::Failed);
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
        drop(file);
        cluster.await_state(2, ReplicaState::Current);
    }

    #[test]
    #[ignore = "slow"]
    fn a_writer_stops_before_its_full_followers_lose_the_quorum() {
        let mut cluster = Cluster::new(3, 1024 * MIB);
        let _disks = [1, 2].map(|index| Disk::new(&mut cluster, index, 160));
        let (_writer, data) = cluster.attach(0, 1);
        let contents = noise(1, 4 * MIB);
        let refusal = (0..100).find_map(|name| write_synced(data.join(name.to_string()), &contents).err());
        assert_eq!(refusal.unwrap().kind(), ErrorKind::StorageFull);
        // Overwriting takes more than the ballast has freed, unless the followers reclaim it in time.
        let file = fs::File::options().write(true).open(data.join("0")).unwrap();
        (0..16).for_each(|_| file.write_all_at(&contents, 0).unwrap());
        drop(file);
        shell(&data, "rm *; sync .");
        until(|| (1..3).any(|index| cluster.condition(index).free_bytes > 100 * MIB));
    }

    #[test]
    #[ignore = "slow"]
    fn snapshots_leave_another_tenants_reservation_alone() {
        let mut cluster = Cluster::new(1, 64 * MIB);
        let (_disk, client, other) = (Disk::new(&mut cluster, 0, 500), cluster.client(0), GroupId([8; 32]));
        cluster.run(client.configure(other, Desired { may_found: true, ..cluster.desired.clone() })).unwrap();
        let (_writer, data) = cluster.attach(0, 1);
        let refusal = (0..10).find_map(|seed| {
            write_synced(data.join("file"), &noise(seed, 30 * MIB)).unwrap();
            let before = pack_bytes(&cluster, 0);
            cluster.run(client.snapshot(GROUP)).err().map(|error| (error, before))
        });
        let (error, before) = refusal.unwrap();
        assert!(before > 0 && error.to_string().contains("no room"), "{error}");
        until(|| pack_bytes(&cluster, 0) == before);
        let neighbour = cluster.run(cluster.services[&0].attach(other, Epoch::default(), 0)).unwrap();
        write_synced(neighbour.path("data").unwrap().join("file"), &noise(0, 56 * MIB)).unwrap();
        until(|| cluster.run(client.snapshot(other)).is_ok());
    }

    #[test]
    #[ignore = "slow"]
    fn a_follower_without_room_stays_current_and_collects_deleted_snapshots() {
        let mut cluster = Cluster::new(3, 64 * MIB);
        let (_disk, client) = (Disk::new(&mut cluster, 2, 260), cluster.client(0));
        let (_writer, data) = cluster.attach(0, 1);
        for seed in 0..6 {
            write_synced(data.join("file"), &noise(seed, 30 * MIB)).unwrap();
            cluster.run(client.snapshot(GROUP)).unwrap();
        }
        until(|| cluster.condition(2).snapshot_problem.is_some_and(|problem| problem.contains("no room")));
        cluster.await_state(2, ReplicaState::Current);
        (1..6).for_each(|id| cluster.run(client.delete_snapshot(GROUP, id)).unwrap());
        cluster.settle();
        until(|| pack_bytes(&cluster, 2) < 32 * MIB && cluster.condition(2).snapshot_problem.is_none());
    }

    #[test]
    #[ignore = "slow"]
    fn an_import_that_a_follower_has_no_room_for_is_cancelled() {
        let mut cluster = Cluster::new(3, 1024 * MIB);
        let _disk = Disk::new(&mut cluster, 2, 256);
        cluster.settle();
        shell(cluster.directory.path(), "head -c 300M /dev/urandom > file; tar -cf in.tar file");
        let archive = fs::read(cluster.directory.path().join("in.tar")).unwrap();
        let error = cluster.run(cluster.client(0).import(GROUP, "data", &archive[..])).unwrap_err();
        assert!(error.to_string().contains("no room"), "{error}");
        until(|| cluster.condition(2).free_bytes > 200 * MIB);
        cluster.await_state(2, ReplicaState::Current);
    }

    #[test]
    #[ignore = "slow"]
    fn a_disk_that_fills_under_a_writer_loses_no_synced_write_and_can_be_freed() {
        let mut cluster = Cluster::new(1, 1024 * MIB);
        let _disk = Disk::new(&mut cluster, 0, 160);
        let (_writer, data) = cluster.attach(0, 1);
        let synced = (0..100).find(|seed| write_synced(data.join(seed.to_string()), &noise(*seed, 4 * MIB)).is_err());
        let (_writer, data) = cluster.attach(0, 1);
        assert!(
            (0..synced.unwrap()).all(|seed| fs::read(data.join(seed.to_string())).unwrap() == noise(seed, 4 * MIB))
        );
        shell(&data, "rm *; sync .");
        until(|| cluster.condition(0).free_bytes > 100 * MIB);
        cluster.await_state(0, ReplicaState::Current);
    }
}
