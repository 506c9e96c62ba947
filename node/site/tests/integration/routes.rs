use bocage_site::Options;

use crate::common::{Hosted, named};

#[tokio::test]
async fn paths_resolve_to_files_redirects_and_the_404_page() {
    let hosted = Hosted::new(named(&[
        "index.html",
        "404.html",
        "about.html",
        "docs/index.html",
        "bare/file",
        "é ü/index.html",
        "100%+?.txt",
        ".well-known/security.txt",
        "other.test/index.html",
        "\\other.test/index.html",
    ]));
    for (path, status, expected) in [
        ("/?a=b", 200, "index.html"),
        ("/about", 200, "about.html"),
        ("/about.html", 200, "about.html"),
        ("/docs/", 200, "docs/index.html"),
        ("/bare//file", 200, "bare/file"),
        ("/%C3%A9%20%c3%bc/", 200, "é ü/index.html"),
        ("/100%25+%3F.txt", 200, "100%+?.txt"),
        ("/.well-known/security.txt", 200, ".well-known/security.txt"),
        ("/docs?q=a%20b&c", 301, "/docs/?q=a%20b&c"),
        ("/about/?q", 301, "/about?q"),
        ("/%C3%A9%20%C3%BC", 301, "/%C3%A9%20%C3%BC/"),
        ("//other.test", 301, "/other.test/"),
        ("/%2Fother.test", 301, "/other.test/"),
        ("/%5Cother.test", 301, "/%5Cother.test/"),
        ("/bare/", 404, "404.html"),
        ("/.bocage/site-1", 404, "404.html"),
        ("/%2ebocage%2fsite-1", 404, "404.html"),
        ("/docs/%2e%2e/about", 400, "400 Bad Request\n"),
        ("/%ff", 400, "400 Bad Request\n"),
        ("/a%00", 400, "400 Bad Request\n"),
    ] {
        let reply = hosted.get(path, &[]).await;
        let found = if status == 301 { reply.header("location") } else { reply.text() };
        assert_eq!((reply.status, found, reply.header("cache-control")), (status, expected, "no-cache"), "{path}");
        let head = hosted.send("HEAD", path, &[]).await.unwrap();
        assert_eq!((head.status, head.headers), (status, reply.headers), "{path}");
    }
    let reply = hosted.get("/absent", &[("if-none-match", "*"), ("range", "bytes=0-1")]).await;
    assert_eq!((reply.status, reply.text()), (404, "404.html"));
    let reply = hosted.send("POST", "/", &[]).await.unwrap();
    assert_eq!((reply.status, reply.header("allow")), (405, "GET, HEAD"));
}

#[tokio::test]
async fn a_single_page_app_gets_routes_but_not_missing_assets() {
    let hosted = Hosted::with(named(&["index.html", "app.js"]), &Options { spa: true, exclude: vec![] });
    for (path, accept, expected) in [
        ("/app.js", "*/*", "app.js"),
        ("/users/7", "*/*", "index.html"),
        ("/v1.2/", "*/*", "index.html"),
        ("/users/jane.doe", "text/html", "index.html"),
        ("/users/jane@example.com", "text/html", "index.html"),
        ("/old.js", "text/html", "404 Not Found\n"),
        ("/model.unknown", "*/*", "404 Not Found\n"),
        ("/.git/HEAD", "text/html", "404 Not Found\n"),
        ("/.well-known/webfinger", "text/html", "404 Not Found\n"),
    ] {
        assert_eq!(hosted.get(path, &[("accept", accept)]).await.text(), expected, "{path}");
    }
}

#[tokio::test]
async fn the_examples_links_work() {
    let hosted = Hosted::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/site/public"));
    let home = hosted.get("/", &[]).await;
    assert!(home.text().contains("Hello from Bocage"));
    for link in home.text().split('"').filter(|part| part.starts_with('/')) {
        let reply = hosted.get(link, &[]).await;
        let expected = if link == "/nowhere" { (404, true) } else { (200, false) };
        assert_eq!((reply.status, reply.text().contains("Page not found")), expected, "{link}");
    }
}
