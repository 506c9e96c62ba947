//! How a restore treats the writer and its caller, and the sizes that apply afterwards.
use std::{fs, io::ErrorKind};

use bocage_volume::{Attachment, Error, Result, Snapshot};
use futures::FutureExt;
use tokio::task::JoinHandle;

use crate::cluster::{Cluster, GROUP, MIB, noise, shell, until, write_synced};

/// Returns once the writer has been asked to stop.
fn begin<F: Future<Output = Result<Snapshot>> + Send + 'static>(
    cluster: &Cluster,
    writer: &Attachment,
    call: F,
) -> JoinHandle<F::Output> {
    assert!(writer.stop_requested().now_or_never().is_none());
    let call = cluster.runtime.spawn(call);
    cluster.run(writer.stop_requested());
    call
}

#[test]
fn the_safety_snapshot_has_the_writers_last_write_and_not_the_stage() {
    let cluster = Cluster::new(3, 16 * MIB);
    let (client, (writer, data)) = (cluster.client(1), cluster.attach(0, 1));
    write_synced(data.join("file"), &noise(1, MIB)).unwrap();
    let snapshot = cluster.run(client.snapshot(GROUP)).unwrap();
    let restore = begin(&cluster, &writer, async move { client.restore(GROUP, snapshot.id, None).await });
    fs::write(data.join("file"), "shut down cleanly").unwrap();
    cluster.run(writer.detach()).unwrap();
    let (_writer, data) = cluster.attach(0, 1);
    assert!(fs::read(data.join("file")).unwrap() == noise(1, MIB));
    let safety = cluster.run(restore).unwrap().unwrap();
    assert!(safety.bytes < MIB / 8);
    assert!(String::from_utf8_lossy(&cluster.export(1, Some(safety.id))).contains("shut down cleanly"));
}

#[test]
fn hanging_up_cancels_a_restore_or_import() {
    let cluster = Cluster::new(1, MIB);
    let snapshot = cluster.run(cluster.client(0).snapshot(GROUP)).unwrap().id;
    for imports in [false, true] {
        let (client, (writer, data)) = (cluster.client(0), cluster.attach(0, 1));
        write_synced(data.join("file"), b"kept").unwrap();
        let call = begin(&cluster, &writer, async move {
            if imports {
                client.import(GROUP, "data", &[0; 1024][..]).await
            } else {
                client.restore(GROUP, snapshot, None).await
            }
        });
        call.abort();
        assert!(cluster.run(call).is_err());
        let (_writer, data) = cluster.attach(0, 1);
        assert_eq!(fs::read(data.join("file")).unwrap(), b"kept");
    }
}

#[test]
fn an_emptied_volume_is_new_again() {
    let cluster = Cluster::new(1, MIB);
    let (writer, data) = cluster.attach(0, 1);
    fs::write(data.join("file"), "half initialised").unwrap();
    cluster.run(writer.mark_seeded("data")).unwrap();
    let before = cluster.export(0, None);
    assert!(matches!(cluster.run(cluster.client(0).empty(GROUP, "other")), Err(Error::NotFound(_))));
    let safety = cluster.run(cluster.client(0).empty(GROUP, "data")).unwrap();
    let (writer, data) = cluster.attach(0, 1);
    assert!(writer.is_new("data") && shell(&data, "ls -A").is_empty());
    assert!(cluster.export(0, Some(safety.id)) == before);
}

#[test]
fn a_volume_beyond_its_planned_size_can_only_shrink() {
    let mut cluster = Cluster::new(1, 64 * MIB);
    let (client, (_writer, data)) = (cluster.client(0), cluster.attach(0, 1));
    write_synced(data.join("file"), &noise(1, 2 * MIB)).unwrap();
    let small = cluster.run(client.snapshot(GROUP)).unwrap();
    write_synced(data.join("more"), &noise(2, 40 * MIB)).unwrap();
    let large = cluster.run(client.snapshot(GROUP)).unwrap();
    cluster.change(|desired| desired.volumes.clear());
    cluster.run(client.delete_volume(GROUP, "data")).unwrap();
    assert!(cluster.run(client.restore(GROUP, large.id, None)).unwrap_err().to_string().contains("quota"));
    cluster.run(client.restore(GROUP, small.id, None)).unwrap();

    cluster.change(|desired| desired.volumes.extend([("data".into(), MIB)]));
    let (_writer, data) = cluster.attach(0, 1);
    assert_eq!(cluster.status(0).volumes[0].size, MIB);
    assert!(fs::read(data.join("file")).unwrap() == noise(1, 2 * MIB));
    assert_eq!(write_synced(data.join("more"), b"x").unwrap_err().kind(), ErrorKind::StorageFull);
    fs::remove_file(data.join("file")).unwrap();
    until(|| write_synced(data.join("more"), b"x").is_ok());
}

mod slow {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn a_writer_that_dies_while_it_stops_is_fenced() {
        let mut cluster = Cluster::new(3, 512 * MIB);
        let (client, (writer, data)) = (cluster.client(1), cluster.attach(0, 1));
        write_synced(data.join("file"), &noise(1, 260 * MIB)).unwrap();
        let call = begin(&cluster, &writer, async move { client.empty(GROUP, "data").await });
        assert_eq!(cluster.status(1).snapshots.len(), 1, "most of the data is copied before the writer stops");
        cluster.kill(0);
        let safety = [cluster.run(call).unwrap().unwrap()];
        until(|| cluster.status(1).snapshots == safety);
    }
}
