use super::*;

#[tokio::test]
async fn streams_of_any_length_come_back() {
    let client = Client::new().await;
    let mut streams = [0, 1, PACK / 2 - 1, PACK / 2, PACK / 2 + 1, 9 * PACK].map(|length| noise(1, length)).to_vec();
    streams.extend([vec![0; 9 * PACK], noise(2, 5000).repeat(20)]);
    for kind in [Kind::Backup, Kind::Journal] {
        let mut upload = client.writer.begin(kind, SERIES).await.unwrap();
        for (at, bytes) in streams.iter().enumerate() {
            assert_eq!(upload.add(&format!("é/{at}"), &bytes[..]).await.unwrap(), bytes.len() as u64);
        }
        let entry = upload.commit(5, vec![1; crate::LABEL_BYTES_MAX]).await.unwrap();
        assert_eq!(entry.id.to_string().parse(), Ok(entry.id));
        let listed = client.reader.streams(&entry).await.unwrap();
        assert_eq!((listed.len(), entry.size_bytes), (streams.len(), streams.concat().len() as u64));
        for (stream, bytes) in listed.iter().zip(&streams) {
            assert_eq!(stream.size_bytes, bytes.len() as u64);
            assert_eq!(read(&client.reader, &entry, &stream.name).await.unwrap(), *bytes);
        }
        assert!(matches!(read(&client.reader, &entry, "other").await, Err(Error::NoStream { .. })));
        assert_eq!(client.writer.list(kind, ..).await.unwrap().entries, [entry]);
    }
}

#[tokio::test]
async fn another_node_and_series_continue_incrementally() {
    let client = Client::new().await;
    let mut data = noise(1, 30 * PACK);
    let first = client.backup(&data).await;
    let packs = client.store.requests("put packs");
    data.insert(PACK, 0);
    data.extend(noise(2, PACK / 4));
    let second = write(&client.other().await.writer, Kind::Backup, [8; 32], first.time_ms + 1, &data).await.unwrap();
    assert_eq!(client.store.requests("put packs"), 1);
    assert_eq!(read(&client.reader, &second, "data").await.unwrap(), data);
    assert!(client.store.requests("get packs") <= packs + 3);
    assert_eq!(client.reader.verify(&[first, second]).await.unwrap(), [[], []]);
    assert_eq!(client.store.requests("get packs"), packs + 1);
}

#[tokio::test]
async fn a_put_only_writer_deduplicates_for_as_long_as_pruning_spares_its_packs() {
    let client = Client::new().await;
    let (node, data) = (client.other().await, noise(1, PACK / 2));
    node.store.restrict_to_put();
    node.writer.probe().await.unwrap();
    assert!(matches!(node.prune(0, 0).await, Err(Error::Denied { .. })));
    for (days, packs) in [(0, 1), (1, 0), (7, 0), (9, 1)] {
        client.store.wait(days * DAY);
        client.backup(b"").await;
        client.prune(0, 0).await.unwrap();
        node.backup(&data).await;
        assert_eq!(client.store.requests("put packs"), packs);
        assert_eq!(client.restorable(Kind::Backup).await.len(), 2);
    }
}

#[tokio::test]
async fn an_interrupted_backup_resumes() {
    let (client, data) = (Client::new().await, noise(1, 40 * PACK));
    assert!(client.store.step(40, client.backup(&data)).await.is_none());
    client.store.resume();
    client.store.wait(HOUR);
    client.prune(0, 0).await.unwrap();
    let entry = client.backup(&data).await;
    assert!(entry.sent_bytes < entry.size_bytes / 2);
    client.store.wait(2 * DAY);
    client.prune(0, 0).await.unwrap();
    assert_eq!(client.restorable(Kind::Backup).await, [entry]);
}

#[tokio::test]
async fn a_small_journal_entry_is_one_request_and_a_range_lists_cheaply() {
    let client = Client::new().await;
    client.store.requests("");
    for time in 0..50 {
        write(&client.writer, Kind::Journal, SERIES, time, &noise(time, 1024)).await.unwrap();
    }
    assert_eq!(client.store.requests(""), 50);
    let listing = client.reader.list(Kind::Journal, 20..23).await.unwrap();
    assert!(listing.entries.iter().map(|entry| entry.time_ms).eq(20..23));
    assert_eq!(client.store.requests(""), 4);
    assert!(client.reader.times(Kind::Journal).await.unwrap().into_iter().eq(0..50));
    assert_eq!(client.store.requests("get"), 0);
}

#[tokio::test]
async fn a_failed_or_cancelled_stream_prevents_the_commit() {
    let client = Client::new().await;
    let mut failed = client.writer.begin(Kind::Backup, SERIES).await.unwrap();
    let mut cancelled = client.writer.begin(Kind::Backup, SERIES).await.unwrap();
    let source = futures::stream::iter([Ok(&b"start"[..]), Err(std::io::Error::other("bad disk"))]);
    let error = failed.add("data", tokio_util::io::StreamReader::new(source)).await.unwrap_err();
    assert_eq!(error.to_string(), "cannot read data to back it up: bad disk");
    assert!(client.store.step(1, cancelled.add("data", &noise(1, 20 * PACK)[..])).await.is_none());
    client.store.resume();
    for upload in [failed, cancelled] {
        assert!(matches!(upload.commit(1, vec![]).await, Err(Error::Interrupted(_))));
    }
    assert_eq!(client.restorable(Kind::Backup).await, []);
}

#[tokio::test]
async fn every_operation_can_be_spawned() {
    let work = tokio::spawn(async {
        let client = Client::new().await;
        client.writer.probe().await?;
        client.writer.begin_full(SERIES).await?;
        client.reader.streams(&client.backup(b"data").await).await?;
        client.reader.times(Kind::Backup).await?;
        client.prune(0, 0).await?;
        client.reader.verify(&client.restorable(Kind::Backup).await).await
    });
    assert_eq!(work.await.unwrap().unwrap(), [[]]);
}
