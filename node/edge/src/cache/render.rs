//! Answers a request from a page: its coding, conditions and range (RFC 9110, 12.5.3, 13 and 14).

use std::time::Instant;

use bocage_site::{AcceptEncoding, Encoding, parse_ranges};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header, request::Parts};

use super::{
    directives::{date, elements},
    page::{Page, Representation},
};
use crate::{Body, full};

pub(super) fn accepts_gzip(request: &HeaderMap) -> bool {
    let accepted = AcceptEncoding::parse(request.get_all(header::ACCEPT_ENCODING).iter().flat_map(HeaderValue::to_str));
    let weight = accepted.weight(Some(Encoding::Gzip));
    weight > 0.0 && weight >= accepted.weight(None)
}

impl Page {
    /// Whether it is this request's variant, in a coding that the client accepts.
    pub(super) fn fits(&self, request: &HeaderMap, accepts_gzip: bool) -> bool {
        self.has_variant_of(request) && self.select(accepts_gzip, true).is_some()
    }

    pub(super) fn render(&self, request: &Parts, accepts_gzip: bool, now: Instant) -> Response<Body> {
        let is_whole = self.status == StatusCode::OK;
        let range = request.headers.get(header::RANGE).filter(|_| is_whole && request.method == Method::GET);
        let chosen = self.select(accepts_gzip, range.is_none()).unwrap_or(&self.original);
        let mut fields = chosen.fields.clone();
        fields.insert(header::AGE, self.age(now).as_secs().into());
        if self.status.is_success() && chosen.is_known_to(&request.headers) {
            for name in [header::CONTENT_LENGTH, header::CONTENT_ENCODING, header::CONTENT_TYPE] {
                fields.remove(name);
            }
            return response(StatusCode::NOT_MODIFIED, fields, Bytes::new());
        }
        let size = chosen.body.len() as u64;
        let range = range.filter(|_| chosen.continues(&request.headers));
        match range.and_then(|range| parse_ranges(range.to_str().ok()?, size)).as_deref() {
            Some([]) => {
                let whole = HeaderValue::try_from(format!("bytes */{size}")).expect("it is ASCII");
                response(
                    StatusCode::RANGE_NOT_SATISFIABLE,
                    [(header::CONTENT_RANGE, whole)].into_iter().collect(),
                    Bytes::new(),
                )
            }
            Some([part]) => {
                let [start, end] =
                    [part.start, part.end].map(|offset| usize::try_from(offset).expect("it is in memory"));
                let span = HeaderValue::try_from(format!("bytes {start}-{}/{size}", end - 1)).expect("it is ASCII");
                fields.insert(header::CONTENT_RANGE, span);
                fields.insert(header::CONTENT_LENGTH, (end - start).into());
                response(StatusCode::PARTIAL_CONTENT, fields, chosen.body.slice(start..end))
            }
            _ if request.method == Method::HEAD => response(self.status, fields, Bytes::new()),
            // A server may ignore a request for several ranges.
            _ => response(self.status, fields, chosen.body.clone()),
        }
    }
}

impl Representation {
    fn tag(&self) -> Option<&[u8]> {
        self.fields.get(header::ETAG).map(HeaderValue::as_bytes)
    }

    /// Whether the client has it already. `If-None-Match` outranks `If-Modified-Since`.
    fn is_known_to(&self, request: &HeaderMap) -> bool {
        if request.contains_key(header::IF_NONE_MATCH) {
            let mut tags = request.get_all(header::IF_NONE_MATCH).iter().flat_map(|line| elements(line.as_bytes()));
            return tags.any(|tag| tag == b"*" || self.tag().is_some_and(|own| opaque(own) == opaque(tag)));
        }
        date(request, header::IF_MODIFIED_SINCE).is_some_and(|since| {
            let modified = date(&self.fields, header::LAST_MODIFIED).or_else(|| date(&self.fields, header::DATE));
            modified.is_some_and(|modified| modified <= since)
        })
    }

    /// Whether the part that the client has is of these bytes.
    fn continues(&self, request: &HeaderMap) -> bool {
        request.get(header::IF_RANGE).is_none_or(|validator| {
            let is_same_tag = self.tag().is_some_and(|own| own == validator.as_bytes() && !own.starts_with(b"W/"));
            is_same_tag || self.fields.get(header::LAST_MODIFIED) == Some(validator)
        })
    }
}

fn opaque(tag: &[u8]) -> &[u8] {
    tag.strip_prefix(b"W/").unwrap_or(tag)
}

fn response(status: StatusCode, fields: HeaderMap, body: Bytes) -> Response<Body> {
    let mut response = Response::new(full(body));
    (*response.status_mut(), *response.headers_mut()) = (status, fields);
    response
}
