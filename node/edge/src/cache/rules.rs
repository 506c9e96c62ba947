//! Which requests may use the cache, and which responses it stores for how long. Pure.
//!
//! They are stricter than RFC 9111, because apps mark private files `public`: a request with credentials never
//! touches the cache, and a request that may fill it says nothing about its visitor.

use std::{
    borrow::Cow,
    time::{Duration, SystemTime},
};

use bocage_protocol::internal::cache::Settings;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header, request::Parts};

use super::directives::{self, Directives};
use crate::{
    headers,
    idempotency::is_credential,
    sticky::{self, Wish},
};

/// The lifetime of a page while a deploy is under way.
const CHANGING_LIFETIME_MAX: Duration = Duration::from_secs(1);
/// A longer URL bypasses the cache.
const CACHE_KEY_BYTES_MAX: usize = 4 << 10;
/// With one of these, some framework answers for another URL or method than the one that the page is stored under.
const OVERRIDES: [&str; 10] = [
    "x-original-url",
    "x-rewrite-url",
    "x-original-uri",
    "x-original-host",
    "x-host",
    "x-http-method-override",
    "x-http-method",
    "x-method-override",
    "x-middleware-subrequest",
    "x-now-route-matches",
];
/// Fields that no fill has or that are the same in each, so a response cannot vary by them.
const NORMALISED: [&str; 5] = ["accept-encoding", "cookie", "x-forwarded-for", "x-real-ip", "traceparent"];

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rules {
    settings: Settings,
    is_changing: bool,
    #[cfg(test)]
    pub(super) leak: Option<Leak>,
}

/// A fault that the model test plants, to show that it finds such faults.
#[cfg(test)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leak {
    AdmitsAuthorization,
    StoresCookies,
    IgnoresVary,
}

/// Why a request goes to the app as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bypass {
    Method,
    Credentials,
    Excluded,
    /// It has a body, a precondition, an override or an unusual URL.
    Unusual,
}

/// Why a response is for its own request alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unstored {
    SetsCookie,
    Private,
    NoLifetime,
    Varies,
    Partial,
    Stream,
    TooLarge,
    /// The app's other transfers have used up the memory.
    Busy,
}

/// How long a stored response may be used. The last two count from the end of its lifetime.
#[derive(Clone, Copy, Debug, PartialEq, Eq, minicbor::Encode, minicbor::Decode)]
pub(super) struct Terms {
    #[n(0)]
    pub(super) lifetime: Duration,
    #[n(1)]
    pub(super) while_revalidating: Duration,
    #[n(2)]
    pub(super) on_error: Duration,
}

/// The request fields that a response depends on, each with its value in the request that fetched it.
pub(super) type Variant = Vec<(HeaderName, Option<Vec<u8>>)>;

impl Rules {
    pub(super) const fn new(settings: Settings, is_changing: bool) -> Self {
        Self {
            settings,
            is_changing,
            #[cfg(test)]
            leak: None,
        }
    }

    /// The rest is for pages that are arriving, and evicted ones that are still being sent.
    pub(super) fn stored_bytes_max(&self) -> usize {
        self.size_bytes() / 4 * 3
    }

    pub(super) fn passing_bytes_max(&self) -> usize {
        self.size_bytes() / 4
    }

    pub(super) fn page_bytes_max(&self) -> usize {
        self.size_bytes() / 16
    }

    fn size_bytes(&self) -> usize {
        usize::try_from(self.settings.size_bytes).unwrap_or(usize::MAX)
    }

    /// The key of the request's page, if it may use the cache.
    pub(super) fn admit(&self, request: &Parts, has_body: bool) -> Result<String, Bypass> {
        if !matches!(request.method, Method::GET | Method::HEAD) {
            return Err(Bypass::Method);
        }
        if request.headers.keys().any(|name| self.identifies(name, &request.headers)) {
            return Err(Bypass::Credentials);
        }
        let path = plain_path(request.uri.path()).ok_or(Bypass::Unusual)?;
        if self.settings.exclude.iter().any(|prefix| is_excluded(&path, prefix)) {
            return Err(Bypass::Excluded);
        }
        let key = self.key(&request.uri);
        if has_body || key.len() > CACHE_KEY_BYTES_MAX || request.headers.keys().any(is_unusual) {
            return Err(Bypass::Unusual);
        }
        Ok(key)
    }

    fn identifies(&self, name: &HeaderName, headers: &HeaderMap) -> bool {
        #[cfg(test)]
        if self.leak == Some(Leak::AdmitsAuthorization) && name == header::AUTHORIZATION {
            return false;
        }
        if name != header::COOKIE {
            return is_credential(name);
        }
        let pairs = headers.get_all(name).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let mut pairs = pairs.map(<[u8]>::trim_ascii).filter(|pair| !pair.is_empty());
        pairs.any(|pair| !sticky::is_own(pair) && !is_listed(&self.settings.ignored_cookies, pair))
    }

    /// The URL that the app sees. It keeps the hostname's case and port, because apps put both in their links.
    pub(super) fn key(&self, uri: &Uri) -> String {
        let authority = uri.authority().map_or("", |authority| authority.as_str());
        let mut key = [uri.scheme_str().unwrap_or("http"), "://", authority, uri.path()].concat();
        let mut separator = '?';
        for pair in uri.query().into_iter().flat_map(|query| query.split('&')) {
            if !is_listed(&self.settings.ignored_parameters, pair.as_bytes()) {
                key.push(std::mem::replace(&mut separator, '&'));
                key.push_str(pair);
            }
        }
        key
    }

    /// Whether and how long a complete response to a fill of `key` may be shared. It was `age` old when it arrived.
    pub(super) fn terms(
        &self,
        key: &str,
        status: StatusCode,
        fields: &HeaderMap,
        age: Duration,
        now: SystemTime,
    ) -> Result<Terms, Unstored> {
        let directives = Directives::of(fields);
        self.check_shareable(fields, &directives)?;
        if matches!(status.as_u16(), ..200 | 206 | 304 | 412 | 416) {
            return Err(Unstored::Partial);
        }
        let own = directives.lifetime(fields, now);
        let lifetime = own.or_else(|| self.lifetime_of(key, status)).ok_or(Unstored::NoLifetime)?;
        let forbids_stale = directives.no_cache || directives.must_revalidate || self.is_changing;
        // A shared cache must revalidate after `s-maxage`, unless the response itself says otherwise.
        let by_settings = if directives.s_maxage.is_some() { Duration::ZERO } else { self.settings.stale() };
        let terms = if forbids_stale || status.is_server_error() {
            let lifetime = if self.is_changing { lifetime.min(age + CHANGING_LIFETIME_MAX) } else { lifetime };
            Terms { lifetime, while_revalidating: Duration::ZERO, on_error: Duration::ZERO }
        } else {
            let while_revalidating = directives.stale_while_revalidate.unwrap_or_default();
            Terms { lifetime, while_revalidating, on_error: directives.stale_if_error.unwrap_or(by_settings) }
        };
        let has_validator = fields.contains_key(header::ETAG) || fields.contains_key(header::LAST_MODIFIED);
        let is_useful = has_validator || age < terms.lifetime + terms.while_revalidating.max(terms.on_error);
        if is_useful { Ok(terms) } else { Err(Unstored::NoLifetime) }
    }

    #[cfg_attr(not(test), expect(clippy::unused_self, reason = "tests plant a leak"))]
    fn check_shareable(&self, fields: &HeaderMap, directives: &Directives) -> Result<(), Unstored> {
        let sets_cookie = fields
            .iter()
            .any(|(name, value)| name.as_str().starts_with("set-cookie") && !sticky::is_own(value.as_bytes()));
        #[cfg(test)]
        let sets_cookie = sets_cookie && self.leak != Some(Leak::StoresCookies);
        let is_token = |name: &HeaderName| ["secret", "session", "token"].iter().any(|it| name.as_str().contains(it));
        let kind = fields.get(header::CONTENT_TYPE).map_or(&[][..], HeaderValue::as_bytes).to_ascii_lowercase();
        let is_stream = kind.starts_with(b"text/event-stream")
            || kind.starts_with(b"multipart/x-mixed-replace")
            || fields.get("x-accel-buffering").is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"no"));
        if sets_cookie {
            Err(Unstored::SetsCookie)
        } else if directives.is_private || fields.keys().any(is_token) {
            Err(Unstored::Private)
        } else if is_stream {
            Err(Unstored::Stream)
        } else {
            Ok(())
        }
    }

    /// By the longest prefix, and only for the statuses that mean the same to every visitor.
    fn lifetime_of(&self, key: &str, status: StatusCode) -> Option<Duration> {
        let uri: Uri =
            key.parse().ok().filter(|_| matches!(status.as_u16(), 200 | 203 | 204 | 301 | 308 | 404 | 410))?;
        let path = plain_path(uri.path())?;
        let covers = |prefix: &str| below(&path, prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        let (_, seconds) = self.settings.paths.iter().rfind(|(prefix, _)| covers(prefix))?;
        (*seconds > 0).then(|| Duration::from_secs(*seconds))
    }

    #[cfg_attr(not(test), expect(clippy::unused_self, reason = "tests plant a leak"))]
    pub(super) fn variant(&self, request: &HeaderMap, response: &HeaderMap) -> Result<Variant, Unstored> {
        #[cfg(test)]
        if self.leak == Some(Leak::IgnoresVary) {
            return Ok(Vec::new());
        }
        let names = response.get_all(header::VARY).iter().flat_map(|line| directives::elements(line.as_bytes()));
        let mut variant = Vec::new();
        for name in names {
            let name = HeaderName::from_bytes(name).ok().filter(|name| name != "*").ok_or(Unstored::Varies)?;
            if !NORMALISED.contains(&name.as_str()) {
                let value = selecting(request, &name).map(Cow::into_owned);
                variant.push((name, value));
            }
        }
        Ok(variant)
    }
}

/// A request field's lines as one value.
pub(super) fn selecting<'a>(request: &'a HeaderMap, name: &HeaderName) -> Option<Cow<'a, [u8]>> {
    let mut lines = request.get_all(name).iter().map(HeaderValue::as_bytes);
    let first = Cow::Borrowed(lines.next()?);
    Some(lines.fold(first, |joined, line| Cow::Owned([&joined[..], b", ", line].concat())))
}

/// The request that may fill the cache: a GET of `key` without the visitor's address or the app's cookies.
pub(super) fn anonymous(request: &Parts, key: &str, accepts_gzip: bool) -> Parts {
    let (mut fill, ()) = http::Request::new(()).into_parts();
    fill.uri = key.parse().unwrap_or_else(|_| request.uri.clone());
    fill.headers = request.headers.clone();
    // Another node may have written these, and the app must not put a forged one into a shared page.
    headers::remove_if(&mut fill.headers, |name| {
        let name = name.replace('_', "-");
        name.starts_with("x-forwarded") || matches!(&*name, "cookie" | "x-real-ip" | "forwarded")
    });
    fill.headers.extend(Wish::of(&request.headers).map(|wish| (header::COOKIE, wish.cookie())));
    let scheme = if key.starts_with("https:") { "https" } else { "http" };
    fill.headers.insert(headers::FORWARDED_PROTO, HeaderValue::from_static(scheme));
    if let Some(host) = fill.uri.authority().and_then(|authority| HeaderValue::from_str(authority.as_str()).ok()) {
        fill.headers.insert("x-forwarded-host", host.clone());
        fill.headers.insert(header::HOST, host);
    }
    let coding = if accepts_gzip { "gzip" } else { "identity" };
    fill.headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static(coding));
    fill
}

fn is_unusual(name: &HeaderName) -> bool {
    let text = name.as_str();
    let is_override = || OVERRIDES.contains(&&*text.replace('_', "-"));
    name == header::IF_MATCH || name == header::IF_UNMODIFIED_SINCE || (text.starts_with('x') && is_override())
}

/// Decoded, without its first slash. `None` if servers disagree on which prefix it is below.
fn plain_path(raw: &str) -> Option<Cow<'_, str>> {
    bocage_site::decode_path(raw).filter(|path| !path.contains('\\') && !path.contains("..;"))
}

fn below<'a>(path: &'a str, prefix: &str) -> Option<&'a str> {
    match prefix.strip_prefix('/') {
        Some(prefix) => path.strip_prefix(prefix),
        None => Some(""),
    }
}

/// Errs on the side of excluding: some servers ignore case, path parameters or a format's suffix.
fn is_excluded(path: &str, prefix: &str) -> bool {
    let (path, prefix) = (path.as_bytes(), prefix.trim_start_matches('/').as_bytes());
    let Some((start, rest)) = path.split_at_checked(prefix.len()) else { return false };
    prefix.is_empty() || (start.eq_ignore_ascii_case(prefix) && rest.first().is_none_or(|next| b"/;.".contains(next)))
}

/// Whether the name in `NAME=VALUE` matches one of `patterns`.
fn is_listed(patterns: &[String], pair: &[u8]) -> bool {
    let name = pair.split(|byte| *byte == b'=').next().unwrap_or_default();
    patterns.iter().any(|pattern| match pattern.as_bytes().split_last() {
        Some((b'*', stem)) => name.starts_with(stem),
        _ => name == pattern.as_bytes(),
    })
}
