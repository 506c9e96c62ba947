use super::*;

#[tokio::test]
async fn retention_keeps_what_restores_the_window_and_ignores_the_future() {
    let client = Client::new().await;
    let start = client.store.now_ms();
    let add = async |kind, series, day| {
        write(&client.writer, kind, [series; 32], start + day * DAY, &noise(day, PACK)).await.unwrap();
    };
    let days = async |kind| client.restorable(kind).await.iter().map(|e| (e.time_ms - start) / DAY).collect::<Vec<_>>();
    for (series, day) in [(1, 0), (1, 2), (1, 4), (2, 6), (2, 9), (3, 900), (2, 901)] {
        add(Kind::Backup, series, day).await;
    }
    for (series, day) in [(1, 1), (1, 3), (1, 5), (2, 7), (1, 8), (2, 10)] {
        add(Kind::Journal, series, day).await;
    }
    client.store.wait(10 * DAY);
    client.store.requests("");
    let planned = client.writer.prune(&retention(8 * DAY, 3 * DAY), client.store.now_ms(), true).await.unwrap();
    assert_eq!(client.store.requests("delete"), 0);
    assert_eq!(format!("{:?}", client.prune(8 * DAY, 3 * DAY).await.unwrap()), format!("{planned:?}"));
    assert_eq!(days(Kind::Backup).await, [2, 4, 6, 9, 900, 901]);
    client.prune(0, 3 * DAY).await.unwrap();
    assert_eq!((days(Kind::Backup).await, days(Kind::Journal).await), (vec![4, 6, 9, 900, 901], vec![5, 7, 8, 10]));
    client.store.wait(100 * DAY);
    client.prune(0, 0).await.unwrap();
    assert_eq!((days(Kind::Backup).await, days(Kind::Journal).await), (vec![9, 900, 901], vec![10]));
}

#[tokio::test]
async fn an_unreadable_manifest_protects_all_packs_until_it_expires() {
    let client = Client::new().await;
    client.backup(b"one").await;
    let (intact, damaged) = (client.backup(b"two").await, client.backup(b"three").await);
    client.store.alter(&damaged.name.to_string(), 20);
    let pruned = client.prune(0, 0).await.unwrap();
    assert_eq!((pruned.backups.len(), pruned.packs, pruned.damaged[0].id), (1, 0, damaged.id));
    client.backup(b"four").await;
    let pruned = client.prune(0, 0).await.unwrap();
    assert_eq!((pruned.backups, pruned.packs, pruned.damaged), (vec![intact], 3, vec![]));
}

#[tokio::test]
async fn a_backup_without_its_packs_displaces_no_older_one() {
    let client = Client::new().await;
    client.backup(b"one").await;
    let lost = format!("packs/{}", client.backup(b"two").await.id);
    client.store.bucket().objects.retain(|name, _| !name.starts_with(&lost));
    assert_eq!(client.prune(0, 0).await.unwrap().bytes, 0);
}

#[tokio::test]
async fn a_backup_in_a_newer_format_is_left_alone() {
    let client = Client::new().await;
    let name = client.backup(b"one").await.name.to_string();
    client.store.bucket().objects.get_mut(&name).unwrap()[7] = 2;
    client.backup(b"two").await;
    let pruned = client.prune(0, 0).await.unwrap();
    assert_eq!((pruned.bytes, &pruned.damaged[0].error), (0, &Error::NewerFormat { object: name, format: 2 }));
}

#[tokio::test]
async fn foreign_objects_and_nested_repositories_stay() {
    let client = Client::new().await;
    for directory in ["other", "packs", "backups", "journal", "pins", "keys"] {
        for name in golden::load().names("").into_iter().chain(["notes.txt".into(), "1-2".into()]) {
            client.store.bucket().objects.insert(format!("{directory}/{name}"), vec![1]);
        }
    }
    client.store.wait(100 * DAY);
    client.backup(b"data").await;
    let before = client.store.names("");
    assert_eq!(client.prune(0, 0).await.unwrap().damaged, []);
    assert_eq!(client.store.names(""), before);
}

#[tokio::test]
async fn mostly_dead_packs_are_freed_eventually() {
    let (client, data) = (Client::new().await, noise(1, 8 * PACK));
    client.backup(&data).await;
    let rest: Vec<_> = data.chunks(PACK / 4).step_by(4).flatten().copied().collect();
    for _ in 0..10 {
        client.backup(&rest).await;
        client.prune(0, 0).await.unwrap();
    }
    assert!(client.store.bucket().objects.values().map(Vec::len).sum::<usize>() < 3 * PACK);
    assert_eq!(client.restorable(Kind::Backup).await.len(), 1);
}

#[tokio::test]
async fn an_upload_may_last_for_days_but_not_stall() {
    let client = Client::new().await;
    let stalled = client.writer.begin(Kind::Backup, SERIES).await.unwrap();
    let mut slow = client.writer.begin(Kind::Backup, SERIES).await.unwrap();
    for part in 0..12 {
        slow.add(&part.to_string(), &noise(part, PACK)[..]).await.unwrap();
        client.store.wait(6 * HOUR);
        client.prune(0, 0).await.unwrap();
    }
    assert_eq!(client.reader.verify(&[slow.commit(1, vec![]).await.unwrap()]).await.unwrap(), [[]]);
    assert!(matches!(stalled.commit(1, vec![]).await, Err(Error::Interrupted(_))));
}

/// Thirty daily backups, each followed by changes. It is then the day after the last.
async fn month() -> Client {
    let client = Client::new().await;
    for day in 0..30 {
        client.backup(&[day]).await;
        client.write(Kind::Journal, &[day]).await.unwrap();
        client.store.wait(DAY);
    }
    client
}

async fn counts(client: &Client) -> [usize; 2] {
    [client.restorable(Kind::Backup).await.len(), client.restorable(Kind::Journal).await.len()]
}

#[tokio::test]
async fn a_clock_that_is_ahead_of_the_service_expires_neither_entries_nor_pins() {
    let client = month().await;
    let mut upload = client.writer.begin(Kind::Backup, SERIES).await.unwrap();
    upload.add("data", &noise(1, 8 * PACK)[..]).await.unwrap();
    let ahead_ms = client.store.now_ms() + 40 * DAY;
    let pruned = client.writer.prune(&retention(31 * DAY, 31 * DAY), ahead_ms, false).await.unwrap();
    assert_eq!((pruned.bytes, counts(&client).await), (0, [30, 30]));
    let entry = upload.commit(client.store.now_ms(), vec![]).await.unwrap();
    assert_eq!(client.reader.verify(&[entry]).await.unwrap(), [[]]);
}

#[tokio::test]
async fn a_service_that_is_ahead_expires_nothing_either() {
    let client = month().await;
    let now_ms = client.store.now_ms();
    client.store.wait(40 * DAY);
    client.writer.prune(&retention(31 * DAY, 31 * DAY), now_ms, false).await.unwrap();
    assert_eq!(counts(&client).await, [30, 30]);
}

#[tokio::test]
async fn a_gradual_prune_deletes_a_tenth_at_most_and_reaches_the_same_end() {
    let client = month().await;
    client.store.wait(40 * DAY);
    let gradual = retention(30 * DAY, DAY).gradual();
    let prune = async || client.writer.prune(&gradual, client.store.now_ms(), false).await.unwrap();
    prune().await;
    assert_eq!(counts(&client).await, [27, 27]);
    while prune().await.bytes > 0 {}
    assert_eq!(counts(&client).await, [1, 1]);
}
