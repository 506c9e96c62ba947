//! A stored response, with and without gzip, so that one request to the app serves every client.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant, SystemTime},
};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};

use super::rules::{self, Terms, Variant};
use crate::{compress, headers, sticky};

/// Charged for a page's bookkeeping, so that tiny pages cannot exceed the bound.
const PAGE_OVERHEAD_BYTES: usize = 1 << 10;
/// Charged for each field beside its text.
const FIELD_OVERHEAD_BYTES: usize = 128;

pub(super) struct Page {
    /// Unique in this process.
    pub(super) id: u64,
    pub(super) status: StatusCode,
    /// As the app sent it.
    pub(super) original: Representation,
    /// The original with gzip added or removed.
    pub(super) recoded: Option<Representation>,
    pub(super) variant: Variant,
    pub(super) terms: Terms,
    /// Its age at `arrived`.
    first_age: Duration,
    arrived: Instant,
}

pub(super) struct Representation {
    pub(super) fields: HeaderMap,
    pub(super) body: Bytes,
    is_gzip: bool,
}

/// The parts of a page.
pub(super) struct Draft {
    pub(super) status: StatusCode,
    pub(super) fields: HeaderMap,
    pub(super) body: Bytes,
    pub(super) recoded: Option<Bytes>,
    pub(super) variant: Variant,
    pub(super) terms: Terms,
    pub(super) age: Duration,
}

impl Page {
    pub(super) fn new(Draft { status, fields, body, recoded, variant, terms, age }: Draft, now: Instant) -> Self {
        static LAST_ID: AtomicU64 = AtomicU64::new(0);
        let mut fields = stored_fields(&fields);
        if recoded.is_some() {
            compress::vary(&mut fields);
        }
        let recoded = recoded.map(|body| Representation::new(status, recoded_fields(&fields), body));
        Self {
            id: LAST_ID.fetch_add(1, Relaxed),
            original: Representation::new(status, fields, body),
            status,
            recoded,
            variant,
            terms,
            first_age: age,
            arrived: now,
        }
    }

    pub(super) fn age(&self, now: Instant) -> Duration {
        self.first_age + now.saturating_duration_since(self.arrived)
    }

    pub(super) fn is_fresh(&self, now: Instant) -> bool {
        self.age(now) < self.terms.lifetime
    }

    pub(super) fn serves_while_revalidating(&self, now: Instant) -> bool {
        self.age(now) < self.terms.lifetime + self.terms.while_revalidating
    }

    pub(super) fn serves_on_error(&self, now: Instant) -> bool {
        self.age(now) < self.terms.lifetime + self.terms.on_error
    }

    pub(super) fn has_variant_of(&self, request: &HeaderMap) -> bool {
        self.variant.iter().all(|(name, value)| rules::selecting(request, name).as_deref() == value.as_deref())
    }

    /// `None` if it exists only with gzip, and the client does not accept that.
    pub(super) fn select(&self, accepts_gzip: bool, prefers_gzip: bool) -> Option<&Representation> {
        let acceptable = self.representations().filter(|it| accepts_gzip || !it.is_gzip);
        acceptable.min_by_key(|it| it.is_gzip != (accepts_gzip && prefers_gzip))
    }

    fn representations(&self) -> impl Iterator<Item = &Representation> {
        std::iter::once(&self.original).chain(&self.recoded)
    }

    pub(super) fn body_bytes(&self) -> usize {
        self.representations().map(|it| it.body.len()).sum()
    }

    pub(super) fn bytes(&self) -> usize {
        let fields = self.representations().flat_map(|it| &it.fields).map(|(name, value)| (name, value.len()));
        let variant = self.variant.iter().map(|(name, value)| (name, value.as_ref().map_or(0, Vec::len)));
        let sizes = fields.chain(variant).map(|(name, length)| name.as_str().len() + length + FIELD_OVERHEAD_BYTES);
        sizes.sum::<usize>() + self.body_bytes() + PAGE_OVERHEAD_BYTES
    }

    /// Asks the app whether this page is still right.
    pub(super) fn add_validators(&self, request: &mut HeaderMap) {
        for (own, condition) in
            [(header::ETAG, header::IF_NONE_MATCH), (header::LAST_MODIFIED, header::IF_MODIFIED_SINCE)]
        {
            if let Some(value) = self.original.fields.get(own) {
                request.insert(condition, value.clone());
            }
        }
    }

    /// Its fields after a 304 with `newer` (RFC 9111, 3.2). Those that describe the stored bytes stay.
    pub(super) fn updated_fields(&self, newer: &HeaderMap) -> HeaderMap {
        let stays = [header::CONTENT_LENGTH, header::CONTENT_ENCODING, header::CONTENT_RANGE, header::ETAG];
        let mut fields = self.original.fields.clone();
        fields.remove(header::DATE);
        for name in newer.keys().filter(|name| !stays.contains(name)) {
            fields.remove(name);
            fields.extend(newer.get_all(name).iter().map(|value| (name.clone(), value.clone())));
        }
        fields
    }
}

impl Representation {
    fn new(status: StatusCode, mut fields: HeaderMap, body: Bytes) -> Self {
        if status != StatusCode::NO_CONTENT {
            fields.insert(header::CONTENT_LENGTH, body.len().into());
        }
        // Room for `Age` and `Cache-Status`, which a copy then need not grow for.
        fields.reserve(2);
        Self { is_gzip: is_gzip(&fields), fields, body }
    }
}

pub(super) fn is_gzip(fields: &HeaderMap) -> bool {
    let mut codings = headers::list(fields, header::CONTENT_ENCODING);
    codings.next().is_some_and(|coding| coding.eq_ignore_ascii_case("gzip")) && codings.next().is_none()
}

/// Copies the values, because each of the originals keeps a connection's whole buffer alive.
fn stored_fields(fields: &HeaderMap) -> HeaderMap {
    let is_kept = |name: &HeaderName, value: &HeaderValue| {
        let is_sticky = name == header::SET_COOKIE && sticky::is_own(value.as_bytes());
        !is_sticky && name != header::AGE && !name.as_str().starts_with("proxy-auth")
    };
    let copy = |(name, value): (&HeaderName, &HeaderValue)| {
        Some((name.clone(), HeaderValue::from_bytes(value.as_bytes()).ok()?))
    };
    let mut stored: HeaderMap = fields.iter().filter(|(name, value)| is_kept(name, value)).filter_map(copy).collect();
    if !stored.contains_key(header::DATE)
        && let Ok(date) = httpdate::fmt_http_date(SystemTime::now()).try_into()
    {
        stored.insert(header::DATE, date);
    }
    stored
}

/// The bytes differ, so a strong tag becomes weak.
fn recoded_fields(original: &HeaderMap) -> HeaderMap {
    let mut fields = original.clone();
    if fields.remove(header::CONTENT_ENCODING).is_none() {
        fields.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        fields.remove(header::ACCEPT_RANGES);
    }
    let strong = original.get(header::ETAG).map(HeaderValue::as_bytes).filter(|tag| !tag.starts_with(b"W/"));
    if let Some(weak) = strong.and_then(|tag| HeaderValue::try_from([b"W/", tag].concat()).ok()) {
        fields.insert(header::ETAG, weak);
    }
    fields
}
