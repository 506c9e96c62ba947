//! No backup after a full one reuses a pack from before it, whichever node makes it.
use super::*;
use crate::internal::continuing;

async fn full(writer: &Writer, time_ms: u64, data: &[u8]) -> Entry {
    let mut upload = writer.begin_full(SERIES).await.unwrap();
    upload.add("data", data).await.unwrap();
    upload.commit(time_ms, digest(data)).await.unwrap()
}

#[tokio::test]
async fn a_put_only_writer_drops_its_cache_after_the_full_backup_of_another() {
    let (tenant, data) = (Client::new().await, noise(1, 3 * PACK));
    let (first, second) = (tenant.other().await, tenant.other().await);
    first.store.restrict_to_put();
    second.store.restrict_to_put();
    let writer = |node: &Client, generation: &[u8]| continuing(node.writer.clone(), generation, None);

    write(&writer(&first, b"before"), Kind::Backup, SERIES, 1, &data).await.unwrap();
    tenant.store.bucket().objects.retain(|name, _| !name.starts_with("packs"));
    full(&writer(&second, b"after"), 2, &data).await;
    let next = write(&writer(&first, b"after"), Kind::Backup, SERIES, 3, &data).await.unwrap();
    assert_eq!(read(&tenant.reader, &next, "data").await.unwrap(), data);

    tenant.store.requests("");
    write(&writer(&first, b"after"), Kind::Backup, SERIES, 4, &data).await.unwrap();
    assert_eq!(tenant.store.requests("put packs"), 0);
}

#[tokio::test]
async fn a_full_backup_is_the_next_base_although_a_slow_clock_dated_it() {
    let (client, data) = (Client::new().await, noise(1, 3 * PACK));
    let first = client.backup(&data).await;
    client.store.alter(&client.store.names("packs")[0], 0);
    let repaired = full(&client.writer, first.time_ms - HOUR, &data).await;

    client.store.requests("");
    let writer = continuing(client.other().await.writer, b"", Some(repaired.id));
    let next = write(&writer, Kind::Backup, SERIES, first.time_ms + 1, &data).await.unwrap();
    assert_eq!(client.store.requests("put packs"), 0);
    assert_eq!(read(&client.reader, &next, "data").await.unwrap(), data);
}
