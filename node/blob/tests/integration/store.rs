use std::fs;

use bocage_blob::{Error, Quota, Store, Tree};
use tempfile::TempDir;

use crate::common::{MIB, OTHER, OWNER, assert_intact, files, flip, import, local, noise, read, store};

#[test]
fn an_unused_store_creates_nothing() {
    let (dir, store) = store();
    assert!(!store.is_complete(local(OWNER, &[]).tree().root()));
    assert_eq!(store.collect(&[], std::time::Duration::ZERO).unwrap(), 0);
    assert!(files(&dir, "").is_empty());
    assert_intact(&store, import(&store, &[]));
}

#[test]
fn a_store_in_use_or_of_a_newer_format_is_not_opened() {
    let (dir, store) = store();
    import(&store, &[(1, 10)]);
    assert!(matches!(Store::open(dir.path()), Err(Error::Index(_))));
    drop(store);
    fs::write(dir.path().join("format"), "bocage blobs 2\n").unwrap();
    assert!(matches!(Store::open(dir.path()), Err(Error::Invalid { .. })));
}

#[test]
fn an_upload_resumes_after_a_crash_that_tore_a_pack() {
    let ((dir, store), local) = (store(), local(OWNER, &[(1, 17 * MIB)]));
    let (root, missing) = (local.tree().root(), store.begin(local.tree().clone()).unwrap());
    local.batches(&missing).take(2).for_each(|batch| store.put_batch(root, &batch.unwrap()).unwrap());
    let left = store.begin(local.tree().clone()).unwrap().len();

    // A copy of an open store is what a killed process leaves.
    let crashed = TempDir::new().unwrap();
    for kind in ["", "packs", "uploads"] {
        fs::create_dir_all(crashed.path().join(kind)).unwrap();
        for file in files(&dir, kind).iter().filter(|file| file.is_file()) {
            fs::copy(file, crashed.path().join(file.strip_prefix(&dir).unwrap())).unwrap();
        }
    }
    let torn = fs::File::options().write(true).open(&files(&crashed, "packs")[1]).unwrap();
    torn.set_len(torn.metadata().unwrap().len() - 10).unwrap();

    let store = Store::open(crashed.path()).unwrap();
    assert!(matches!(store.commit(root), Err(Error::Incomplete { missing, .. }) if missing == left + 1));
    assert!(store.tree(root).unwrap().is_none() && !store.is_complete(root));
    store.import(&local).unwrap();
    assert_intact(&store, root);
}

#[test]
fn a_corrupt_index_is_rebuilt() {
    let (dir, store) = store();
    let (root, usage) = (import(&store, &[(1, MIB), (2, 10)]), store.usage(OWNER));
    drop(store);
    let damages: [fn(&mut Vec<u8>); 5] =
        [|_| (), Vec::clear, |data| data.truncate(5000), |data| data[..64].fill(7), |data| data[4096..].fill(7)];
    for damage in damages {
        let mut data = fs::read(dir.path().join("index.redb")).unwrap();
        damage(&mut data);
        fs::write(dir.path().join("index.redb"), data).unwrap();
        let store = Store::open(dir.path()).unwrap();
        assert_intact(&store, root);
        assert_eq!(store.usage(OWNER), usage);
    }
}

#[test]
fn small_chunks_share_packs_and_are_stored_once() {
    let (dir, store) = store();
    let mut writer = store.writer(OWNER);
    for number in 0..2100 {
        writer.add(&number.to_string(), (number % 100).to_string().as_bytes()).unwrap();
    }
    assert_eq!(read(&store, &writer.finish().unwrap(), "2099").unwrap(), b"99");
    let sizes: Vec<_> = files(&dir, "packs").iter().map(|pack| pack.metadata().unwrap().len()).collect();
    assert_eq!(sizes, [5 + 100 * 36 + 190]);
}

#[test]
fn a_batch_must_belong_to_an_open_upload() {
    let (dir, store) = store();
    let (first, second) = (local(OWNER, &[(1, 10)]), local(OWNER, &[(2, 10)]));
    let mut batch = first.batches(&store.begin(first.tree().clone()).unwrap()).next().unwrap().unwrap().to_vec();
    assert!(matches!(store.put_batch(second.tree().root(), &batch), Err(Error::UnknownTree(_))));
    store.begin(second.tree().clone()).unwrap();
    assert!(store.put_batch(second.tree().root(), &batch).unwrap_err().to_string().contains("not part of"));
    batch[45] ^= 1;
    assert!(store.put_batch(first.tree().root(), &batch).unwrap_err().to_string().contains("does not match"));
    assert!(files(&dir, "packs").is_empty());
}

#[test]
fn a_manifest_cannot_claim_another_owners_chunk_or_another_size() {
    let (_dir, store) = store();
    let manifest = store.import(&local(OWNER, &[(1, 10)])).unwrap().encode();
    for (offset, patch) in [(6, &OTHER.0[..]), (manifest.len() - 4, &[9])] {
        let mut altered = manifest.to_vec();
        altered[offset..][..patch.len()].copy_from_slice(patch);
        let tree = Tree::decode(&altered).unwrap();
        assert_eq!(store.begin(tree.clone()).unwrap().len(), 1);
        assert!(matches!(store.commit(tree.root()), Err(Error::Incomplete { .. })));
        assert!(store.chunk(&tree, &tree.files()[0].chunks[0]).is_err());
    }
}

#[test]
fn quotas_apply_to_every_way_of_writing() {
    let (_dir, store) = store();
    store.set_quota(Quota { total_bytes: 250_000, owner_bytes: 150_000 });
    let late = local(OWNER, &[(2, 100_000)]);
    let batch = late.batches(&store.begin(late.tree().clone()).unwrap()).next().unwrap().unwrap();
    import(&store, &[(1, 100_000)]);
    assert!(matches!(store.put_batch(late.tree().root(), &batch), Err(Error::Quota { scope: "tenant's", .. })));
    assert!(matches!(store.begin(late.tree().clone()), Err(Error::Quota { .. })));
    let mut writer = store.writer(OWNER);
    writer.add("3", &noise(3, 100_000)[..]).unwrap();
    assert!(matches!(writer.finish(), Err(Error::Quota { .. })));

    import(&store, &[(1, 100_000), (4, 10)]);
    store.import(&local(OTHER, &[(1, 100_000)])).unwrap();
    assert!(store.usage(OTHER) > 100_000);
    assert!(matches!(store.import(&local(OTHER, &[(5, 35_000)])), Err(Error::Quota { scope: "node's", .. })));
}

#[test]
fn corrupt_chunks_are_forgotten_and_repaired_even_over_quota() {
    let ((dir, store), local) = (store(), local(OWNER, &[(1, 1000), (2, 1000), (3, 1000)]));
    let tree = store.import(&local).unwrap();
    flip(&files(&dir, "packs")[0], 500);
    flip(&files(&dir, "packs")[0], 2500);
    assert!(read(&store, &tree, "1").unwrap_err().is_damage());
    assert!(!store.is_complete(tree.root()));
    assert_eq!(read(&store, &tree, "2").unwrap(), noise(2, 1000));
    drop(store);

    let store = Store::open(dir.path()).unwrap();
    store.set_quota(Quota { total_bytes: 0, owner_bytes: 0 });
    assert_eq!(store.begin(local.tree().clone()).unwrap().len(), 2);
    assert_intact(&store, store.import(&local).unwrap().root());
}
