//! What may use the cache, and what it stores for how long.

use std::time::{Duration, SystemTime};

use bocage_protocol::internal::cache::Settings;
use http::StatusCode;

use super::{Fields, fields, request};
use crate::cache::rules::{Bypass, Rules, Unstored, anonymous};

fn settings() -> Settings {
    Settings {
        paths: [("", 30), ("/assets", 3_600), ("/feed", 0)].map(|(prefix, seconds)| (prefix.into(), seconds)).into(),
        exclude: vec!["/cart".into()],
        stale_seconds: 600,
        ..Settings::default()
    }
}

#[test]
fn only_anonymous_reads_use_the_cache() {
    let cases: [(&str, &str, Fields<'_>, Result<&str, Bypass>); 22] = [
        ("GET", "/a?b=1", &[], Ok("/a?b=1")),
        ("HEAD", "/a", &[], Ok("/a")),
        ("GET", "/a?utm_source=x&b=1&gclid=y", &[], Ok("/a?b=1")),
        ("GET", "/a?utm_source=x", &[("cookie", "_ga=1; _ga_X=2;_fbp=3")], Ok("/a")),
        ("GET", "/cartography", &[], Ok("/cartography")),
        ("POST", "/a", &[], Err(Bypass::Method)),
        ("GET", "/a", &[("authorization", "Basic x")], Err(Bypass::Credentials)),
        ("GET", "/a", &[("x-api-key", "x")], Err(Bypass::Credentials)),
        ("GET", "/a", &[("cookie", "_ga=1; session=2")], Err(Bypass::Credentials)),
        ("GET", "/a", &[("cookie", "_ga=1"), ("cookie", "session=2")], Err(Bypass::Credentials)),
        ("GET", "/a", &[("cookie", "nameless")], Err(Bypass::Credentials)),
        ("GET", "/a", &[("cookie", "_gander=1")], Err(Bypass::Credentials)),
        ("GET", "/cart", &[], Err(Bypass::Excluded)),
        ("GET", "/cart/7", &[], Err(Bypass::Excluded)),
        ("GET", "/CART.json", &[], Err(Bypass::Excluded)),
        ("GET", "/%63art", &[], Err(Bypass::Excluded)),
        ("GET", "/assets/../cart", &[], Err(Bypass::Unusual)),
        ("GET", "/assets/%2e%2e/cart", &[], Err(Bypass::Unusual)),
        ("GET", "/assets/..;/cart", &[], Err(Bypass::Unusual)),
        ("GET", "/a", &[("x-original-url", "/cart")], Err(Bypass::Unusual)),
        ("GET", "/a", &[("x_http_method_override", "DELETE")], Err(Bypass::Unusual)),
        ("GET", "/a", &[("if-match", "\"1\"")], Err(Bypass::Unusual)),
    ];
    let rules = Rules::new(settings(), false);
    for (method, path, pairs, expected) in cases {
        let expected = expected.map(|path| format!("https://shop.test{path}"));
        assert_eq!(rules.admit(&request(method, path, pairs), false), expected, "{method} {path} {pairs:?}");
    }
    assert_eq!(rules.admit(&request("GET", "/a", &[]), true), Err(Bypass::Unusual));
    assert_ne!(rules.admit(&request("GET", "//cart", &[]), false).map(drop), Ok(()));
}

/// The lifetime, and the seconds after it while revalidating and on an error.
type Seconds = Result<[u64; 3], Unstored>;

fn terms(rules: &Rules, path: &str, status: u16, pairs: Fields<'_>) -> Seconds {
    let (key, status) = (format!("https://shop.test{path}"), StatusCode::from_u16(status).unwrap());
    let terms = rules.terms(&key, status, &fields(pairs), Duration::ZERO, SystemTime::UNIX_EPOCH)?;
    Ok([terms.lifetime, terms.while_revalidating, terms.on_error].map(|it| it.as_secs()))
}

#[test]
fn a_response_is_stored_by_its_own_word_or_else_by_its_path() {
    const CONTROL: &str = "cache-control";
    let cases: [(&str, u16, Fields<'_>, Seconds); 24] = [
        ("/", 200, &[], Ok([30, 0, 600])),
        ("/assets/a.css", 200, &[], Ok([3_600, 0, 600])),
        ("/assetsX", 404, &[], Ok([30, 0, 600])),
        ("/feed/rss", 200, &[], Err(Unstored::NoLifetime)),
        ("/", 302, &[], Err(Unstored::NoLifetime)),
        ("/", 403, &[], Err(Unstored::NoLifetime)),
        ("/", 500, &[], Err(Unstored::NoLifetime)),
        ("/", 206, &[(CONTROL, "max-age=5")], Err(Unstored::Partial)),
        ("/", 200, &[(CONTROL, "max-age=5")], Ok([5, 0, 600])),
        ("/", 200, &[(CONTROL, "max-age=5, s-maxage=7")], Ok([7, 0, 0])),
        ("/", 200, &[(CONTROL, "max-age=5, stale-while-revalidate=6, stale-if-error=7")], Ok([5, 6, 7])),
        ("/", 200, &[(CONTROL, "max-age=5, must-revalidate, stale-if-error=7")], Ok([5, 0, 0])),
        ("/", 200, &[(CONTROL, "max-age=99999999999999999999")], Ok([u32::MAX.into(), 0, 600])),
        ("/", 200, &[(CONTROL, "no-cache")], Err(Unstored::NoLifetime)),
        ("/", 200, &[(CONTROL, "no-cache"), ("etag", "\"1\"")], Ok([0, 0, 0])),
        ("/", 200, &[("expires", "Thu, 01 Jan 1970 00:01:00 GMT")], Ok([60, 0, 600])),
        ("/", 200, &[(CONTROL, "max-age=5"), ("cdn-cache-control", "max-age=9")], Ok([9, 0, 600])),
        ("/", 200, &[(CONTROL, "private"), ("cdn-cache-control", "max-age=9")], Err(Unstored::Private)),
        ("/", 200, &[(CONTROL, "public"), (CONTROL, "No-Store")], Err(Unstored::Private)),
        ("/", 200, &[(CONTROL, "a=\", private")], Err(Unstored::Private)),
        ("/", 200, &[(CONTROL, "private=\"x-user\", max-age=5")], Err(Unstored::Private)),
        ("/", 200, &[(CONTROL, "public, max-age=5"), ("set-cookie", "a=1")], Err(Unstored::SetsCookie)),
        ("/", 200, &[("x-csrf-token", "1")], Err(Unstored::Private)),
        ("/", 200, &[("content-type", "text/event-stream")], Err(Unstored::Stream)),
    ];
    let rules = Rules::new(settings(), false);
    for (path, status, pairs, expected) in cases {
        assert_eq!(terms(&rules, path, status, pairs), expected, "{path} {status} {pairs:?}");
    }
}

#[test]
fn during_a_deploy_a_page_lasts_one_second() {
    assert_eq!(terms(&Rules::new(settings(), true), "/assets/a.css", 200, &[]), Ok([1, 0, 0]));
}

#[test]
fn a_fill_says_nothing_about_its_visitor() {
    let own =
        [("cookie", "_ga=1"), ("x-forwarded-for", "192.0.2.1"), ("x_forwarded_host", "evil.test"), ("accept", "*/*")];
    let fill = anonymous(&request("HEAD", "/a?utm_source=x", &own), "https://shop.test/a", true);
    let expected = [
        ("accept", "*/*"),
        ("accept-encoding", "gzip"),
        ("host", "shop.test"),
        ("x-forwarded-host", "shop.test"),
        ("x-forwarded-proto", "https"),
    ];
    assert_eq!((fill.method.as_str(), fill.uri.to_string()), ("GET", "https://shop.test/a".into()));
    assert_eq!(fill.headers, fields(&expected));
}
