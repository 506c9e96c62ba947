use tokio::io::AsyncReadExt as _;

use super::*;
use crate::{Message, Replica, archive::Export};

const WEEK: Duration = Duration::from_hours(7 * 24);

pub(super) async fn archive(replica: std::sync::Arc<Replica>) -> Vec<u8> {
    let (id, mut archive) = (replica.snapshots().await.remove(0).id, Vec::new());
    Export::begin(replica).read_snapshot(&id).await.unwrap().read_to_end(&mut archive).await.unwrap();
    archive
}

#[tokio::test]
async fn one_replica_keeps_a_wiped_bucket_for_the_retention_after_the_wipe() {
    let ((world, _dir), start) = (World::start().await, model::now_ms());
    let (honest, day) = (world.replica(0), |days: u64| start + days * DAY_MS);
    honest.set_retention(WEEK, 0).await.unwrap();
    let large = world.client(0).put("large", data(0, 3 << 20)).await.unwrap();
    world.client(0).configure(Setting::Versioning(true)).await;
    world.client(0).put("large", data(1, 10)).await.unwrap();
    for days in [1, 300] {
        honest.follow_clock(day(days)).await.unwrap();
    }
    world.collect().await;
    let before = world.export().await;

    // A row that passes a list of chunks off as content must not make the collector skip that list.
    lock(&world.0).rows.retain(|row, _| !row.table.starts_with(['o', 'v']));
    let decoy = Content { extent: model::Extent { depth: 0, ..large.content.extent }, ..Content::default() };
    world.client(0).link("decoy", decoy, Condition::default()).await.unwrap();
    lock(&world.0).down.extend([1]);
    for days in [301, 307] {
        honest.follow_clock(day(days)).await.unwrap();
        world.collect().await;
    }
    lock(&world.0).down.extend([2]);
    assert!(archive(honest.clone()).await == before);
    let kept = honest.snapshots().await;
    assert!(kept.iter().map(|it| (it.time_ms, it.expires_ms)).eq([(day(1), Some(day(308))), (day(301), None)]));

    lock(&world.0).down.clear();
    lock(&world.0).rows.retain(|row, _| !row.table.starts_with('o'));
    for days in [308, 315] {
        honest.follow_clock(day(days)).await.unwrap();
    }
    until_empty(&world).await;
}

#[tokio::test]
async fn snapshots_outlast_a_restart_and_a_departure_but_not_a_purge() {
    let ((world, _dir), own) = (World::start().await, tempfile::tempdir().unwrap());
    world.client(0).put("a", data(0, 100)).await.unwrap();
    let open = async || Replica::open(own.path().into(), world.clone()).await.unwrap().0;
    let replica = open().await;
    assert_eq!(code(replica.take_snapshot().await), "InvalidRequest");
    replica.set_retention(WEEK, 0).await.unwrap();
    replica.take_snapshot().await.unwrap();
    drop(replica);
    fs::write(own.path().join("history"), "?").unwrap();

    let replica = open().await;
    assert!(replica.outlasts_departure().await);
    assert!(archive(replica.clone()).await == world.export().await);
    replica.set_retention(WEEK, model::now_ms()).await.unwrap();
    assert!(!replica.outlasts_departure().await && !replica.has_lost_snapshots());
    drop(replica);

    for name in ["history", "history.copy"] {
        fs::write(own.path().join(name), "?").unwrap();
    }
    let replica = open().await;
    replica.set_retention(WEEK, 0).await.unwrap();
    assert!(replica.has_lost_snapshots());
}

#[tokio::test]
async fn a_new_replica_stores_its_retention_before_its_first_chunk() {
    let (world, dir) = World::start().await;
    let (replica, _) = Replica::open(dir.path().join("new"), world).await.unwrap();
    replica.set_retention(WEEK, 0).await.unwrap();
    assert!(dir.path().join("new/history").exists());
}

#[tokio::test]
async fn neither_stray_chunks_nor_invented_rows_raise_the_measured_size() {
    let (world, _dir) = World::start().await;
    let (replica, real) = (world.replica(0), world.client(0).put("a", data(0, 1_000)).await.unwrap().content);
    let _no_sweep = Export::begin(replica.clone());
    replica.answer(Message::Put(Data(data(1, 1 << 19)))).await.unwrap();
    for (key, size) in [("copy", 1_000), ("overstated", 1 << 40)] {
        let content = Content { extent: model::Extent { size, ..real.extent }, ..real.clone() };
        world.client(0).link(key, content, Condition::default()).await.unwrap();
    }
    world.collect().await;
    assert!((1_000..=3_000).contains(&replica.object_bytes().unwrap()), "{:?}", replica.object_bytes());
}

#[tokio::test]
async fn the_last_snapshot_of_a_vanished_version_is_kept_until_its_lock_ends() {
    let ((world, _dir), start) = (World::start().await, model::now_ms());
    let (replica, client, day) = (world.replica(0), world.client(0), |days: u64| start + days * DAY_MS);
    replica.set_retention(WEEK, 0).await.unwrap();
    world.client(0).put("a", data(0, 10)).await.unwrap();
    client.configure(Setting::Versioning(true)).await;
    let document = Data("<ObjectLockConfiguration></ObjectLockConfiguration>".into());
    client.configure(Setting::Document(Document::Lock, Some(document))).await;
    let retention = Some(model::Retention { until_ms: day(100), is_compliance: true });
    let change = Change::Retention { retention, bypass: false };
    client.mutate(Mutation::Change { key: "a".into(), version: Version::Current, change }).await.unwrap();
    replica.follow_clock(day(1)).await.unwrap();
    client.delete("a", Version::Current).await;
    replica.follow_clock(day(2)).await.unwrap();
    lock(&world.0).rows.remove(&Row::head("bucket", "a"));
    replica.follow_clock(day(3)).await.unwrap();
    assert!(replica.snapshots().await.iter().map(|it| it.expires_ms).eq([Some(day(9)), Some(day(100))]));
}
