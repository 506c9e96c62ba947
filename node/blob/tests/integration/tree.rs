use std::fs;

use bocage_blob::{BATCH_BYTES_MAX, Builder, Error, Tree, verify_batch};
use bytes::Bytes;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

use crate::common::{MIB, OWNER, assert_intact, import, local, noise, store};

#[test]
fn the_formats_are_as_documented() {
    let local = local(OWNER, &[(7, 3)]);
    let (tree, data) = (local.tree(), noise(7, 3));
    let chunk = [&blake3::keyed_hash(&OWNER.0, &data).as_bytes()[..], &[3, 0, 0, 0]].concat();
    let manifest = [b"BOCT\x01\0", &OWNER.0[..], &[1, 0, 0, 0, 1, 0, b'7', 1, 0, 0, 0], &chunk].concat();
    assert_eq!(tree.encode(), manifest);
    assert_eq!(blake3::hash(&manifest), tree.root().0);
    assert_eq!(tree.size_bytes(), manifest.len() as u64 + 3);
    assert_eq!(Tree::decode(&manifest).unwrap().files(), tree.files());
    let batch = local.batches(&[tree.files()[0].chunks[0].hash]).next().unwrap().unwrap();
    assert_eq!(batch, [b"BOCB\x01", &chunk[..], &data].concat());
}

#[test]
fn the_root_depends_on_neither_order_nor_source() {
    let (dir, store) = store();
    let expected = local(OWNER, &[(1, 9 * MIB), (2, 0), (3, 100), (4, MIB)]).tree().root();
    fs::write(dir.path().join("source"), noise(1, 9 * MIB)).unwrap();
    let mut builder = Builder::new(OWNER);
    builder.add_spooled("4", &noise(4, MIB)).unwrap();
    builder.add_spooled("3", &noise(3, 100)).unwrap();
    builder.add_bytes("2", Bytes::new()).unwrap();
    builder.add_file("1", &dir.path().join("source")).unwrap();
    assert_eq!(store.import(&builder.finish()).unwrap().root(), expected);
    assert_intact(&store, expected);
}

#[test]
fn an_insertion_changes_few_chunks() {
    let (_dir, store) = store();
    import(&store, &[(1, 12 * MIB)]);
    let mut builder = Builder::new(OWNER);
    builder.add_bytes("shifted", [b"prefix", &noise(1, 12 * MIB)[..]].concat().into()).unwrap();
    assert_eq!(store.begin(builder.finish().tree().clone()).unwrap().len(), 1);
}

#[test]
fn bad_paths_are_rejected() {
    let mut builder = Builder::new(OWNER);
    builder.add_bytes("aaaa", Bytes::new()).unwrap();
    for path in ["", "/a", "a/", "a//b", "../a", "a/./b", "a\0", "aaaa", &"é".repeat(3000)] {
        assert!(matches!(builder.add_bytes(path, Bytes::new()), Err(Error::Invalid { .. })), "{path}");
    }
    builder.add_bytes("bbbb", Bytes::new()).unwrap();
    let mut manifest = builder.finish().tree().encode().to_vec();
    for (path, valid) in [(b"a/aa", true), (b"../a", false), (b"/aaa", false), (b"bbbb", false), (b"cccc", false)] {
        manifest[44..48].copy_from_slice(path);
        assert_eq!(Tree::decode(&manifest).is_ok(), valid);
    }
    manifest[4] = 2;
    assert!(Tree::decode(&manifest).unwrap_err().to_string().contains("Upgrade"));
}

#[test]
fn a_source_that_changed_is_named() {
    let (dir, store) = store();
    let (path, mut builder) = (dir.path().join("page"), Builder::new(OWNER));
    fs::write(&path, "before").unwrap();
    builder.add_file("page", &path).unwrap();
    let local = builder.finish();
    for content in [Some("BEFORE"), Some(""), None] {
        content.map_or_else(|| fs::remove_file(&path), |content| fs::write(&path, content)).unwrap();
        assert!(matches!(store.import(&local), Err(Error::Changed(named)) if named == path));
    }
}

#[test]
fn batches_are_bounded_and_their_total_is_known() {
    let ((_dir, store), local) = (store(), local(OWNER, &[(1, 17 * MIB)]));
    let missing = store.begin(local.tree().clone()).unwrap();
    let sizes: Vec<_> = local.batches(&missing).map(|batch| batch.unwrap().len()).collect();
    assert!(sizes.len() == 5 && sizes.iter().all(|size| *size <= BATCH_BYTES_MAX));
    assert_eq!(sizes.iter().sum::<usize>() as u64, local.upload_bytes(&missing));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

    #[test]
    fn altered_input_is_never_taken_for_the_original(at: Index, bits in 1..=u8::MAX) {
        let local = local(OWNER, &[(1, 20), (2, 0), (3, 5)]);
        let (tree, manifest) = (local.tree(), local.tree().encode());
        let alter = |bytes: &[u8]| {
            let mut bytes = bytes.to_vec();
            *at.get_mut(&mut bytes) ^= bits;
            bytes
        };
        prop_assert!(Tree::decode(&manifest[..at.index(manifest.len())]).is_err());
        if let Ok(other) = Tree::decode(&alter(&manifest)) {
            prop_assert_ne!((other.owner(), other.files()), (OWNER, tree.files()));
        }
        let batch = local.batches(&[tree.files()[0].chunks[0].hash]).next().unwrap().unwrap();
        prop_assert!(verify_batch(OWNER, &alter(&batch)).is_err());
    }
}
