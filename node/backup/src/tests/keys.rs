use std::pin::pin;

use super::*;

#[tokio::test]
async fn any_two_of_three_recovery_keys_open_the_repository_once_added() {
    let store = Memory::new(Arc::default());
    let repository = store.repository();
    assert!(matches!(repository.open(&[TENANT], verify).await, Err(Error::NoRepository { .. })));
    let key = init(&repository).await.unwrap().writer_key();
    assert_eq!(key, minicbor::decode(&minicbor::to_vec(&key).unwrap()).unwrap());
    let pairs = [[2, 3], [4, 2], [3, 4]].map(|pair| pair.map(|byte| [byte; 32]));
    let recipients = pairs.map(|pair| pair.map(public).to_vec());
    assert!(matches!(repository.init(&pairs[0], &recipients, sign, verify).await, Err(Error::WrongKey { .. })));
    for pair in pairs {
        repository.init(&[TENANT], &recipients, sign, verify).await.unwrap();
        assert_eq!(repository.open(&pair, verify).await.unwrap().writer_key(), key);
        assert!(matches!(repository.open(&[pair[0], [9; 32]], verify).await, Err(Error::WrongKey { .. })));
    }
    assert_eq!(store.names("keys").len(), 2);
}

#[tokio::test]
async fn a_recipient_needs_a_real_key() {
    let store = Memory::new(Arc::default());
    for recipients in [vec![], vec![vec![]], vec![vec![[0; 32]]]] {
        assert!(matches!(store.repository().init(&[], &recipients, sign, verify).await, Err(Error::Invalid(_))));
    }
    assert!(store.names("").is_empty());
}

#[tokio::test]
async fn a_key_file_that_the_tenant_did_not_sign_is_never_used() {
    let other = Memory::new(Arc::default());
    other.repository().init(&[], &[vec![public(TENANT)]], |_| vec![], verify).await.unwrap();
    assert!(matches!(init(&other.repository()).await, Err(Error::Untrusted { .. })));
    let client = Client::new().await;
    client.store.bucket().objects.append(&mut other.bucket().objects);
    assert_eq!(client.other().await.reader.writer_key(), client.reader.writer_key());
}

#[tokio::test]
async fn concurrent_creators_never_get_different_keys() {
    for steps in 0..4 {
        let store = Memory::new(Arc::default());
        let repository = store.repository();
        let mut first = pin!(init(&repository));
        assert!(store.step(steps, &mut first).await.is_none());
        let key = init(&store.connect().repository()).await.unwrap().writer_key();
        store.resume();
        assert!(first.await.ok().is_none_or(|reader| reader.writer_key() == key));
        assert_eq!(init(&repository).await.unwrap().writer_key(), key);
    }
}

#[tokio::test]
async fn no_backup_is_made_that_no_key_file_decrypts() {
    let client = Client::new().await;
    client.store.bucket().objects.clear();
    assert!(matches!(client.write(Kind::Backup, b"data").await, Err(Error::NoRepository { .. })));
    let successor = client.other().await;
    let entry = successor.backup(b"data").await;
    assert!(matches!(client.write(Kind::Backup, b"data").await, Err(Error::WrongKey { .. })));
    client.store.wait(DAY);
    assert_eq!(client.prune(0, 0).await.unwrap().bytes, 0);
    assert_eq!(successor.restorable(Kind::Backup).await, [entry]);
}

#[tokio::test]
async fn the_bucket_holds_no_plaintext_and_the_writer_key_shows_no_names() {
    let client = Client::new().await;
    let (name, data) = ("payroll.csv", noise(1, 2 * PACK));
    let shows = |bytes: &[u8], secret: &[u8]| bytes.windows(8).any(|window| window == &secret[..8]);
    for kind in [Kind::Backup, Kind::Journal] {
        let mut upload = client.writer.begin(kind, SERIES).await.unwrap();
        upload.add(name, &data[..]).await.unwrap();
        let entry = upload.commit(1, b"the label".into()).await.unwrap();
        let archive = crate::archive::Archive { store: client.store.clone(), key: client.reader.writer_key() };
        let visible: [minicbor::bytes::ByteVec; 2] =
            archive.section(&entry, crate::manifest::Section::Streams).await.unwrap();
        assert!(!visible.iter().any(|bytes| shows(bytes, name.as_bytes())));
    }
    let last = &data[data.len() - 8..];
    for (object, bytes) in &client.store.bucket().objects {
        for secret in [name.as_bytes(), &data, last, b"the label", &SERIES, &public(TENANT), &sign(b"")] {
            assert!(!shows(bytes, secret) && !shows(object.as_bytes(), secret), "{object}");
        }
    }
}
