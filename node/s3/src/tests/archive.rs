use std::io::Cursor;

use bocage_formats::missing::Scanner;
use tokio::io::AsyncReadExt as _;

use super::*;
use crate::{
    archive::{Export, import},
    internal::watch_for_missing,
};

impl World {
    /// Takes the snapshot at once, and reads the chunks when it is awaited.
    pub(super) fn export(&self) -> impl Future<Output = Vec<u8>> {
        let archive = self.try_export();
        async { archive.await.unwrap() }
    }

    pub(super) fn try_export(&self) -> impl Future<Output = std::io::Result<Vec<u8>>> {
        let export = Export::begin(self.replica(0));
        let index = lock(&self.0).rows.iter().map(|(row, value)| (row.clone(), value.bytes.clone())).collect();
        async {
            let mut archive = Vec::new();
            export.read(index).read_to_end(&mut archive).await?;
            Ok(archive)
        }
    }

    pub(super) async fn import(&self, archive: &[u8]) -> Option<String> {
        import(self.gateway(0), None, Box::pin(Cursor::new(archive.to_vec()))).await.err().map(|it| it.to_string())
    }
}

/// What a reader of `archive` is told.
pub(super) async fn missing(archive: &[u8]) -> Option<String> {
    let (sender, reports) = std::sync::mpsc::channel();
    let report = move |missing| sender.send(missing).unwrap();
    let mut passed = Vec::new();
    watch_for_missing(Box::pin(Cursor::new(archive.to_vec())), report).read_to_end(&mut passed).await.unwrap();
    assert!(passed == archive);

    let (reported, mut scanner) = (reports.try_recv().ok(), Scanner::default());
    assert_eq!(archive.chunks(7).find_map(|piece| scanner.feed(piece)), reported);
    reported.map(|missing| missing.to_string())
}

/// Overwrites the stored copies of the chunk that contains `content`.
pub(super) fn destroy(dir: &std::path::Path, content: &[u8]) {
    let packs = (0..3).flat_map(|node| fs::read_dir(dir.join(format!("{node}/packs"))).unwrap());
    let mut copies = 0;
    for path in packs.map(|pack| pack.unwrap().path()) {
        let mut bytes = fs::read(&path).unwrap();
        if let Some(start) = bytes.windows(content.len()).position(|window| window == content) {
            bytes[start] ^= 1;
            fs::write(path, bytes).unwrap();
            copies += 1;
        }
    }
    assert_eq!(copies, 3);
}

#[tokio::test]
async fn an_archive_leaves_out_and_names_the_objects_that_are_lost() {
    let ((old, dir), (new, _new)) = (World::start().await, World::start().await);
    let (small, large) = (data(1, 1_000), data(2, 3 << 20));
    old.client(0).put("a-small", small.clone()).await.unwrap();
    old.client(0).put("b-large", large.clone()).await.unwrap();
    old.client(0).put("c-intact", data(3, 1_000)).await.unwrap();
    old.collect().await;
    assert_eq!(missing(&old.export().await).await, None);
    destroy(dir.path(), &small[..64]);
    destroy(dir.path(), &large[large.len() - 64..]);

    lock(&old.0).down = [1, 2].into();
    assert!(old.try_export().await.unwrap_err().to_string().contains("do not answer"));
    lock(&old.0).down.clear();

    let archive = old.export().await;
    let expected = r#"2 objects that no node could read: "bucket/a-small", "bucket/b-large""#;
    assert_eq!(missing(&archive).await.unwrap(), expected);
    assert_eq!(new.import(&archive).await, None);
    assert!(new.client(0).bytes("c-intact", Version::Current).await.unwrap() == data(3, 1_000));
    assert_eq!(code(new.client(0).bytes("b-large", Version::Current).await), "NoSuchKey");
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
