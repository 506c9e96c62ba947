use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bocage_site::{Error, Site};

use crate::common::{CACHE_BYTES, Hosted, OWNER, directory, named, noise};

fn truncate_packs(hosted: &Hosted, length: u64) {
    for pack in fs::read_dir(hosted.data.path().join("packs")).unwrap() {
        fs::File::options().write(true).open(pack.unwrap().path()).unwrap().set_len(length).unwrap();
    }
}

#[tokio::test]
async fn a_file_larger_than_the_cache_streams_whole_and_in_ranges() {
    let data = noise(6 << 20);
    let hosted = Hosted::new(directory(&[("film.mp4", &data)]));
    assert_eq!(hosted.store.collect(&[], Duration::ZERO).unwrap(), 0);
    assert!(hosted.get("/film.mp4", &[]).await.body == data);
    let cut = hosted.local.tree().file("film.mp4").unwrap().chunks[0].size as usize;
    for (first, last) in [(0, cut - 1), (cut - 1, cut), (cut, cut), (1_000_000, 4_000_000), (5 << 20, data.len() - 1)] {
        let reply = hosted.get("/film.mp4", &[("range", &format!("bytes={first}-{last}"))]).await;
        assert!(reply.body == data[first..=last], "{first}-{last}");
    }
    assert!((1..=CACHE_BYTES).contains(&hosted.cache.used_bytes()));
}

#[tokio::test]
async fn a_cached_file_needs_no_disk_and_a_lost_one_is_unavailable() {
    let mut hosted = Hosted::new(named(&["hot", "cold"]));
    hosted.get("/hot", &[]).await;
    truncate_packs(&hosted, 0);
    assert_eq!(hosted.get("/hot", &[]).await.text(), "hot");
    assert_eq!(hosted.get("/cold", &[]).await.status, 503);
    hosted.site = hosted.site.on_damage(|| async {});
    assert_eq!(hosted.get("/cold", &[]).await.status, 503);
}

#[tokio::test]
async fn damage_aborts_a_download_unless_one_shared_refetch_repairs_it() {
    let data = noise(3 << 20);
    let dir = directory(&[("film.mp4", &data)]);
    let mut hosted = Hosted::new(&dir);
    truncate_packs(&hosted, 2 << 20);
    assert!(hosted.send("GET", "/film.mp4", &[]).await.is_err());

    let calls = Arc::new(AtomicUsize::new(0));
    let shared = (hosted.store.clone(), hosted.local.clone(), calls.clone());
    hosted.site = hosted.site.on_damage(move || {
        let (store, local, calls) = shared.clone();
        calls.fetch_add(1, Ordering::Relaxed);
        tokio::task::spawn_blocking(move || store.import(&local))
    });
    let replies = futures::future::join_all((0..4).map(|_| hosted.get("/film.mp4", &[]))).await;
    assert!(replies.iter().all(|reply| reply.body == data));
    assert_eq!(calls.load(Ordering::Relaxed), 1);
}

#[test]
fn a_tree_that_is_not_a_site_is_rejected() {
    let hosted = Hosted::new(named(&["index.html"]));
    let root = hosted.store.writer(OWNER).finish().unwrap().root();
    assert!(matches!(Site::open(hosted.store, root, hosted.cache), Err(Error::Format(_))));
}
