use std::fs;

use bocage_blob::Builder;
use bocage_site::{Options, pack};
use tempfile::TempDir;

use crate::common::{Hosted, OWNER, named};

fn site(file: &str, text: impl AsRef<[u8]>) -> TempDir {
    let dir = named(&["index.html", "404.html", "a.html", "docs/index.html", "docs/b.txt", "assets/i-BKIjvk7_.js"]);
    fs::write(dir.path().join(file), text).unwrap();
    dir
}

/// The status, and the location or body.
async fn outcome(hosted: &Hosted, url: &str) -> String {
    let reply = hosted.get(url, &[]).await;
    format!("{} {}", reply.status, if reply.status / 100 == 3 { reply.header("location") } else { reply.text().trim() })
}

async fn check(cases: &[(&str, &str, &str)]) {
    for (rules, url, expected) in cases {
        assert_eq!(outcome(&Hosted::new(site("_redirects", rules)), url).await, *expected, "{rules} for {url}");
    }
}

#[tokio::test]
async fn the_first_matching_rule_redirects() {
    check(&[
        ("/x /y # why\n/x /z", "/x/?q=1", "301 /y?q=1"),
        ("/x /y#top 302", "/x?q=1", "302 /y?q=1#top"),
        ("/x /y?r=2 308", "/x?q=1", "308 /y?r=2"),
        ("/x/* https://b.test:8443/:splat", "/x/1/2%203/", "301 https://b.test:8443/1/2%203/"),
        ("/x/* /y/:splat", "/x", "301 /y/"),
        ("/x/* /y", "/xy", "404 404.html"),
        ("/:id/:id2 /:id2-:id", "/1/2", "301 /2-1"),
        ("/x/:id /y", "/x/1/2", "404 404.html"),
        ("/*/old/*.php /:splat", "/en/old/1/2.php", "301 /1/2"),
        ("/café /thé", "/caf%C3%A9", "301 /th%C3%A9"),
        ("/x id=:id k=v /y/:id", "/x?k=v&id=a+b", "301 /y/a%20b"),
        ("/x id=:id /y/:id\n/x /z", "/x?id=1&k=v", "301 /z?id=1&k=v"),
        ("https://www.a.test/* https://a.test/:splat 301!", "https://WWW.a.test:8443/a", "301 https://a.test/a"),
        ("https://www.a.test/* https://a.test/:splat 301!", "https://a.test/a", "200 a.html"),
        ("http://a.test/* https://b.test/ 301!", "https://a.test/a", "200 a.html"),
        ("/docs /docs/ 301!", "/docs/", "200 docs/index.html"),
        ("/x /y 302 Country=fr", "/x", "404 404.html"),
    ])
    .await;
    let hosted = Hosted::new(site("_redirects", "/x /y 307\n/* / 200"));
    for (path, status) in [("/x", 307), ("/y", 405)] {
        assert_eq!(hosted.send("POST", path, &[]).await.unwrap().status, status);
    }
}

#[tokio::test]
async fn files_shadow_rules_that_are_not_forced() {
    check(&[
        ("/* /index.html 200", "/x/y", "200 index.html"),
        ("/* index.html 200", "/a", "200 a.html"),
        ("/* / 200", "/docs", "301 /docs/"),
        ("/a /docs 200!", "/a", "200 docs/index.html"),
        ("/docs/* /a 404", "/docs/x", "404 a.html"),
        ("/x /absent 410", "/x", "410 410 Gone"),
        ("/a.html /404.html 404!", "/a", "404 404.html"),
        ("/docs /a 403!", "//%64ocs/index.html", "403 a.html"),
        ("/docs/* /a 403!\n/v1/* /:splat 200", "/v1/docs/b.txt", "404 404.html"),
    ])
    .await;
    let hosted = Hosted::new(site("_redirects", "/latest.js /assets/i-BKIjvk7_.js 200"));
    assert_eq!(hosted.get("/latest.js", &[]).await.header("cache-control"), "no-cache");
}

#[tokio::test]
async fn captures_cannot_choose_a_host_a_header_or_a_hidden_file() {
    check(&[
        ("/x* /:splat", "/x/b.test", "301 /b.test"),
        ("/x/* /:splat", "/x/%5Cb.test%0D%0AA:%20b", "301 /%5Cb.test%0D%0AA%3A%20b"),
        ("/x a=:a b=:b /:a/:b", "/x?a=&b=//b.test", "301 /b.test"),
        ("/x a=:a /docs/:a 200", "/x?a=../a", "404 404.html"),
        ("/x/* https://a.test:splat", "/x/@b.test", "404 404.html"),
        ("/x/* /:splat 200", "/x/.bocage/_redirects", "404 404.html"),
        ("/* /y", &"/x".repeat(3_000), "414 414 URI Too Long"),
        (&format!("/* /{}", ":splat".repeat(99)), &"/x".repeat(500), "414 414 URI Too Long"),
    ])
    .await;
}

#[tokio::test]
async fn every_matching_block_sets_its_headers() {
    let text = "/*\n A: 1\n B: https://b.test\n Content-Length: 1\n/docs/:name\n A: 1\n A: :name\n ! B\n\
        /*.txt\n Cache-Control: max-age=60\n Content-Type: text/x\nmistyped/*\n A: 3";
    let hosted = Hosted::new(site("_headers", text));
    for (path, expected) in [
        ("/", "1|https://b.test|no-cache|text/html; charset=utf-8|10"),
        ("/docs/b.txt", "1|b.txt|max-age=60|text/x|10"),
        ("/docs/%0D%0AB:1.txt", "1|%0D%0AB%3A1.txt|no-cache|text/html; charset=utf-8|8"),
    ] {
        let (reply, names) =
            (hosted.get(path, &[]).await, ["a", "b", "cache-control", "content-type", "content-length"]);
        let values = names.iter().flat_map(|name| reply.headers.get_all(*name)).map(|it| it.to_str().unwrap());
        assert_eq!(values.collect::<Vec<_>>().join("|"), expected);
    }
    let cached = hosted.get("/docs/b.txt", &[("if-none-match", "*")]).await;
    assert_eq!((cached.status, cached.header("cache-control")), (304, "max-age=60"));
    assert!(hosted.local.tree().file("_headers").is_none(), "an older node would serve it");
}

#[tokio::test]
async fn files_mean_the_same_however_they_are_saved() {
    for (file, text, name) in [("_redirects", "/x /y\n/é /z\n", "location"), ("_headers", "/é\n A: /z\n", "a")] {
        let marked = format!("\u{feff}{}", text.replace('\n', " \r\n\t"));
        for bytes in [
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            marked.into_bytes(),
            text.replace('\n', "\r").replace(' ', "\u{a0}\t").into_bytes(),
            [b"# caf\xe9\n", text.as_bytes()].concat(),
        ] {
            assert_eq!(Hosted::new(site(file, &bytes)).get("/%C3%A9", &[]).await.header(name), "/z", "{bytes:?}");
        }
    }
}

#[test]
fn a_rule_that_cannot_work_is_reported_and_stops_the_deploy_if_it_protects() {
    for (file, text, is_fatal, cause) in [
        ("_headers", &b"/docs/*\n basic-auth : a:hunter2"[..], true, "Basic-Auth"),
        ("_headers", b"\n/docs/* Basic-Auth: a:hunter2", true, "Basic-Auth"),
        ("_headers", b"/*\n Connection: close", false, "only the server"),
        ("_headers", b"\nA: b", false, "no valid path"),
        ("_redirects", b"\n/docs/* 200! Role=admin", true, "Role"),
        ("_redirects", b"\n/* /a 451! Country=fr", true, "Country"),
        ("_redirects", b"\n/docs/* 404!", true, "no destination"),
        ("_redirects", b"\n/ /fr 302 Language=fr", false, "Language"),
        ("_redirects", b"\n/api/* https://b.test/:splat 200", false, "proxying"),
        ("_redirects", b"\n/caf\xe9 /a", false, "UTF-8"),
        ("_redirects", b"\n/x /:splat", false, "does not capture"),
        ("_redirects", b"\n/x /y 200", false, "not in the site"),
        ("_redirects", b"\n/a /y", false, "`301!`"),
        ("_redirects", b"\n/docs/* /404.html 404", false, "`404!`"),
        ("_redirects", b"\n/docs/* /a 404!", false, "too old"),
        ("_redirects", b"/* / 200\n/x /y", false, "never reached"),
    ] {
        let result = pack(site(file, text), OWNER, &Options::default());
        assert_eq!(result.is_err(), is_fatal, "{cause}");
        let told = result.map_or_else(|error| error.to_string(), |packed| packed.warnings.concat());
        assert!(
            told.contains(&format!("{file}: line 2")) && told.contains(cause) && !told.contains("hunter2"),
            "{told}"
        );
    }
    let error = pack(site("_redirects", "/x /y\n/x/* /y\n/x a=b /y\n".repeat(501)), OWNER, &Options::default());
    assert!(error.unwrap_err().to_string().contains("line 1502: there are over"));
    let usual = site("_redirects", "/x /a\n/docs/* /docs/ 200\n/* /404.html 404");
    assert_eq!(pack(usual, OWNER, &Options::default()).unwrap().warnings, [""; 0]);
}

#[tokio::test]
async fn a_release_from_an_older_cli_follows_its_rules_and_locks_protected_pages() {
    let mut builder = Builder::new(OWNER);
    for (path, text) in [
        (".bocage/site-1", ""),
        ("_headers", "/admin\n Basic-Auth: a:b"),
        ("_redirects", "nonsense\n/staff/* 200! Role=staff\n/x /y\n/v1/* /:splat 200"),
        ("admin/index.html", "private"),
    ] {
        builder.add_bytes(path, text.into()).unwrap();
    }
    let hosted = Hosted::of(builder.finish());
    assert_eq!(outcome(&hosted, "/x").await, "301 /y");
    for (paths, status) in
        [("/_headers /%5Fredirects /v1/_headers", 404), ("/admin/ /admin/index /v1/admin /staff/a", 403)]
    {
        for path in paths.split(' ') {
            assert_eq!(hosted.get(path, &[]).await.status, status, "{path}");
        }
    }
}
