//! Reads what a response says about its own caching (RFC 9111, 5; RFC 5861; RFC 9213).

use std::time::{Duration, SystemTime};

use http::{HeaderMap, HeaderName, HeaderValue, header};

const CDN_CACHE_CONTROL: HeaderName = HeaderName::from_static("cdn-cache-control");

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Directives {
    /// `private` or `no-store`.
    pub(super) is_private: bool,
    pub(super) no_cache: bool,
    /// `must-revalidate` or `proxy-revalidate`.
    pub(super) must_revalidate: bool,
    pub(super) no_transform: bool,
    /// Like the next three, it is zero if its value is invalid, and the least if it is repeated.
    pub(super) max_age: Option<Duration>,
    pub(super) s_maxage: Option<Duration>,
    pub(super) stale_while_revalidate: Option<Duration>,
    pub(super) stale_if_error: Option<Duration>,
    /// They come from `CDN-Cache-Control`, which overrides `Expires` too.
    pub(super) is_targeted: bool,
    /// Some part is not as RFC 8941 wants it.
    is_unstructured: bool,
}

impl Directives {
    /// `CDN-Cache-Control` takes the place of `Cache-Control`, but never makes a private response public.
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let mut general = Self::parse(headers, header::CACHE_CONTROL);
        if !headers.contains_key(header::CACHE_CONTROL) {
            general.no_cache = Self::parse(headers, header::PRAGMA).no_cache;
        }
        let targeted = Self::parse(headers, CDN_CACHE_CONTROL);
        let is_private = general.is_private || targeted.is_private;
        if targeted.is_unstructured || headers.get_all(CDN_CACHE_CONTROL).iter().all(HeaderValue::is_empty) {
            return Self { is_private, ..general };
        }
        Self { is_private, no_transform: general.no_transform, is_targeted: true, ..targeted }
    }

    fn parse(headers: &HeaderMap, name: HeaderName) -> Self {
        let mut directives = Self::default();
        for line in headers.get_all(name) {
            elements(line.as_bytes()).for_each(|element| directives.add(element));
            // An unclosed quote must not hide these.
            let mut words = line.as_bytes().split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'-');
            directives.is_private |=
                words.any(|word| word.eq_ignore_ascii_case(b"private") || word.eq_ignore_ascii_case(b"no-store"));
        }
        directives
    }

    fn add(&mut self, element: &[u8]) {
        let mut parts = element.splitn(2, |byte| *byte == b'=');
        let name = parts.next().unwrap_or_default().trim_ascii();
        let value = parts.next().unwrap_or_default().trim_ascii();
        self.is_unstructured |= !name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_.*".contains(byte));
        let limit = match &name.to_ascii_lowercase()[..] {
            b"no-cache" => return self.no_cache = true,
            b"must-revalidate" | b"proxy-revalidate" => return self.must_revalidate = true,
            b"no-transform" => return self.no_transform = true,
            b"max-age" => &mut self.max_age,
            b"s-maxage" => &mut self.s_maxage,
            b"stale-while-revalidate" => &mut self.stale_while_revalidate,
            b"stale-if-error" => &mut self.stale_if_error,
            _ => return,
        };
        let unquoted = value.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")).unwrap_or(value);
        let given = seconds(unquoted).unwrap_or_default();
        *limit = Some(limit.map_or(given, |earlier| earlier.min(given)));
        self.is_unstructured |= seconds(value).is_none();
    }

    /// The lifetime that the response gives itself. `now` counts only if it has `Expires` and no `Date`.
    pub(super) fn lifetime(&self, headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
        if self.no_cache {
            return Some(Duration::ZERO);
        }
        self.s_maxage.or(self.max_age).or_else(|| {
            headers.get(header::EXPIRES).filter(|_| !self.is_targeted)?;
            let sent = date(headers, header::DATE).unwrap_or(now);
            let left = date(headers, header::EXPIRES).and_then(|expires| expires.duration_since(sent).ok());
            Some(left.unwrap_or_default())
        })
    }
}

/// The `Age` that an earlier cache or a read replica has stated. An invalid one counts as none.
pub(super) fn age(headers: &HeaderMap) -> Duration {
    let first = headers.get(header::AGE).and_then(|line| elements(line.as_bytes()).next());
    first.and_then(seconds).unwrap_or_default()
}

/// `None` if the field is missing, invalid or repeated.
pub(super) fn date(headers: &HeaderMap, name: HeaderName) -> Option<SystemTime> {
    let mut lines = headers.get_all(name).iter();
    let only = lines.next().filter(|_| lines.next().is_none())?;
    httpdate::parse_http_date(only.to_str().ok()?).ok()
}

/// Larger values count as the largest (RFC 9111, 1.2.2), so that no sum of a few overflows.
fn seconds(digits: &[u8]) -> Option<Duration> {
    let is_number = !digits.is_empty() && digits.iter().all(u8::is_ascii_digit);
    let append = |number: u32, digit: &u8| number.saturating_mul(10).saturating_add(u32::from(digit - b'0'));
    is_number.then(|| Duration::from_secs(digits.iter().fold(0, append).into()))
}

/// The elements of a list, in which a quoted string may contain commas.
pub(super) fn elements(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let separates = move |byte: &u8| {
        let was_escaped = std::mem::take(&mut is_escaped);
        match byte {
            b'\\' if is_quoted && !was_escaped => is_escaped = true,
            b'"' if !was_escaped => is_quoted = !is_quoted,
            _ => {}
        }
        *byte == b',' && !is_quoted
    };
    line.split(separates).map(<[u8]>::trim_ascii).filter(|element| !element.is_empty())
}

/// For the fuzzer: reads `bytes` as each field that the cache parses. Returns whether they give a lifetime.
#[must_use]
pub fn fuzz(bytes: &[u8]) -> bool {
    let Ok(value) = HeaderValue::from_bytes(bytes) else { return false };
    let lifetime = |name: HeaderName| {
        let headers = HeaderMap::from_iter([(name, value.clone())]);
        let directives = Directives::of(&headers);
        directives.lifetime(&headers, SystemTime::UNIX_EPOCH).map(|lifetime| lifetime + age(&headers))
    };
    let [general, ..] = [header::CACHE_CONTROL, CDN_CACHE_CONTROL, header::EXPIRES, header::AGE].map(lifetime);
    general.is_some()
}
