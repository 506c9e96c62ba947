//! Restores to a point in time, from a replica's own history.
use std::{
    fs,
    path::Path,
    thread::sleep,
    time::{Duration, UNIX_EPOCH},
};

use bocage_volume::{Error, History, ReplicaState, Source, internal::is_fetching_history};

use crate::cluster::{Cluster, GROUP, MIB, listing, nodes, noise, shell, until, write_synced};

pub(crate) const HOUR: Duration = Duration::from_hours(1);

/// A time that is after all earlier writes, and before all later ones.
pub(crate) fn moment() -> u64 {
    sleep(Duration::from_millis(3));
    let now = UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap();
    sleep(Duration::from_millis(3));
    now
}

/// Changes some files, and returns the time and the listing afterwards.
pub(crate) fn step(data: &Path, number: u64) -> (u64, String) {
    shell(data, &format!("echo {number} >> log; mkdir d{number}; rm -f f{}; truncate -cs 5000 f0", (number + 1) % 3));
    write_synced(data.join(format!("f{}", number % 3)), &noise(number, MIB + number)).unwrap();
    (moment(), listing(data))
}

impl Cluster {
    pub(crate) fn keep_history(&self, window: Duration) {
        for index in self.services.keys() {
            self.run(self.client(*index).keep_history(GROUP, window)).unwrap();
            until(|| self.history(*index).from_ms.is_some());
        }
    }

    pub(crate) fn history(&self, index: u8) -> History {
        self.run(self.client(index).history(GROUP)).unwrap()
    }

    pub(crate) fn listing_at(&self, index: u8, at_ms: u64) -> String {
        let (export, into) =
            (self.run(self.client(index).export_at(GROUP, "data", at_ms)), tempfile::tempdir().unwrap());
        fs::write(into.path().join("tar"), self.drain(export.unwrap())).unwrap();
        shell(into.path(), "mkdir data; tar -C data -xpf tar");
        listing(&into.path().join("data"))
    }
}

#[test]
fn every_state_survives_a_failover_a_restore_restarts_and_a_recovery() {
    let mut cluster = Cluster::new(3, 16 * MIB);
    let (_first, data) = cluster.attach(0, 1);
    let mut model = vec![step(&data, 0)];
    cluster.keep_history(HOUR);
    // A new history survives a crash only after the checkpoint that it starts in the background.
    sleep(Duration::from_secs(1));
    model.extend((1..5).map(|number| step(&data, number)));
    cluster.kill(0);
    let (_second, data) = cluster.attach(1, 2);
    model.push(step(&data, 5));
    cluster.start(0);
    for (target, number) in [(2, 6), (5, 7)] {
        cluster.run(cluster.client(2).restore_at(GROUP, model[target].0, None)).unwrap();
        let (_writer, data) = cluster.attach(1, 2);
        assert_eq!(listing(&data), model[target].1);
        model.extend([(moment(), listing(&data)), step(&data, number)]);
    }
    let check = |cluster: &Cluster, index| {
        for (time, expected) in &model {
            assert_eq!(&cluster.listing_at(index, *time), expected);
        }
    };
    check(&cluster, 0);
    (0..3).for_each(|index| cluster.kill(index));
    cluster.start(2);
    assert_eq!(cluster.listing_at(2, model[3].0), model[3].1, "the past needs no quorum");
    cluster.recover(2, &[]);
    check(&cluster, 2);
}

#[test]
fn a_dropped_table_comes_back() {
    let sql = |data: &Path, text: &str| {
        let connect = "import sqlite3; db = sqlite3.connect('db', isolation_level=None)";
        shell(data, &format!("python3 -c \"{connect}; print(db.execute('{text}').fetchall())\""))
    };
    let mut cluster = Cluster::new(1, 16 * MIB);
    cluster.change(|desired| (desired.snapshots_kept, _) = (0, desired.volumes.insert("logs".into(), MIB)));
    let (client, (writer, data)) = (cluster.client(0), cluster.attach(0, 1));
    assert!(matches!(cluster.run(client.restore_at(GROUP, moment(), None)), Err(Error::NotFound(_))));
    cluster.keep_history(HOUR);
    sql(&data, "create table t as select 42");
    let before = moment();
    sql(&data, "drop table t");
    write_synced(writer.path("logs").unwrap().join("log"), b"dropped").unwrap();
    cluster.keep_history(Duration::ZERO);
    for time in [cluster.history(0).from_ms.unwrap() - 1, before + 3_600_000] {
        let error = cluster.run(client.restore_at(GROUP, time, None)).unwrap_err();
        assert!(error.to_string().contains("Choose a time from 20"), "{error}");
    }
    cluster.run(client.restore_at(GROUP, before, Some("data"))).unwrap();
    let (writer, data) = cluster.attach(0, 1);
    assert_eq!(sql(&data, "select * from t, pragma_integrity_check"), "[(42, 'ok')]");
    assert!(writer.path("logs").unwrap().join("log").exists());
}

#[test]
fn the_oldest_history_gives_way_to_the_quota() {
    let mut cluster = Cluster::new(1, 4 * MIB);
    let (_writer, data) = cluster.attach(0, 1);
    cluster.keep_history(HOUR);
    let start = cluster.history(0).position;
    let model: Vec<_> = (0..60).map(|number| step(&data, number)).collect();
    until(|| cluster.history(0).bytes <= 44 * MIB);
    cluster.kill(0);
    cluster.start(0);
    let from_ms = cluster.history(0).from_ms.unwrap();
    let oldest = model.partition_point(|(time, _)| *time < from_ms);
    assert!((15..30).contains(&oldest), "{oldest}");
    for (time, expected) in [&model[oldest], &model[59]] {
        assert_eq!(&cluster.listing_at(0, *time), expected);
    }
    assert!(matches!(cluster.run(cluster.client(0).changes(GROUP, start)), Err(Error::NotFound(_))));
    assert!(cluster.files(0, "*/history/*").iter().map(|path| path.metadata().unwrap().len()).sum::<u64>() < 64 * MIB);
}

#[test]
fn history_that_is_switched_off_is_deleted_after_its_window() {
    let cluster = Cluster::new(1, MIB);
    cluster.keep_history(Duration::from_secs(1));
    cluster.run(cluster.client(0).keep_history(GROUP, Duration::ZERO)).unwrap();
    until(|| cluster.history(0).from_ms.is_none() && cluster.files(0, "*/origin/*").is_empty());
}

#[test]
fn an_older_log_has_bases_and_gains_history_when_it_is_raised() {
    // A founder that has never answered counts as a build of version 1.
    let mut cluster = Cluster::new(0, 16 * MIB);
    cluster.change(|desired| {
        (desired.founders, desired.voters, desired.may_found) = (nodes(0..3), nodes(0..3), true);
        desired.volumes.insert("logs".into(), MIB);
    });
    (0..2).for_each(|index| cluster.start(index));
    let (client, (_writer, data)) = (cluster.client(0), cluster.attach(0, 1));
    cluster.run(client.keep_history(GROUP, HOUR)).unwrap();
    let ((_, expected), (span, base)) = (step(&data, 0), cluster.base(1, Source::Now));
    step(&data, 1);
    assert!(matches!(cluster.run(client.changes(GROUP, span.to)), Err(Error::NotFound(_))));
    cluster.change(|desired| desired.volumes.retain(|name, _| name == "data"));
    cluster.run(client.delete_volume(GROUP, "logs")).unwrap();
    assert!(cluster.run(client.export(GROUP, "logs", Some(1))).is_ok(), "a snapshot stands in for the trash");
    cluster.load(&base, None).unwrap();
    assert_eq!((cluster.condition(0).log_version, cluster.history(0).from_ms), (1, None));
    cluster.start(2);
    until(|| cluster.history(0).from_ms.is_some());
    assert_eq!(cluster.listing_at(0, moment()), expected);
}

#[test]
fn the_history_follows_a_replica_through_two_moves_and_a_restart() {
    let mut cluster = Cluster::new(1, 16 * MIB);
    let mut model = Vec::new();
    for index in 0..2 {
        let (writer, data) = cluster.attach(index, u64::from(index) + 1);
        cluster.keep_history(HOUR);
        model.extend((0..3).map(|number| step(&data, u64::from(index) * 3 + number)));
        drop(writer);
        let next = index + 1;
        cluster.start(next);
        cluster.change(|desired| desired.learners = nodes([next]));
        cluster.await_state(next, ReplicaState::Current);
        cluster.keep_history(HOUR);
        until(|| !cluster.run(is_fetching_history(&cluster.client(next), GROUP)).unwrap());
        cluster.change(|desired| (desired.voters, desired.learners) = (nodes([next]), Vec::new()));
        until(|| cluster.status(next).replicas.len() == 1);
        cluster.kill(index);
    }
    cluster.kill(2);
    cluster.start(2);
    for (time, expected) in &model {
        assert_eq!(&cluster.listing_at(2, *time), expected);
    }
}
