use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bocage_blob::{Builder, Hash, Local, Owner, Result, Store, Tree, pull, serve};
use bytes::Bytes;
use tempfile::TempDir;

pub(crate) const OWNER: Owner = Owner([1; 32]);
pub(crate) const OTHER: Owner = Owner([2; 32]);
pub(crate) const MIB: usize = 1 << 20;

pub(crate) fn endless_noise(seed: u8) -> blake3::OutputReader {
    blake3::Hasher::new().update(&[seed]).finalize_xof()
}

pub(crate) fn noise(seed: u8, length: usize) -> Bytes {
    let mut data = vec![0; length];
    endless_noise(seed).fill(&mut data);
    data.into()
}

/// Each file is `noise(seed, length)`, named after its seed.
pub(crate) fn local(owner: Owner, files: &[(u8, usize)]) -> Local {
    let mut builder = Builder::new(owner);
    for (seed, length) in files {
        builder.add_bytes(&seed.to_string(), noise(*seed, *length)).unwrap();
    }
    builder.finish()
}

pub(crate) fn import(store: &Store, files: &[(u8, usize)]) -> Hash {
    store.import(&local(OWNER, files)).unwrap().root()
}

pub(crate) fn store() -> (TempDir, Store) {
    let dir = TempDir::new().unwrap();
    let store = Store::open(dir.path()).unwrap();
    (dir, store)
}

pub(crate) fn read(store: &Store, tree: &Arc<Tree>, path: &str) -> Result<Vec<u8>> {
    let mut data = Vec::new();
    store.reader(tree, path)?.read_to_end(&mut data).map(|_| data).map_err(|error| error.downcast().unwrap())
}

#[track_caller]
pub(crate) fn assert_intact(store: &Store, root: Hash) {
    assert!(store.is_complete(root));
    let tree = store.tree(root).unwrap().unwrap();
    for file in tree.files() {
        let expected = noise(file.path.parse().unwrap(), file.size.try_into().unwrap());
        assert!(read(store, &tree, &file.path).unwrap() == expected, "{} differs", file.path);
    }
}

pub(crate) fn files(dir: &TempDir, kind: &str) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(dir.path().join(kind)).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

pub(crate) fn flip(path: &Path, offset: usize) {
    let mut data = fs::read(path).unwrap();
    data[offset] ^= 1;
    fs::write(path, data).unwrap();
}

/// The server's result and the puller's.
pub(crate) async fn copy(from: &Store, to: &Store, root: Hash, limit: u64) -> (Result<()>, Result<()>) {
    let (near, far) = tokio::io::duplex(64 << 10);
    tokio::join!(serve(from, root, near, |_| ()), pull(to, root, limit, far))
}
