//! Objects that a lifecycle rule has moved to another storage class.
use super::{scripted::Service, *};

fn is_archived_in(error: &Error, class: &str) -> bool {
    matches!(error, Error::Archived { .. }) && error.to_string().ends_with(&format!("storage class {class}"))
}

#[tokio::test]
async fn a_pack_is_reused_only_if_it_stays_readable() {
    for (class, is_readable, is_reused) in [
        ("GLACIER", false, false),
        ("DEEP_ARCHIVE", true, false),
        ("INTELLIGENT_TIERING", false, false),
        ("INTELLIGENT_TIERING", true, true),
        ("ARCHIVE", false, false),
        ("ARCHIVE", true, true),
        ("GLACIER_IR", true, true),
    ] {
        let (client, data) = (Client::new().await, noise(1, 3 * PACK));
        let first = client.backup(&data).await;
        client.store.transition("packs", class, is_readable);
        client.store.requests("");
        let second = client.backup(&data).await;
        assert_eq!(client.store.requests("put packs") == 0, is_reused, "{class} {is_readable}");
        assert_eq!(read(&client.reader, &second, "data").await.unwrap(), data);

        let problems = client.reader.verify(&[first.clone(), second]).await.unwrap();
        assert_eq!((problems[0].is_empty(), problems[1].is_empty()), (is_readable, true));
        assert!(problems[0].iter().all(|error| is_archived_in(error, class)), "{problems:?}");
        if !is_readable {
            assert!(is_archived_in(&read(&client.reader, &first, "data").await.unwrap_err(), class));
        }
    }
}

#[tokio::test]
async fn a_pack_that_is_archived_during_a_backup_fails_it() {
    let client = Client::new().await;
    client.backup(b"data").await;
    let mut upload = client.writer.begin(Kind::Backup, SERIES).await.unwrap();
    upload.add("data", &b"data"[..]).await.unwrap();
    client.store.transition("packs", "GLACIER", false);
    assert!(is_archived_in(&upload.commit(1, vec![]).await.unwrap_err(), "GLACIER"));
}

#[tokio::test]
async fn an_archived_manifest_is_listed_as_unreadable_and_hinders_no_backup() {
    let client = Client::new().await;
    client.backup(b"data").await;
    client.store.transition("backups", "GLACIER", false);
    let second = client.backup(b"data").await;
    let listing = client.reader.list(Kind::Backup, ..).await.unwrap();
    assert_eq!(listing.entries, [second]);
    assert!(is_archived_in(&listing.damaged[0].error, "GLACIER"));
}

#[tokio::test]
async fn archived_key_files_fail_backups_and_restores_by_name() {
    let client = Client::new().await;
    client.store.transition("keys", "GLACIER", false);
    assert!(is_archived_in(&client.write(Kind::Backup, b"data").await.unwrap_err(), "GLACIER"));
    assert!(is_archived_in(&client.store.repository().open(&[TENANT], verify).await.unwrap_err(), "GLACIER"));
}

#[tokio::test]
async fn the_class_comes_from_the_error_or_else_from_the_listing() {
    let listing = "<ListBucketResult><Contents><Key>shop/packs/a</Key><Size>1</Size>\
                   <StorageClass>GLACIER</StorageClass></Contents></ListBucketResult>";
    for (detail, class) in [("<StorageClass>DEEP_ARCHIVE</StorageClass>", "DEEP_ARCHIVE"), ("", "GLACIER")] {
        let service = Service::start(move |request| match request.query("list-type") {
            Some(_) => (200, listing.into()),
            None => (403, format!("<Error><Code>InvalidObjectState</Code>{detail}</Error>")),
        })
        .await;
        let store = service.repository().store;
        assert!(is_archived_in(&store.get("packs/a", 0..1).await.unwrap_err(), class));
        let page = store.page("packs", None, None).await.unwrap();
        assert_eq!(page.objects[0].1.availability, crate::store::Availability::Archived);
    }
}
