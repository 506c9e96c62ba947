//! Misses, waits, stale pages, ranges, codings and bounds.

use std::{io::Read as _, sync::atomic::Ordering::Relaxed};

use bocage_protocol::{
    internal::cache::{CACHE_BYTES_MIN, Settings},
    time::Timestamp,
};
use futures::future::join_all;

use super::{Fields, Site, request, response};
use crate::cache::status::{Forwarded, Outcome};

const MINUTE: Fields<'_> = &[("cache-control", "max-age=60"), ("etag", "\"1\"")];

fn site() -> Site {
    Site::new(Settings { stale_seconds: 600, size_bytes: CACHE_BYTES_MIN, ..Settings::default() })
}

#[tokio::test]
async fn concurrent_misses_make_one_request_even_if_its_visitor_leaves() {
    let site = site();
    let first = site.get("/", &[]).await;
    let others = join_all((0..20).map(|_| site.get("/?utm_source=ad", &[("cookie", "_ga=1")]))).await;
    first.abort();
    assert_eq!(site.waiting(), 1);
    site.answer(response(200, MINUTE, "page")).await;
    for seen in join_all(others).await {
        let seen = seen.unwrap();
        assert_eq!((&seen.body[..], seen.outcome), (&b"page"[..], Outcome::Collapsed));
    }
    assert_eq!(site.waiting(), 0);
}

#[tokio::test]
async fn requests_that_waited_for_a_private_response_ask_for_their_own_together() {
    for private in [("set-cookie", "a=1"), ("cache-control", "private"), ("cache-control", "no-store"), ("vary", "*")] {
        let site = site();
        let visits = [site.get("/", &[]).await, site.get("/", &[]).await, site.get("/", &[]).await];
        site.answer(response(200, &[MINUTE[0], private], "0")).await;
        assert_eq!(site.waiting(), 2, "{private:?}");
        for body in ["1", "2"] {
            site.answer(response(200, &[MINUTE[0], private], body)).await;
        }
        let mut bodies: Vec<_> = join_all(visits).await.into_iter().map(|seen| seen.unwrap().body).collect();
        bodies.sort();
        assert_eq!(bodies, ["0", "1", "2"], "{private:?}");
    }
}

#[tokio::test]
async fn a_stale_page_is_confirmed_or_stands_in_until_its_time_is_over() {
    let site = site();
    site.fill("/", &[], response(200, MINUTE, "page")).await;
    site.skip(61);
    let visit = site.get("/", &[]).await;
    assert_eq!(site.answer(response(304, MINUTE, "")).await.headers["if-none-match"], "\"1\"");
    assert_eq!(visit.await.unwrap().outcome, Outcome::Forwarded { was_stale: true, result: Forwarded::Confirmed });
    assert_eq!(site.cached("/", &[]).await.fields["age"], "0");

    site.skip(61);
    let rescued = site.fill("/", &[], response(502, &[], "failed")).await;
    assert_eq!((rescued.status, &rescued.body[..], rescued.outcome), (200, &b"page"[..], Outcome::Rescued));
    site.app.is_away.store(true, Relaxed);
    for _ in 0..5 {
        assert_eq!(site.cached("/", &[]).await.outcome, Outcome::Rescued);
    }
    assert_eq!(site.waiting(), 1, "one request finds out when the app is back");
    site.answer(response(503, &[], "")).await;
    assert!(site.cache().can_stand_in(&request("GET", "/", &[])));
    site.skip(600);
    assert!(!site.cache().can_stand_in(&request("GET", "/", &[])));
    assert_eq!(site.fill("/", &[], response(503, &[], "")).await.status, 503);
}

#[tokio::test]
async fn a_page_that_has_become_private_or_gone_never_stands_in() {
    for (status, pairs) in [(200, [("cache-control", "private")]), (403, [("a", "b")]), (304, [("set-cookie", "a=1")])]
    {
        let site = site();
        site.fill("/", &[], response(200, MINUTE, "page")).await;
        site.skip(61);
        site.fill("/", &[], response(status, &pairs, "")).await;
        assert_eq!(site.fill("/", &[], response(502, &[], "")).await.status, 502, "{status}");
    }
}

#[tokio::test]
async fn a_page_is_served_at_once_while_it_is_revalidated() {
    let (site, pairs) = (site(), [("cache-control", "max-age=60, stale-while-revalidate=30")]);
    site.fill("/", &[], response(200, &pairs, "old")).await;
    site.skip(70);
    for _ in 0..3 {
        let seen = site.cached("/", &[]).await;
        assert_eq!((&seen.body[..], seen.outcome), (&b"old"[..], Outcome::Revalidating));
    }
    site.answer(response(200, &pairs, "new")).await;
    assert_eq!((site.cached("/", &[]).await.body, site.waiting()), ("new".into(), 0));
}

#[tokio::test]
async fn ranges_and_conditions_are_answered_from_the_page() {
    let site = site();
    site.fill("/", &[], response(200, MINUTE, "0123456789")).await;
    let cases: [(Fields<'_>, u16, &str); 8] = [
        (&[("range", "bytes=2-4")], 206, "234"),
        (&[("range", "bytes=-2")], 206, "89"),
        (&[("range", "bytes=10-")], 416, ""),
        (&[("range", "lines=1")], 200, "0123456789"),
        (&[("range", "bytes=2-4"), ("if-range", "\"1\"")], 206, "234"),
        (&[("range", "bytes=2-4"), ("if-range", "\"0\"")], 200, "0123456789"),
        (&[("if-none-match", "\"0\", W/\"1\"")], 304, ""),
        (&[("if-none-match", "\"0\"")], 200, "0123456789"),
    ];
    for (pairs, status, body) in cases {
        let seen = site.cached("/", pairs).await;
        assert_eq!((seen.status, seen.body), (status, body.into()), "{pairs:?}");
    }
}

#[tokio::test]
async fn one_request_to_the_app_serves_clients_with_and_without_gzip() {
    let (text, gzip) = ("<p>Hello</p>\n".repeat(500), [("accept-encoding", "gzip, br")]);
    let html = [MINUTE[0], ("content-type", "text/html")];
    let site = site();
    site.fill("/plain", &[], response(200, &html, text.clone())).await;
    let compressed = site.cached("/plain", &gzip).await;
    let mut inflated = String::new();
    flate2::read::GzDecoder::new(&compressed.body[..]).read_to_string(&mut inflated).unwrap();
    assert_eq!((&inflated, &compressed.fields["vary"]), (&text, &"Accept-Encoding".parse().unwrap()));

    site.fill("/gzip", &gzip, response(200, &[html[0], html[1], ("content-encoding", "gzip")], compressed.body)).await;
    let plain = site.cached("/gzip", &[]).await;
    assert_eq!((plain.body, plain.fields.get("content-encoding")), (text.into(), None));
}

#[tokio::test]
async fn the_least_recently_used_pages_make_room_and_a_large_one_passes_whole() {
    let (site, page_bytes) = (site(), 100_000);
    for number in 0..100 {
        site.fill(&format!("/{number}"), &[], response(200, MINUTE, vec![0; page_bytes])).await;
        assert_eq!(site.cached("/0", &[]).await.outcome, Outcome::Hit);
        assert!(site.cache().stored_bytes() <= CACHE_BYTES_MIN);
    }
    assert_eq!(site.cached("/99", &[]).await.outcome, Outcome::Hit);
    for _ in 0..2 {
        assert_eq!(site.fill("/1", &[], response(200, MINUTE, vec![0; 1 << 20])).await.body.len(), 1 << 20);
    }
}

#[tokio::test]
async fn a_fill_that_began_before_a_purge_stores_nothing() {
    let mut site = site();
    let early = site.get("/", &[]).await;
    site.purge();
    let late = site.get("/", &[]).await;
    site.answer(response(200, MINUTE, "old")).await;
    assert!(early.is_finished() && !late.is_finished());
    site.answer(response(200, MINUTE, "new")).await;
    assert_eq!((late.await.unwrap().body, site.cached("/", &[]).await.body), ("new".into(), "new".into()));
}

#[tokio::test]
async fn a_saved_page_ages_while_the_node_is_off_and_is_refused_if_damaged_or_purged() {
    let (before, written) = (site(), Timestamp(1_000_000));
    before.fill("/", &[], response(200, MINUTE, "page")).await;
    let file = before.cache().pages()[0].encode(written);
    for (now, outcome) in [(1_030_000, Outcome::Hit), (1_061_000, Outcome::Rescued), (999_000, Outcome::Rescued)] {
        let after = site();
        after.app.is_away.store(true, Relaxed);
        after.cache().load(&file, Timestamp(now)).unwrap();
        let seen = after.cached("/", &[]).await;
        assert_eq!((&seen.body[..], seen.outcome), (&b"page"[..], outcome), "at {now}");
    }
    let mut after = site();
    assert_eq!(after.cache().load(&file[..file.len() - 1], written), None);
    after.purge();
    assert_eq!(after.cache().load(&file, written), None);
}

#[tokio::test]
async fn a_sticky_cookie_reaches_the_choice_of_an_instance_and_no_other_visitor() {
    let (site, sticky) = (site(), "bocage_instance=0a0a0a0a-3");
    let visit = site.get("/", &[("cookie", &format!("_ga=1; {sticky}"))]).await;
    let fill = site.answer(response(200, &[MINUTE[0], ("set-cookie", "bocage_instance=0a0a0a0a-4")], "page")).await;
    assert_eq!((fill.headers["cookie"].to_str().unwrap(), visit.await.unwrap().status), (sticky, 200));
    assert_eq!(site.cached("/", &[]).await.fields.get("set-cookie"), None);
}
