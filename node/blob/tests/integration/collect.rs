use std::thread;
use std::time::Duration;

use bocage_blob::Store;

use crate::common::{MIB, OWNER, assert_intact, files, flip, import, local, noise, store};

#[test]
fn collection_compacts_packs_and_keeps_shared_chunks() {
    let (dir, store) = store();
    let (old, new) = (import(&store, &[(1, MIB), (2, MIB)]), import(&store, &[(2, MIB), (3, 10)]));
    assert_eq!(store.collect(&[old, new], Duration::ZERO).unwrap(), 0);
    let before = store.usage(OWNER);
    let freed = store.collect(&[new], Duration::ZERO).unwrap();
    assert!(freed > MIB as u64 && store.tree(old).unwrap().is_none());
    assert_eq!(store.usage(OWNER), before - freed);
    drop(store);

    let store = Store::open(dir.path()).unwrap();
    assert_intact(&store, new);
    assert_eq!(store.collect(&[], Duration::ZERO).unwrap(), before - freed);
    assert!(files(&dir, "packs").is_empty() && files(&dir, "trees").is_empty());
}

#[test]
fn recent_uploads_and_open_readers_stay() {
    let ((_dir, store), open) = (store(), local(OWNER, &[(2, 100)]));
    let reader = store.reader(&store.import(&local(OWNER, &[(1, 100)])).unwrap(), "1").unwrap();
    assert_eq!(store.collect(&[], Duration::ZERO).unwrap(), 0);
    assert!(!store.has_only(&[]) && store.has_only(&[local(OWNER, &[(1, 100)]).tree().root()]));
    drop(reader);
    let batch = open.batches(&store.begin(open.tree().clone()).unwrap()).next().unwrap().unwrap();
    store.put_batch(open.tree().root(), &batch).unwrap();
    assert_eq!(store.collect(&[], Duration::from_hours(1)).unwrap(), 0);
    store.collect(&[], Duration::ZERO).unwrap();
    assert_eq!(store.total_usage(), 0);
    assert!(store.has_only(&[]));
}

#[test]
fn a_writers_chunks_stay_until_it_is_dropped() {
    let (_dir, store) = store();
    let (mut finished, mut dropped) = (store.writer(OWNER), store.writer(OWNER));
    finished.add("1", &noise(1, 9 * MIB)[..]).unwrap();
    dropped.add("2", &noise(2, 9 * MIB)[..]).unwrap();
    assert_eq!(store.collect(&[], Duration::ZERO).unwrap(), 0);
    drop(dropped);
    assert!(store.collect(&[], Duration::ZERO).unwrap() > 7 * MIB as u64);
    assert_intact(&store, finished.finish().unwrap().root());
}

#[test]
fn a_corrupt_manifest_does_not_cost_its_chunks() {
    let (dir, store) = store();
    let root = import(&store, &[(1, 100)]);
    flip(&files(&dir, "trees")[0], 60);
    assert_eq!(store.collect(&[root], Duration::ZERO).unwrap(), 0);
    assert!(store.tree(root).unwrap().is_none() && !store.is_complete(root));
    assert_eq!(store.begin(local(OWNER, &[(1, 100)]).tree().clone()).unwrap(), []);
    assert_intact(&store, root);
}

#[test]
fn collection_is_safe_beside_uploads_writers_and_reads() {
    let (_dir, store) = store();
    // Few distinct chunks, so that new trees keep reviving garbage.
    let work = |stride: u8| {
        for round in 0..25 {
            let contents = [(round * stride % 7, 5000), (10 + round % 5, 5000), (20 + round % 3, 5000)];
            let tree = if stride == 1 {
                let mut writer = store.writer(OWNER);
                for (seed, length) in contents {
                    writer.add(&seed.to_string(), &noise(seed, length)[..]).unwrap();
                }
                writer.finish().unwrap()
            } else {
                store.import(&local(OWNER, &contents)).unwrap()
            };
            assert_intact(&store, tree.root());
            store.collect(&[], Duration::ZERO).unwrap();
            assert_intact(&store, tree.root());
        }
    };
    thread::scope(|scope| (1..=3).for_each(|stride| _ = scope.spawn(move || work(stride))));
    store.collect(&[], Duration::ZERO).unwrap();
    assert_eq!(store.total_usage(), 0);
}
