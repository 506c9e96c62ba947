use super::*;

/// Returns the number of entries if all verify. A restore may fail only if verification does.
async fn check(store: &Arc<Memory>) -> Result<usize> {
    let (reader, mut count) = (store.repository().open(&[TENANT], verify).await?, 0);
    for kind in [Kind::Backup, Kind::Journal] {
        let (restored, listing) = (restore_all(&reader, kind).await, reader.list(kind, ..).await?);
        let problems = reader.verify(&listing.entries).await.unwrap().concat();
        listing.damaged.into_iter().map(|damage| damage.error).chain(problems).try_for_each(Err)?;
        count += restored.unwrap().len();
    }
    Ok(count)
}

#[tokio::test]
async fn any_change_to_any_object_is_reported_with_its_name() {
    let client = Client::new().await;
    client.backup(&noise(1, PACK)).await;
    client.write(Kind::Journal, &noise(2, PACK)).await.unwrap();
    assert_eq!(check(&client.store).await, Ok(2));
    let objects = client.store.bucket().objects.clone();
    for (name, bytes) in &objects {
        let length = bytes.len();
        let mut variants = [0, 9, length / 2, length - 1].map(|end| bytes[..end].to_vec()).to_vec();
        variants.push([bytes, &[0][..]].concat());
        variants.extend(objects.values().filter(|other| *other != bytes).cloned());
        for at in (0..length).step_by(length / 24).chain([7, 8, 9, length - 1]) {
            variants.push(bytes.clone());
            variants.last_mut().unwrap()[at] ^= 1;
        }
        for (number, variant) in variants.into_iter().enumerate() {
            let store = client.store.copy();
            store.bucket().objects.insert(name.clone(), variant);
            let result = check(&store).await;
            assert!(
                matches!(&result, Err(Error::Damaged { object, .. }) if object == name),
                "{name} {number}: {result:?}"
            );
        }
        let store = client.store.copy();
        store.bucket().objects.remove(name);
        if name.starts_with(['p', 'k']) {
            assert!(check(&store).await.unwrap_err().is_missing());
        } else {
            assert_eq!(check(&store).await, Ok(1));
        }
    }
}

#[tokio::test]
async fn a_renamed_manifest_is_listed_as_damaged_with_its_time() {
    let client = Client::new().await;
    let entry = client.backup(b"old").await;
    let later = crate::name::EntryName { time_ms: entry.time_ms + 5, ..entry.name };
    let bytes = client.store.bucket().objects[&entry.name.to_string()].clone();
    client.store.bucket().objects.insert(later.to_string(), bytes);
    let listing = client.reader.list(Kind::Backup, ..).await.unwrap();
    assert_eq!((listing.entries, listing.damaged[0].time_ms), (vec![entry], later.time_ms));
}

#[tokio::test]
async fn lost_packs_are_sent_again_and_a_full_backup_escapes_altered_ones() {
    let (client, data) = (Client::new().await, noise(1, 5 * PACK));
    let first = client.backup(&data).await;
    let packs = client.store.names("packs");
    client.store.bucket().objects.remove(&packs[0]);
    client.store.bucket().objects.get_mut(&packs[1]).unwrap().pop();
    client.store.alter(&packs[2], 0);
    let second = client.backup(&data).await;
    client.store.wait(1);
    let mut upload = client.writer.begin_full(SERIES).await.unwrap();
    upload.add("data", &data[..]).await.unwrap();
    let full = upload.commit(client.store.now_ms(), vec![]).await.unwrap();
    let problems = client.reader.verify(&[first, second, full, client.backup(&data).await]).await.unwrap();
    assert_eq!(problems.iter().map(Vec::len).collect::<Vec<_>>(), [3, 1, 0, 0]);
}

#[tokio::test]
async fn a_pack_that_vanishes_during_a_backup_fails_it() {
    let client = Client::new().await;
    client.backup(b"data").await;
    let mut upload = client.writer.begin(Kind::Backup, SERIES).await.unwrap();
    upload.add("data", &b"data"[..]).await.unwrap();
    client.store.bucket().objects.retain(|name, _| !name.starts_with("packs"));
    assert!(upload.commit(1, vec![]).await.unwrap_err().is_missing());
}
