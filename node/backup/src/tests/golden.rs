//! `tests/format-1` is a repository that every later version must read. Never regenerate it.
use std::{fs, path::Path};

use super::*;

pub(super) fn load() -> Arc<Memory> {
    let (store, root) = (Memory::new(Arc::default()), Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/format-1"));
    for file in fs::read_dir(&root).unwrap().flat_map(|directory| fs::read_dir(directory.unwrap().path()).unwrap()) {
        let path = file.unwrap().path();
        let name = path.strip_prefix(&root).unwrap().to_str().unwrap();
        store.bucket().objects.insert(name.into(), fs::read(&path).unwrap());
    }
    store
}

#[tokio::test]
async fn format_1_stays_readable_and_deduplicates() {
    let client = Client::on(load()).await;
    let recovered = client.store.repository().open(&[[2; 32], [3; 32]], verify).await.unwrap();
    let entries = [client.restorable(Kind::Backup).await, client.restorable(Kind::Journal).await].concat();
    assert_eq!(entries.len(), 3);
    for (entry, bytes) in entries.iter().zip([noise(1, 3000), noise(1, 5000), b"journal ".repeat(20)]) {
        assert_eq!((entry.series, read(&recovered, entry, "data").await.unwrap()), (SERIES, bytes));
    }
    assert_eq!(recovered.verify(&entries).await.unwrap().concat(), []);
    client.store.wait(HOUR);
    client.backup(&noise(1, 5000)).await;
    assert_eq!(client.store.requests("put packs"), 0);
    let pruned = client.prune(0, 0).await.unwrap();
    assert_eq!((pruned.backups.len(), pruned.journals, pruned.damaged), (2, 1, vec![]));
}
