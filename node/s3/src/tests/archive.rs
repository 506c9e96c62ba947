use std::io::Cursor;

use tokio::io::AsyncReadExt as _;

use super::*;
use crate::archive::{Export, import};

impl World {
    /// Takes the snapshot at once, and reads the chunks when it is awaited.
    pub(super) fn export(&self) -> impl Future<Output = Vec<u8>> {
        let export = Export::begin(self.replica(0));
        let index = lock(&self.0).rows.iter().map(|(row, value)| (row.clone(), value.bytes.clone())).collect();
        async {
            let mut archive = Vec::new();
            export.read(index).read_to_end(&mut archive).await.unwrap();
            archive
        }
    }

    pub(super) async fn import(&self, archive: &[u8]) -> Option<String> {
        import(self.gateway(0), None, Box::pin(Cursor::new(archive.to_vec()))).await.err().map(|it| it.to_string())
    }
}

#[tokio::test]
async fn an_archive_restores_every_version_and_unpacks_with_tar() {
    let ((old, _old), (new, dir)) = (World::start().await, World::start().await);
    old.client(0).put("a/b", data(0, 3 << 20)).await.unwrap();
    old.client(0).configure(Setting::Versioning(true)).await;
    let long = "é/".repeat(200) + "end";
    for (seed, key) in ["empty", "a", "a/b", "a/b", "../out", "/x//", &long, "gone"].into_iter().enumerate() {
        old.client(0).put(key, data(seed, seed * 100)).await.unwrap();
    }
    old.client(0).delete("gone", Version::Current).await;
    let archive = old.export().await;

    let mut altered = archive.clone();
    altered[1 << 20] ^= 1;
    assert!(new.import(&altered).await.unwrap().contains("does not match its ETag"));
    for length in [0, 1 << 20, archive.len() - 2_048] {
        assert!(new.import(&archive[..length]).await.unwrap().contains("truncated"), "{length}");
    }
    assert_eq!(new.import(&archive).await, None);
    new.collect().await;
    assert!(new.export().await == archive);
    assert_eq!(new.client(0).usage().await, old.client(0).usage().await);
    assert!(new.client(0).bytes("a/b", Version::Null).await.unwrap() == data(0, 3 << 20));

    tar::Archive::new(&archive[..]).unpack(dir.path()).unwrap();
    let file = |key: &str| fs::read(dir.path().join("bucket/objects").join(key)).ok().map(Bytes::from);
    assert_eq!(["a/b", &long, "gone"].map(file), [Some(data(3, 300)), Some(data(6, 600)), None]);
}

#[tokio::test]
async fn an_export_has_the_objects_that_are_deleted_while_it_runs() {
    let (world, _dir) = World::start().await;
    world.client(0).put("a", data(0, 2 << 20)).await.unwrap();
    world.collect().await;
    let (before, running) = (world.export().await, world.export());
    world.client(0).delete("a", Version::Current).await;
    while (1..3).any(|node| world.replica(node).health().stored_bytes > 0) {
        world.collect().await;
    }
    world.collect().await;
    assert!(running.await == before);
    until_empty(&world).await;
}
