//! Answers HTTP requests from one release's tree.
//!
//! Responses have no `Last-Modified`, because a rollback would move it backwards. HTTP then requires ignoring
//! `If-Modified-Since` and `If-Unmodified-Since`, and a date in `If-Range` never matches.

use std::fmt;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bocage_blob::{Hash, Store};
use bytes::Bytes;
use futures::FutureExt;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header};
use http_body_util::BodyExt;
use tokio::sync::OnceCell;

use crate::content::{BoxError, Content, Part, full};
use crate::layout::{HEADERS, NOT_FOUND, REDIRECTS, SPA_MARKER, VERSION_MARKER, rule_path};
use crate::resource::{Resource, Variant};
use crate::route::{Route, route};
use crate::rules::{RULE_BYTES_MAX, Rules};
use crate::{Body, Cache, Error, Result, decode_path, media, parse_ranges};

/// One release of a site. Cheap to clone. Its tree is not collected while it or a response body exists.
#[derive(Clone)]
pub struct Site {
    content: Content,
    spa: bool,
    /// Read on the first request, when a damaged chunk can be repaired.
    rules: Arc<OnceCell<Rules>>,
    /// By position in the tree, prepared on a file's first request.
    resources: Arc<[OnceLock<Box<Resource>>]>,
}

impl Site {
    /// Opens a committed tree. Blocks while the manifest is read.
    pub fn open(store: Store, root: Hash, cache: Cache) -> Result<Self> {
        let tree = store.tree(root)?.ok_or(bocage_blob::Error::UnknownTree(root))?;
        tree.file(VERSION_MARKER).ok_or(Error::Format(root))?;
        let resources = tree.files().iter().map(|_| OnceLock::new()).collect();
        let spa = tree.file(SPA_MARKER).is_some();
        Ok(Self { spa, rules: Arc::default(), resources, content: Content::new(store, tree, cache) })
    }

    /// Sets the hook that fetches the tree again when a chunk is damaged. The read is then retried once, whatever the
    /// hook returned. One call runs at a time, and it runs to its end even if the request is dropped.
    #[must_use]
    pub fn on_damage<F: Future + Send + 'static>(mut self, refetch: impl Fn() -> F + Send + Sync + 'static) -> Self {
        self.content.hook = Some(Arc::new(move || refetch().map(drop).boxed()));
        self
    }

    /// Unreadable content yields 503, or a body error if streaming has begun.
    pub async fn serve(&self, request: &Parts) -> Response<Body> {
        let Some(path) = decode_path(request.uri.path()) else { return plain(request, StatusCode::BAD_REQUEST, None) };
        self.respond(&path, request).await.unwrap_or_else(|error| {
            tracing::warn!(root = %self.content.tree.root(), ?path, %error, "cannot read a site's file");
            plain(request, StatusCode::SERVICE_UNAVAILABLE, Some((header::RETRY_AFTER, HeaderValue::from_static("5"))))
        })
    }

    async fn respond(&self, path: &str, request: &Parts) -> Result<Response<Body>, BoxError> {
        let rules = self.rules.get_or_try_init(|| self.read_rules().boxed()).await?;
        if !rules.can_examine(path) {
            return Ok(plain(request, StatusCode::URI_TOO_LONG, None));
        }
        let is_read = matches!(request.method, Method::GET | Method::HEAD);
        let mut response = match route(&self.content.tree, self.spa, rules, path, request) {
            Route::Redirect(status, to) if is_read || matches!(status.as_u16(), 303 | 307 | 308) => {
                plain(request, status, Some((header::LOCATION, to)))
            }
            _ if !is_read => {
                let allow = HeaderValue::from_static("GET, HEAD");
                plain(request, StatusCode::METHOD_NOT_ALLOWED, Some((header::ALLOW, allow)))
            }
            Route::File(file) => self.file(request, self.resource(file)).await?,
            Route::Rewrite(StatusCode::OK, file) => revalidated(self.file(request, self.resource(file)).await?),
            Route::Rewrite(status, file) => revalidated(self.error_page(request, status, Some(file)).await?),
            Route::Redirect(status, _) | Route::Status(status) => plain(request, status, None),
            Route::NotFound => {
                self.error_page(request, StatusCode::NOT_FOUND, self.content.tree.position(NOT_FOUND)).await?
            }
        };
        let fits = rules.set_headers(path, request, &mut response).is_some();
        Ok(if fits { response } else { plain(request, StatusCode::URI_TOO_LONG, None) })
    }

    async fn read_rules(&self) -> Result<Rules, BoxError> {
        let (redirects, headers) = (self.rule_file(REDIRECTS).await?, self.rule_file(HEADERS).await?);
        Ok(tokio::task::spawn_blocking(move || Rules::parse([&redirects, &headers]).0).await?)
    }

    async fn rule_file(&self, name: &str) -> Result<Bytes, BoxError> {
        let tree = &self.content.tree;
        let Some(file) = tree.position(&rule_path(name)).or_else(|| tree.position(name)) else {
            return Ok(Bytes::new());
        };
        let body = self.content.stream(file, vec![Part::File(0..tree.files()[file].size.min(RULE_BYTES_MAX))]).await?;
        Ok(body.collect().await?.to_bytes())
    }

    async fn file(&self, request: &Parts, resource: &Resource) -> Result<Response<Body>, BoxError> {
        let range = request.headers.get(header::RANGE).filter(|_| request.method == Method::GET);
        let variant = resource.select(&request.headers, range.is_some());
        if variant.is_listed(&request.headers, header::IF_MATCH, false) == Some(false) {
            return Ok(plain(request, StatusCode::PRECONDITION_FAILED, None));
        }
        let mut headers = resource.cache_headers();
        headers.insert(header::ETAG, variant.etag.clone());
        if variant.is_listed(&request.headers, header::IF_NONE_MATCH, true) == Some(true) {
            return Ok(response(StatusCode::NOT_MODIFIED, headers, Body::default()));
        }
        headers.insert(header::ACCEPT_RANGES, const { HeaderValue::from_static("bytes") });
        resource.describe(variant, &mut headers);
        let range = range.filter(|_| request.headers.get(header::IF_RANGE).is_none_or(|tag| *tag == variant.etag));
        let parts = match range.and_then(|range| parse_ranges(range.to_str().ok()?, variant.size)).as_deref() {
            Some([]) => {
                let size = format!("bytes */{}", variant.size).try_into()?;
                return Ok(plain(request, StatusCode::RANGE_NOT_SATISFIABLE, Some((header::CONTENT_RANGE, size))));
            }
            Some([range]) => {
                headers.insert(header::CONTENT_RANGE, variant.content_range(range).try_into()?);
                vec![Part::File(range.clone())]
            }
            // Clients would apply a content coding to the multipart framing too.
            Some(ranges) if variant.encoding.is_none() => multipart(resource, ranges, &mut headers)?,
            _ => return Ok(response(StatusCode::OK, headers, self.body(request, variant).await?)),
        };
        headers.insert(header::CONTENT_LENGTH, parts.iter().map(Part::length).sum::<u64>().into());
        Ok(response(StatusCode::PARTIAL_CONTENT, headers, self.content.stream(variant.file, parts).await?))
    }

    async fn error_page(
        &self,
        request: &Parts,
        status: StatusCode,
        file: Option<usize>,
    ) -> Result<Response<Body>, BoxError> {
        let Some(page) = file.map(|file| self.resource(file)) else { return Ok(plain(request, status, None)) };
        let (variant, mut headers) = (page.select(&request.headers, false), page.cache_headers());
        page.describe(variant, &mut headers);
        Ok(response(status, headers, self.body(request, variant).await?))
    }

    async fn body(&self, request: &Parts, variant: &Variant) -> Result<Body, BoxError> {
        if request.method == Method::HEAD { Ok(Body::default()) } else { self.content.whole(variant.file).await }
    }

    fn resource(&self, file: usize) -> &Resource {
        self.resources[file].get_or_init(|| Box::new(Resource::new(&self.content.tree, file)))
    }
}

impl fmt::Debug for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Site").field(&self.content.tree).finish()
    }
}

fn multipart(resource: &Resource, ranges: &[Range<u64>], headers: &mut HeaderMap) -> Result<Vec<Part>, BoxError> {
    // A file cannot contain its own hash.
    let boundary = resource.identity.etag.to_str()?.trim_matches('"');
    headers.insert(header::CONTENT_TYPE, format!("multipart/byteranges; boundary={boundary}").try_into()?);
    let (kind, mut parts) = (resource.content_type.to_str()?, Vec::new());
    for range in ranges {
        let span = resource.identity.content_range(range);
        parts.push(Part::Text(format!("\r\n--{boundary}\r\nContent-Type: {kind}\r\nContent-Range: {span}\r\n\r\n")));
        parts.push(Part::File(range.clone()));
    }
    parts.push(Part::Text(format!("\r\n--{boundary}--\r\n")));
    Ok(parts)
}

/// A rule can lead elsewhere in the next release, even if its file is immutable.
fn revalidated(mut response: Response<Body>) -> Response<Body> {
    response.headers_mut().insert(header::CACHE_CONTROL, media::REVALIDATE);
    response
}

/// A response that only states its status. Not even a redirect may be cached: the next release might reverse it.
fn plain(request: &Parts, status: StatusCode, extra: Option<(HeaderName, HeaderValue)>) -> Response<Body> {
    let text = Bytes::from(format!("{status}\n"));
    let mut headers = HeaderMap::new();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(header::CONTENT_LENGTH, text.len().into());
    headers.insert(header::CACHE_CONTROL, media::REVALIDATE);
    headers.extend(extra);
    response(status, headers, if request.method == Method::HEAD { Body::default() } else { full(text) })
}

fn response(status: StatusCode, headers: HeaderMap, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}
