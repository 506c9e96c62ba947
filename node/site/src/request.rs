//! Parsers for the parts of a request that select a representation.

use std::borrow::Cow;
use std::ops::Range;

use http_range_header::{SyntacticallyCorrectRange as Requested, parse_range_header};
use percent_encoding::percent_decode_str;

use crate::Encoding;

/// Each range can cost a chunk read, so a request with more gets the whole file.
const RANGES_MAX: usize = 16;

/// Decodes a URI's path, drops the leading slash and merges repeated ones. A trailing slash stays.
///
/// `None` if the path is not absolute, is not UTF-8, or has a NUL or a dot segment.
#[must_use]
pub fn decode_path(raw: &str) -> Option<Cow<'_, str>> {
    let path = percent_decode_str(raw.strip_prefix('/')?).decode_utf8().ok()?;
    if path.contains('\0') || path.split('/').any(|name| matches!(name, "." | "..")) {
        return None;
    }
    if path.starts_with('/') || path.contains("//") {
        return Some(path.split_inclusive('/').filter(|part| *part != "/").collect());
    }
    Some(path)
}

/// The weights in `Accept-Encoding`.
#[derive(Debug, Default)]
pub struct AcceptEncoding {
    gzip: Option<f32>,
    brotli: Option<f32>,
    identity: Option<f32>,
    any: Option<f32>,
}

impl AcceptEncoding {
    /// Parses the header's lines. A malformed weight counts as zero.
    pub fn parse<'a>(lines: impl IntoIterator<Item = &'a str>) -> Self {
        let mut accept = Self::default();
        for item in lines.into_iter().flat_map(|line| line.split(',')) {
            let (name, weight) = item.split_once(';').map_or((item, 1.0), |(name, rest)| (name, weight(rest)));
            let slot = match name.trim_ascii() {
                name if name.eq_ignore_ascii_case("gzip") || name.eq_ignore_ascii_case("x-gzip") => &mut accept.gzip,
                name if name.eq_ignore_ascii_case("br") => &mut accept.brotli,
                name if name.eq_ignore_ascii_case("identity") => &mut accept.identity,
                "*" => &mut accept.any,
                _ => continue,
            };
            *slot = Some(weight);
        }
        accept
    }

    /// From 0 (not acceptable) to 1. `None` is the identity coding, which comes last unless the client lists it.
    #[must_use]
    pub fn weight(&self, encoding: Option<Encoding>) -> f32 {
        match encoding {
            Some(Encoding::Gzip) => self.gzip.or(self.any).unwrap_or(0.0),
            Some(Encoding::Brotli) => self.brotli.or(self.any).unwrap_or(0.0),
            None => self.identity.or(self.any).unwrap_or(f32::MIN_POSITIVE),
        }
    }
}

fn weight(parameter: &str) -> f32 {
    let value = parameter.split_once('=').filter(|(name, _)| matches!(name.trim_ascii(), "q" | "Q"));
    value.and_then(|(_, value)| value.trim_ascii().parse().ok()).filter(|q| (0.0..=1.0).contains(q)).unwrap_or(0.0)
}

/// Whether a line of `If-Match` or `If-None-Match` covers `etag`, a strong tag without commas.
#[must_use]
pub fn lists_etag(line: &[u8], etag: &[u8], allow_weak: bool) -> bool {
    let mut tags = line.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
    line.trim_ascii() == b"*" || tags.any(|tag| tag == etag || (allow_weak && tag.strip_prefix(b"W/") == Some(etag)))
}

/// The satisfiable ranges of a `Range` header, which may be none. `None` if the header is to be ignored.
#[must_use]
pub fn parse_ranges(header: &str, size: u64) -> Option<Vec<Range<u64>>> {
    let parsed = parse_range_header(header).ok().filter(|parsed| size > 0 && parsed.len() <= RANGES_MAX)?;
    let ranges = parsed.into_ranges().into_iter().map(|range| match range {
        Requested::FromLast(length) => size.saturating_sub(length)..size,
        Requested::FromStart(first) => first..size,
        Requested::Indexed(first, last) => first..last.saturating_add(1).min(size),
    });
    let ranges: Vec<_> = ranges.filter(|range| !range.is_empty()).collect();
    // Overlapping ranges must not multiply the response.
    ranges.iter().try_fold(size, |left, range| left.checked_sub(range.end - range.start)).map(|_| ranges)
}
