use std::collections::BTreeSet;
use std::io::{self, Read};

use bocage_site::{decode_path, parse_ranges};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::common::{Hosted, directory, named};

fn digits() -> (Hosted, String) {
    let text = "0123456789".repeat(100);
    (Hosted::new(directory(&[("a.txt", text.as_bytes()), ("empty", b"")])), text)
}

#[tokio::test]
async fn names_decide_type_and_lifetime() {
    let cases = [
        ("PAGE.HTML", "text/html; charset=utf-8", false),
        ("app.mjs", "text/javascript; charset=utf-8", false),
        ("app.3f9a12bc.js", "text/javascript; charset=utf-8", true),
        ("theme-20240101a.css", "text/css; charset=utf-8", false),
        ("_astro/logo.Xy.svg", "image/svg+xml", true),
        ("assets/a-BKIjvk7_.js", "text/javascript; charset=utf-8", true),
        ("assets/b-xLORlu3H.css", "text/css; charset=utf-8", true),
        ("app.wasm", "application/wasm", false),
        (".well-known/matrix/server", "application/json", false),
        ("v1.html/binary", "application/octet-stream", false),
    ];
    let hosted = Hosted::new(named(&cases.map(|case| case.0)));
    for case in cases {
        let reply = hosted.get(&format!("/{}", case.0), &[]).await;
        assert_eq!((case.0, reply.header("content-type"), reply.header("cache-control").contains("immutable")), case);
    }
}

#[tokio::test]
async fn encodings_follow_weights_and_have_their_own_tags() {
    let ((hosted, text), mut tags) = (digits(), BTreeSet::new());
    for (accept, expected) in [
        ("", ""),
        ("gzip, deflate, br, zstd", "br"),
        ("GZIP", "gzip"),
        ("br;q=0.5, gzip ; Q=0.8", "gzip"),
        ("gzip;q=0.001", "gzip"),
        ("*, br;q=0", "gzip"),
        ("gzip;q=0.5, identity", ""),
        ("br;q=NaN, gzip;q=0.0", ""),
        ("*;q=0", ""),
    ] {
        let reply = hosted.get("/a.txt", &[("accept-encoding", accept)]).await;
        assert_eq!((reply.header("content-encoding"), reply.header("vary")), (expected, "Accept-Encoding"), "{accept}");
        let decoder: Box<dyn Read> = match expected {
            "br" => Box::new(brotli::Decompressor::new(&reply.body[..], 4096)),
            "gzip" => Box::new(flate2::read::GzDecoder::new(&reply.body[..])),
            _ => Box::new(&reply.body[..]),
        };
        assert_eq!(io::read_to_string(decoder).unwrap(), text);
        tags.insert(reply.header("etag").to_owned());
    }
    assert_eq!(tags.len(), 3);
}

#[tokio::test]
async fn conditionals_use_the_selected_variants_tag() {
    let (hosted, _) = digits();
    let first = hosted.get("/a.txt", &[]).await;
    let (tag, date, range) = (first.header("etag"), "Sat, 01 Jan 2000 00:00:00 GMT", ("range", "bytes=0-1"));
    let (weak, list) = (format!("W/{tag}"), format!("\"x\", {tag}"));
    let cases: [(&[(&str, &str)], u16); 13] = [
        (&[("if-none-match", &weak)], 304),
        (&[("if-none-match", &list), range], 304),
        (&[("if-none-match", "\"x\""), ("if-none-match", tag)], 304),
        (&[("if-none-match", "*")], 304),
        (&[("if-none-match", tag), ("accept-encoding", "br")], 200),
        (&[("if-match", &list)], 200),
        (&[("if-match", &weak)], 412),
        (&[("if-match", "\"x\""), ("if-none-match", tag)], 412),
        (&[("if-modified-since", date)], 200),
        (&[("if-unmodified-since", date)], 200),
        (&[("if-range", tag), range], 206),
        (&[("if-range", &weak), range], 200),
        (&[("if-range", date), range], 200),
    ];
    for (headers, status) in cases {
        let reply = hosted.get("/a.txt", headers).await;
        assert_eq!(reply.status, status, "{headers:?}");
        assert!(status != 304 || (reply.header("etag"), reply.header("vary")) == (tag, "Accept-Encoding"));
    }
}

#[tokio::test]
async fn a_release_changes_only_the_tags_of_changed_files() {
    let [old, new] = [b"1", b"2"].map(|version| Hosted::new(directory(&[("same", b"x"), ("changed", version)])));
    for (path, status) in [("/same", 304), ("/changed", 200)] {
        let before = old.get(path, &[]).await;
        assert_eq!(new.get(path, &[("if-none-match", before.header("etag"))]).await.status, status);
    }
}

#[tokio::test]
async fn ranges_are_served_rejected_or_ignored() {
    let (hosted, text) = digits();
    for (range, status, span, body) in [
        ("bytes=2-4", 206, "bytes 2-4/1000", "234"),
        ("bytes=998-", 206, "bytes 998-999/1000", "89"),
        ("bytes=-1, 5000-", 206, "bytes 999-999/1000", "9"),
        ("bytes=999-18446744073709551615", 206, "bytes 999-999/1000", "9"),
        ("bytes=-5000", 206, "bytes 0-999/1000", &text),
        ("bytes=1000-", 416, "bytes */1000", "416 Range Not Satisfiable\n"),
        ("bytes=-0", 416, "bytes */1000", "416 Range Not Satisfiable\n"),
        ("bytes=0-,0-", 200, "", &text),
        ("lines=1-2", 200, "", &text),
    ] {
        let reply = hosted.get("/a.txt", &[("range", range), ("accept-encoding", "gzip")]).await;
        assert_eq!((reply.status, reply.header("content-range"), reply.text()), (status, span, body), "{range}");
    }
    assert_eq!(hosted.get("/empty", &[("range", "bytes=0-")]).await.status, 200);

    let reply = hosted.get("/a.txt", &[("range", "bytes=0-1,15-16")]).await;
    let boundary = reply.header("content-type").strip_prefix("multipart/byteranges; boundary=").unwrap();
    let head = format!("\r\n--{boundary}\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Range: bytes");
    assert_eq!(reply.text(), format!("{head} 0-1/1000\r\n\r\n01{head} 15-16/1000\r\n\r\n56\r\n--{boundary}--\r\n"));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

    #[test]
    fn ranges_lie_within_the_file(header in "bytes=[0-9]{0,2}-[0-9]{0,2}(,[0-9]?-[0-9]{0,20})?", size in 0..99_u64) {
        let ranges = parse_ranges(&header, size).unwrap_or_default();
        prop_assert!(ranges.iter().all(|range| range.start < range.end && range.end <= size));
    }

    #[test]
    fn decoded_paths_are_normal(raw in "/(/|\\.|%2[eF]|%|a|é){0,8}") {
        let path = format!("/{}", decode_path(&raw).unwrap_or_default());
        prop_assert!(!path.contains("//") && path.split('/').all(|name| name != ".."));
    }
}
