use std::fs;
use std::sync::mpsc;

use bocage_blob::{Error, Hash, Quota, Store, pull, pull_for, serve};
use tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::common::{MIB, OTHER, OWNER, assert_intact, copy, files, import, local, read, store};

/// Copies over a stream that breaks after `limit` bytes. Returns whether that succeeded, and the bytes received.
async fn metered(from: &Store, to: &Store, root: Hash, limit: usize) -> (bool, usize) {
    let (near, far) = UnixStream::pair().unwrap();
    let pulling = async {
        let (input, output) = far.into_split();
        let mut input = input.take(limit as u64);
        let result = pull(to, root, u64::MAX, io::join(&mut input, output)).await;
        (result.is_ok(), limit - usize::try_from(input.limit()).unwrap())
    };
    let (served, pulled) = tokio::join!(serve(from, root, near, |_| ()), pulling);
    assert_eq!(served.is_ok(), pulled.0);
    pulled
}

/// A peer that sends one frame and ignores the answer.
fn one_frame(kind: u8, body: &[u8]) -> io::Join<std::io::Cursor<Vec<u8>>, io::Sink> {
    let frame = [&[1, kind], &u32::try_from(body.len()).unwrap().to_le_bytes()[..], body].concat();
    io::join(std::io::Cursor::new(frame), io::sink())
}

#[tokio::test]
async fn a_transfer_reports_progress_and_leaves_the_stream_usable() {
    let ((_from, from), (_to, to)) = (store(), store());
    let tree = from.import(&local(OWNER, &[(1, 17 * MIB), (2, 0), (3, 1)])).unwrap();
    let (root, size) = (tree.root(), tree.size_bytes());
    let ((mut near, mut far), (report, reports)) = (UnixStream::pair().unwrap(), mpsc::channel());
    let server = tokio::spawn(async move {
        serve(&from, root, &mut near, |progress| report.send(progress).unwrap()).await.unwrap();
        near.write_u8(42).await.unwrap();
    });
    let puller = tokio::spawn(async move {
        pull_for(&to, OWNER, root, size, &mut far).await.unwrap();
        assert_eq!(far.read_u8().await.unwrap(), 42);
        assert_intact(&to, root);
    });
    tokio::try_join!(server, puller).unwrap();
    let done: Vec<_> = reports.try_iter().map(|progress| progress.done_bytes).collect();
    assert!(done.is_sorted() && done.len() == 6 && done[5] == size, "{done:?}");
}

#[tokio::test]
async fn only_missing_chunks_travel_after_an_interruption_an_update_or_a_loss() {
    let ((_from, from), (dir, to)) = (store(), store());
    let root = import(&from, &[(1, 12 * MIB)]);
    assert!(!metered(&from, &to, root, 9 * MIB).await.0 && !to.is_complete(root));
    drop(to);
    let to = Store::open(dir.path()).unwrap();
    assert!(metered(&from, &to, root, 5 * MIB).await.0);
    assert!(metered(&from, &to, root, MIB).await.1 < 100);

    let root = import(&from, &[(1, 12 * MIB), (2, 100)]);
    assert!(metered(&from, &to, root, 4000).await.0);

    fs::remove_file(&files(&dir, "packs")[1]).unwrap();
    assert!(read(&to, &to.tree(root).unwrap().unwrap(), "1").unwrap_err().is_damage());
    assert!(metered(&from, &to, root, 5 * MIB).await.0);
    assert_intact(&to, root);
}

#[tokio::test]
async fn dropped_futures_are_harmless() {
    let ((_from, from), (_to, to)) = (store(), store());
    let root = import(&from, &[(1, 17 * MIB)]);
    let ((near, far), halfway) = (io::duplex(MIB), tokio::sync::Notify::new());
    tokio::select! {
        () = halfway.notified() => {}
        _ = serve(&from, root, near, |at| if at.done_bytes > MIB as u64 { halfway.notify_one() }) => unreachable!(),
        _ = pull(&to, root, u64::MAX, far) => unreachable!(),
    }
    assert!(matches!(copy(&from, &to, root, u64::MAX).await, (Ok(()), Ok(()))));
    assert_intact(&to, root);
}

#[tokio::test]
async fn each_end_learns_why_the_other_failed() {
    let ((from_dir, from), (to_dir, to)) = (store(), store());
    let root = import(&from, &[(1, 9 * MIB)]);
    let attempt = || copy(&from, &to, root, u64::MAX);
    assert!(matches!(copy(&from, &to, Hash([0; 32]), 9).await, (Err(Error::UnknownTree(_)), Err(Error::Peer(_)))));
    assert!(matches!(copy(&from, &to, root, 9).await, (Err(Error::TooLarge { .. }), Err(Error::Peer(_)))));

    to.set_quota(Quota { total_bytes: u64::MAX, owner_bytes: 1 << 20 });
    assert!(matches!(attempt().await, (Err(Error::Peer(why)), Err(Error::Quota { .. })) if why.contains("1.0 MiB")));
    to.set_quota(Quota::default());

    fs::remove_dir(to_dir.path().join("packs")).unwrap();
    assert!(matches!(attempt().await, (Err(Error::Peer(why)), Err(Error::Io { .. })) if why.contains("cannot write")));

    fs::remove_file(&files(&from_dir, "packs")[0]).unwrap();
    assert!(matches!(attempt().await, (Err(Error::Damaged(_)), Err(Error::Peer(_)))));
}

#[tokio::test]
async fn the_puller_checks_the_manifest_before_storing_it() {
    let ((_dir, store), local) = (store(), local(OWNER, &[(1, 1000)]));
    let (root, manifest) = (local.tree().root(), local.tree().encode());
    for (owner, root, limit, expected) in [
        (OTHER, root, 2000, "another tenant"),
        (OWNER, Hash([0; 32]), 2000, "does not match"),
        (OWNER, root, 1000, "were announced"),
        (OWNER, root, 10, "at most 10 are allowed"),
    ] {
        let error = pull_for(&store, owner, root, limit, one_frame(3, &manifest)).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
    assert_eq!(store.total_usage(), 0);
}

#[tokio::test]
async fn the_server_sends_only_the_authorised_tree() {
    let (_dir, store) = store();
    let [allowed, other] = [1, 2].map(|seed| store.import(&local(OWNER, &[(seed, 1000)])).unwrap());
    for (tree, times, expected) in [(&other, 1, "not part of"), (&allowed, 2, "exceeds"), (&allowed, 0, "empty")] {
        let request = [vec![0; 8], tree.encode().last_chunk::<36>().unwrap().repeat(times)].concat();
        let error = serve(&store, allowed.root(), one_frame(2, &request), |_| ()).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}
