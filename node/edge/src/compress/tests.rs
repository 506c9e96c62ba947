use flate2::write::GzDecoder;

use super::*;
use crate::body::{channel, full};

fn with(mut headers: HeaderMap, lines: &'static str) -> HeaderMap {
    for (name, value) in lines.split('|').filter_map(|line| line.split_once(": ")) {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers
}

fn accepted(method: Method, lines: &'static str) -> Accepted {
    let mut request = Request::builder().method(method).header("accept-encoding", "gzip, br").body(()).unwrap();
    *request.headers_mut() = with(request.headers().clone(), lines);
    Accepted::of(&request)
}

fn page(status: u16, lines: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::builder().status(status).header("content-type", "text/html; a=b").body(body).unwrap();
    *response.headers_mut() = with(response.headers().clone(), lines);
    response
}

fn summary(response: &Response<Body>) -> String {
    let names = ["content-encoding", "vary", "etag", "content-length", "accept-ranges"];
    names
        .into_iter()
        .flat_map(|name| items(response.headers(), HeaderName::from_static(name)))
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn only_responses_that_may_change_are_compressed() {
    for (request, status, response, expected) in [
        ("", 200, "content-length: 5000|accept-ranges: bytes|etag: \"a\"", "gzip Accept-Encoding W/\"a\""),
        ("", 404, "vary: Cookie", "gzip Cookie Accept-Encoding"),
        ("", 200, "vary: accept-encoding", "gzip accept-encoding"),
        ("", 200, "content-type: application/ld+json|etag: W/\"a\"", "gzip Accept-Encoding W/\"a\""),
        ("", 200, "content-type: application/json|etag: \"a\"", "\"a\""),
        ("authorization: Basic a", 200, "etag: \"a\"", "\"a\""),
        ("accept-encoding: *", 200, "", "gzip Accept-Encoding"),
        ("accept-encoding: gzip;q=0, *", 200, "etag: \"a\"", "Accept-Encoding \"a\""),
        ("accept-encoding: identity, gzip;q=0.5", 200, "", "Accept-Encoding"),
        ("accept-encoding: ", 200, "", "Accept-Encoding"),
        ("range: bytes=0-", 200, "", "Accept-Encoding"),
        ("sec-fetch-site: cross-site|cookie: a=b", 200, "", "Accept-Encoding"),
        ("sec-fetch-site: same-origin|cookie: a=b", 200, "", "gzip Accept-Encoding"),
        ("if-none-match: W/\"a\"", 304, "etag: \"a\"", "Accept-Encoding W/\"a\""),
        ("if-none-match: \"a\"", 304, "etag: \"a\"", "Accept-Encoding \"a\""),
        (
            "if-none-match: W/\"a\"",
            304,
            "etag: \"a\"|content-length: 9|accept-ranges: bytes",
            "Accept-Encoding W/\"a\"",
        ),
        ("if-none-match: W/\"a\", \"a\"|accept-encoding: identity", 304, "etag: \"a\"", "Accept-Encoding \"a\""),
        ("", 304, "vary: Cookie", "Cookie Accept-Encoding"),
        ("", 304, "content-type: image/png", ""),
        ("", 304, "cache-control: no-transform", ""),
        ("", 204, "", ""),
        ("", 205, "", ""),
        ("", 206, "content-range: bytes 0-9/5000|content-length: 10|etag: \"a\"", "Accept-Encoding \"a\" 10"),
        ("", 206, "content-type: multipart/byteranges; boundary=a", "Accept-Encoding"),
        ("", 206, "content-type: video/mp4", ""),
        ("", 416, "content-range: bytes */5000", ""),
        ("via: 1.1 a, 1.0 b", 200, "content-length: 5000", "Accept-Encoding 5000"),
        ("via: HTTP/1.0 a", 200, "", "Accept-Encoding"),
        ("via: 1.1 a (proxy/1.0)", 200, "", "gzip Accept-Encoding"),
        ("", 200, "trailer: Content-Digest", ""),
        ("", 200, "content-length: 100", "100"),
        ("", 200, "content-encoding: br", "br"),
        ("", 200, "cache-control: private, No-Transform", ""),
        ("", 200, "content-disposition: attachment; filename=a", ""),
        ("", 200, "content-type: text/event-stream", ""),
        ("", 200, "content-type: application/grpc+json", ""),
        ("", 200, "content-type: image/png", ""),
    ] {
        let sent = Compressor::new().apply(&accepted(Method::GET, request), page(status, response, full("")));
        assert_eq!(summary(&sent), expected, "{request} -> {status} {response}");
    }
    let head = Compressor::new().apply(&accepted(Method::HEAD, ""), page(200, "content-length: 5000", full("")));
    assert_eq!(summary(&head), "Accept-Encoding 5000");
}

#[test]
fn an_http_1_0_client_gets_the_length_that_shows_a_cut() {
    let request = Request::builder().version(Version::HTTP_10).header("accept-encoding", "gzip").body(()).unwrap();
    let sent = Compressor::new().apply(&Accepted::of(&request), page(200, "content-length: 5000", full("")));
    assert_eq!(summary(&sent), "Accept-Encoding 5000");
}

#[test]
fn vary_stays_on_one_line() {
    let mut response = page(200, "vary: Cookie", full(""));
    response.headers_mut().append("vary", HeaderValue::from_static("Origin"));
    let sent = Compressor::new().apply(&accepted(Method::GET, ""), response);
    assert_eq!(Vec::from_iter(sent.headers().get_all("vary")), ["Cookie, Origin, Accept-Encoding"]);
}

#[tokio::test]
async fn each_part_of_a_stream_arrives_before_the_next_is_sent() {
    let ((sender, source), mut decoder) = (channel(1), GzDecoder::new(Vec::new()));
    let mut body = Compressor::new().apply(&accepted(Method::GET, ""), page(200, "", source)).into_body();
    let mut noise = blake3::Hasher::new().finalize_xof();
    for length in (1..140_000).step_by(4_093) {
        let mut part = vec![0; length];
        noise.fill(&mut part);
        sender.send(Some(Ok(Frame::data(part.clone().into())))).await.unwrap();
        // Enough polls for every step, after which the encoder can only be waiting for the app.
        for frame in (0..64).filter_map(|_| body.frame().now_or_never()) {
            decoder.write_all(frame.unwrap().unwrap().data_ref().unwrap()).unwrap();
        }
        decoder.flush().unwrap();
        assert!(mem::take(decoder.get_mut()) == part, "some of {length} bytes were held back");
        tokio::task::yield_now().await;
    }
    sender.send(Some(Ok(Frame::trailers(with(HeaderMap::new(), "a: b"))))).await.unwrap();
    let rest = body.collect().await.unwrap();
    assert_eq!(rest.trailers().unwrap()["a"], "b");
    decoder.write_all(&rest.to_bytes()).unwrap();
    assert_eq!(decoder.finish().unwrap(), b"");
}

#[tokio::test]
async fn encoders_are_limited_and_a_broken_body_stays_broken() {
    let compressor = Compressor::new();
    let next = || compressor.apply(&accepted(Method::GET, ""), page(200, "", channel(1).1));
    let mut open: Vec<_> = (0..ENCODERS_MAX).map(|_| next()).collect();
    assert_eq!(summary(&next()), "Accept-Encoding");
    assert!(open.pop().unwrap().collect().await.is_err());
    assert_eq!(summary(&next()), "gzip Accept-Encoding");
}
