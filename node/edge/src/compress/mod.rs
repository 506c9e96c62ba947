//! Compresses containers' responses with gzip, on the container's node, so that they also cross the mesh compressed.

use std::{io::Write as _, mem, sync::Arc};

use bocage_site::{AcceptEncoding, Encoding};
use bytes::Bytes;
use flate2::write::GzEncoder;
use futures::{FutureExt as _, stream};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Version, header};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::body::{Body, BoxError};

/// Responses of one container that are compressed at once, with about 400 KiB each. Further ones are sent as they are.
const ENCODERS_MAX: usize = 64;
/// A smaller response fits in one packet anyway.
const BODY_BYTES_MIN: u64 = 1 << 10;
/// Input that is compressed before other tasks get a turn.
const STEP_BYTES_MAX: usize = 16 << 10;
/// Higher levels cost much more CPU, which no tenant pays for, and save little.
const LEVEL: u32 = 3;
/// With one of these, the bytes are already encoded, or must arrive as they are.
const EXACT: [&str; 7] =
    ["content-encoding", "content-range", "content-digest", "repr-digest", "digest", "content-md5", "signature"];
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

#[derive(Clone)]
pub(super) struct Compressor(Arc<Semaphore>);

/// What a request allows.
pub(super) struct Accepted {
    /// This response may be compressed.
    gzip: bool,
    /// The client can use a compressed copy that it or a cache already has.
    decodes_gzip: bool,
    has_authorization: bool,
    cached: Option<HeaderValue>,
}

/// Content that compresses well.
#[derive(PartialEq)]
enum Content {
    /// A page, or something that it loads.
    Page,
    Data,
}

impl Accepted {
    pub(super) fn of<B>(request: &Request<B>) -> Self {
        let headers = request.headers();
        let accept = AcceptEncoding::parse(items(headers, header::ACCEPT_ENCODING));
        let weight = accept.weight(Some(Encoding::Gzip));
        // BREACH guesses a secret from the sizes of responses that another site makes the browser request.
        let is_foreign = || lists(headers, FETCH_SITE, "cross-site") || lists(headers, FETCH_SITE, "same-site");
        let wants_exact = || {
            request.method() == Method::HEAD
                || headers.contains_key(header::RANGE)
                || lists(headers, header::CACHE_CONTROL, "no-transform")
                || (headers.contains_key(header::COOKIE) && is_foreign())
        };
        Self {
            gzip: weight > 0.0 && weight >= accept.weight(None) && !wants_exact() && !crossed_http_1_0(request),
            decodes_gzip: weight > 0.0,
            has_authorization: headers.contains_key(header::AUTHORIZATION),
            cached: headers.get(header::IF_NONE_MATCH).cloned(),
        }
    }

    fn has_cached(&self, tag: &HeaderValue) -> bool {
        self.cached.as_ref().is_some_and(|line| bocage_site::lists_etag(line.as_bytes(), tag.as_bytes(), false))
    }
}

/// HTTP/1.0 has no chunks, so a body of unknown length that breaks off looks complete. Behind the client's edge, only
/// `Via` (RFC 9110, 7.6.3) shows such a hop.
fn crossed_http_1_0<B>(request: &Request<B>) -> bool {
    let is_old = |hop: &str| matches!(hop.split_ascii_whitespace().next(), Some("1.0" | "HTTP/1.0"));
    request.version() == Version::HTTP_10 || items(request.headers(), header::VIA).any(is_old)
}

impl Compressor {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(ENCODERS_MAX)))
    }

    pub(super) fn apply(&self, accepted: &Accepted, mut response: Response<Body>) -> Response<Body> {
        let (status, headers) = (response.status(), response.headers_mut());
        if status == StatusCode::NOT_MODIFIED {
            revalidate(accepted, headers);
            return response;
        }
        if status == StatusCode::PARTIAL_CONTENT {
            // A cache may join the parts to the whole response, or update that with these headers (RFC 9110, 15.3.7).
            if whole_may_be_compressed(headers) {
                vary(headers);
            }
            return response;
        }
        let Some(content) = content(headers).filter(|_| may_transform(status, headers)) else { return response };
        let weakened = weakened(headers);
        // API and WebDAV clients send a strong tag back in `If-Match`, where a weak one always fails.
        if weakened.is_some() && (content == Content::Data || accepted.has_authorization) {
            return response;
        }
        vary(headers);
        let Some(Ok(permit)) = accepted.gzip.then(|| self.0.clone().try_acquire_owned()) else { return response };
        if let Some(tag) = weakened {
            headers.insert(header::ETAG, tag);
        }
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        headers.remove(header::CONTENT_LENGTH);
        headers.remove(header::ACCEPT_RANGES);
        response.map(|source| Encoder::body(source, permit))
    }
}

/// A 304 selects a cached response by its tag, and replaces that response's headers (RFC 9111, 4.3.4).
fn revalidate(accepted: &Accepted, headers: &mut HeaderMap) {
    if whole_may_be_compressed(headers) {
        vary(headers);
    }
    // A shared cache offers the tags of all its copies, even on behalf of a client that cannot decode them.
    if let Some(tag) = weakened(headers).filter(|tag| accepted.decodes_gzip && accepted.has_cached(tag)) {
        headers.insert(header::ETAG, tag);
        headers.remove(header::CONTENT_LENGTH);
        headers.remove(header::ACCEPT_RANGES);
    }
}

/// For a 206 or 304, which need not name the content's type. A needless `Vary` costs a cache only another copy.
fn whole_may_be_compressed(headers: &HeaderMap) -> bool {
    let is_unnamed =
        items(headers, header::CONTENT_TYPE).next().is_none_or(|it| it.starts_with("multipart/byteranges"));
    (is_unnamed || content(headers).is_some()) && !is_opted_out(headers)
}

fn content(headers: &HeaderMap) -> Option<Content> {
    let kind = items(headers, header::CONTENT_TYPE).next()?.split(';').next()?.trim().to_ascii_lowercase();
    match kind.split_once('/')? {
        (_, name) if name == "event-stream" || name.starts_with("grpc") || name.starts_with("connect+") => None,
        (_, "html" | "xhtml+xml" | "css" | "javascript" | "x-javascript" | "svg+xml" | "wasm" | "otf" | "ttf") => {
            Some(Content::Page)
        }
        ("text", _) => Some(Content::Data),
        (_, name) => matches!(name.rsplit('+').next(), Some("json" | "xml")).then_some(Content::Data),
    }
}

fn may_transform(status: StatusCode, headers: &HeaderMap) -> bool {
    !matches!(status.as_u16(), ..200 | 204..=206)
        && !items(headers, header::CONTENT_LENGTH).flat_map(str::parse::<u64>).any(|length| length < BODY_BYTES_MIN)
        && !headers.keys().any(|name| EXACT.contains(&name.as_str()))
        && !items(headers, header::TRAILER).any(|name| EXACT.iter().any(|it| name.eq_ignore_ascii_case(it)))
        && !is_opted_out(headers)
}

fn is_opted_out(headers: &HeaderMap) -> bool {
    lists(headers, header::CACHE_CONTROL, "no-transform")
        || lists(headers, BUFFERING, "no")
        // A download keeps its progress bar, and can be resumed.
        || items(headers, header::CONTENT_DISPOSITION).any(|it| it.starts_with("attachment"))
}

/// `None` unless the response has a strong tag.
fn weakened(headers: &HeaderMap) -> Option<HeaderValue> {
    let tag = headers.get(header::ETAG).map(HeaderValue::as_bytes).filter(|tag| !tag.starts_with(b"W/"))?;
    [b"W/", tag].concat().try_into().ok()
}

/// Leaves one line, because some caches read only the last, and would no longer tell the app's own variants apart.
pub(super) fn vary(headers: &mut HeaderMap) {
    const NAME: &str = "Accept-Encoding";
    if !headers.contains_key(header::VARY) {
        headers.insert(header::VARY, HeaderValue::from_static(NAME));
    } else if !lists(headers, header::VARY, NAME) && !lists(headers, header::VARY, "*") {
        let lines = headers.get_all(header::VARY).iter().map(HeaderValue::as_bytes);
        let joined = lines.chain([NAME.as_bytes()]).collect::<Vec<_>>().join(&b", "[..]);
        headers.insert(header::VARY, joined.try_into().expect("its parts are valid in a header"));
    }
}

fn items(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    headers.get_all(name).iter().flat_map(HeaderValue::to_str).flat_map(|line| line.split(',')).map(str::trim)
}

fn lists(headers: &HeaderMap, name: HeaderName, item: &str) -> bool {
    items(headers, name).any(|it| it.eq_ignore_ascii_case(item))
}

/// Flushes whenever the app pauses, so that a stream is never delayed.
struct Encoder {
    /// `None` once it has ended.
    source: Option<Body>,
    input: Bytes,
    gzip: GzEncoder<Vec<u8>>,
    is_flushed: bool,
    trailers: Option<Frame<Bytes>>,
    _permit: OwnedSemaphorePermit,
}

impl Encoder {
    fn body(source: Body, permit: OwnedSemaphorePermit) -> Body {
        let gzip = GzEncoder::new(Vec::new(), flate2::Compression::new(LEVEL));
        let encoder =
            Self { source: Some(source), input: Bytes::new(), gzip, is_flushed: true, trailers: None, _permit: permit };
        Body::new(StreamBody::new(stream::try_unfold(encoder, Self::next)))
    }

    async fn next(mut self) -> Result<Option<(Frame<Bytes>, Self)>, BoxError> {
        while self.gzip.get_ref().is_empty() {
            let Some(source) = &mut self.source else { return Ok(self.trailers.take().map(|it| (it, self))) };
            if !self.input.is_empty() {
                self.gzip.write_all(&self.input.split_to(self.input.len().min(STEP_BYTES_MAX)))?;
                self.is_flushed = false;
                tokio::task::yield_now().await;
                continue;
            }
            let ready = if self.is_flushed { Some(source.frame().await) } else { source.frame().now_or_never() };
            let Some(frame) = ready else {
                self.flush()?;
                continue;
            };
            match frame.transpose()?.map(Frame::into_data) {
                Some(Ok(data)) => self.input = data,
                end => {
                    self.gzip.try_finish()?;
                    (self.source, self.trailers) = (None, end.and_then(Result::err));
                }
            }
        }
        Ok(Some((Frame::data(mem::take(self.gzip.get_mut()).into()), self)))
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.is_flushed = true;
        // The first call can stop short when it fills the library's buffer. A redundant one writes nothing.
        self.gzip.flush()?;
        self.gzip.flush()
    }
}

#[cfg(test)]
mod tests;
