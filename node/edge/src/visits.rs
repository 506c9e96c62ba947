//! The work of an access log that every logged request pays for.
//!
//! Generic code is optimised like the crate that uses it. The package optimises this crate for speed, and the daemon
//! and the API's types for size.

use bocage_api::visits::Visit;
use http::{HeaderMap, Request};

use crate::Body;

#[inline(never)]
#[must_use]
pub fn visit_of(request: &Request<Body>) -> Box<Visit> {
    Box::new(Visit::of(request))
}

/// Appends the entry as JSON.
#[inline(never)]
pub fn write_visit(visit: &Visit, bytes: &mut Vec<u8>) {
    serde_json::to_writer(bytes, visit).expect("it is plain JSON");
}

/// As HTTP/1.1 sends them.
#[inline(never)]
#[must_use]
pub fn header_bytes(headers: &HeaderMap) -> usize {
    const SEPARATORS: &str = ": \r\n";
    headers.iter().map(|(name, value)| name.as_str().len() + value.len() + SEPARATORS.len()).sum()
}
