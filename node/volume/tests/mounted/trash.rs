//! Deleted volumes and destroyed groups.
use bocage_volume::Error;

use crate::{
    cluster::{Cluster, GROUP, MIB, listing, nodes, until},
    history::{HOUR, step},
};

#[test]
fn deleted_volumes_follow_the_group_until_they_are_recalled_or_purged() {
    let (mut cluster, mut states) = (Cluster::new(1, 16 * MIB), Vec::new());
    for number in 0..2 {
        states.push(step(&cluster.attach(0, 1).1, number));
        cluster.change(|desired| desired.volumes.clear());
        cluster.run(cluster.client(0).delete_volume(GROUP, "data")).unwrap();
        cluster.change(|desired| desired.volumes.extend([("data".into(), 16 * MIB)]));
    }
    cluster.start(1);
    cluster.change(|desired| desired.voters = nodes(0..2));
    cluster.settle();
    let client = cluster.client(1);
    let deleted = cluster.run(client.deleted(GROUP)).unwrap();
    assert!(deleted.len() == 2 && deleted[0].used > MIB && (states[0].0..states[1].0).contains(&deleted[0].deleted_ms));
    for (name, into) in [("other", "data"), ("data", "other")] {
        assert!(matches!(cluster.run(client.undelete_volume(GROUP, name, into)), Err(Error::NotFound(_))));
    }
    let safety = cluster.run(client.undelete_volume(GROUP, "data", "data")).unwrap();
    assert!(safety.bytes < MIB, "snapshots leave the trash out");
    assert_eq!(cluster.run(client.deleted(GROUP)).unwrap(), deleted[..1]);
    cluster.run(client.purge_volume(GROUP, "data")).unwrap();
    assert_eq!(cluster.run(client.deleted(GROUP)).unwrap(), []);
    assert!(matches!(cluster.run(client.purge_volume(GROUP, "data")), Err(Error::Invalid(_))));
    assert_eq!(listing(&cluster.attach(0, 1).1), states[1].1);
    cluster.change(|desired| desired.volumes.clear());
    cluster.run(client.purge_volume(GROUP, "data")).unwrap();
    assert_eq!((cluster.status(1).volumes, cluster.run(client.deleted(GROUP)).unwrap()), (vec![], vec![]));
}

#[test]
fn destroying_a_group_erases_its_history_and_trash() {
    let mut cluster = Cluster::new(1, 16 * MIB);
    cluster.keep_history(HOUR);
    step(&cluster.attach(0, 1).1, 0);
    cluster.change(|desired| desired.volumes.clear());
    cluster.run(cluster.client(0).delete_volume(GROUP, "data")).unwrap();
    until(|| !cluster.files(0, "*/history/origin/*").is_empty());
    cluster.run(cluster.client(0).destroy(GROUP)).unwrap();
    assert!(cluster.files(0, "*").is_empty());
}
