//! Finds out which key signed a request.
//!
//! `s3s` can do this, but only for regions in lower case, and only together with its strict parsing of the headers.

pub(super) mod v4;
pub(super) mod v2;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use http::Request;
use ring::hmac;
use s3s::s3_error;
use time::{OffsetDateTime, format_description::well_known::Rfc2822};

use super::{Credential, form::Form, pairs, request::Parsed, text};
use crate::{
    Result,
    error::{self, ensure},
};

/// Between a signature's date and the node's clock, as in S3.
const SKEW_MS_MAX: u64 = 15 * 60_000;

pub(super) type Keys = BTreeMap<String, Credential>;

/// The key that a request claims to be signed with. For a POST form, call [`super::peek_form`] first.
pub fn access_key_id<B>(request: &Request<B>) -> Option<String> {
    let in_query = || {
        let mut parameters = pairs(request.uri().query()?);
        parameters.find(|(name, _)| name == "X-Amz-Credential" || name == "AWSAccessKeyId").map(|(_, value)| value)
    };
    let in_header =
        text(request.headers(), "authorization").and_then(|it| field(it, "Credential").or(it.strip_prefix("AWS ")));
    let in_form = || request.extensions().get::<Form>()?.credential().map(String::from);
    let credential = in_header.map(String::from).or_else(in_query).or_else(in_form)?;
    credential.split(['/', ':']).next().map(String::from)
}

/// Sets the request's signer, unless it is anonymous. Returns what verifies the chunks of its body.
pub(super) fn verify(request: &mut Parsed, keys: &Keys, now_ms: u64) -> Result<Option<v4::Chain>> {
    let authorization = request.header("authorization");
    if request.has_any(&["AWSAccessKeyId", "Signature"]) || authorization.is_some_and(|it| it.starts_with("AWS ")) {
        request.is_v2 = true;
        // These parameters are signed as headers.
        request.hoist();
        request.signer = Some(v2::verify(request, keys, now_ms)?);
        return Ok(None);
    }
    let is_signed = authorization.is_some() || request.has_any(&v4::IN_QUERY);
    let chain = is_signed.then(|| v4::verify(request, keys, now_ms)).transpose()?;
    request.signer = chain.as_ref().map(|it| it.key.id.clone());
    request.hoist();
    Ok(chain)
}

fn field<'a>(authorization: &'a str, name: &str) -> Option<&'a str> {
    authorization.split([' ', ',']).find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
}

fn secret<'a>(keys: &'a Keys, id: &str) -> Result<&'a str> {
    Ok(&keys.get(id).ok_or_else(error::unknown_key)?.secret)
}

/// In constant time.
fn check(key: &hmac::Key, text: &str, signature: &[u8]) -> Result {
    hmac::verify(key, text.as_bytes(), signature)
        .map_err(|_| s3_error!(SignatureDoesNotMatch, "The signature does not match. Check the secret key."))
}

/// The time of a request with an `Authorization` header.
fn recent_date(request: &Parsed, now_ms: u64) -> Result<OffsetDateTime> {
    let text = request.headers.get("x-amz-date").or(request.headers.get("date"));
    let date = text.and_then(|it| v4::parse_date(it).or_else(|| OffsetDateTime::parse(it, &Rfc2822).ok()));
    let date = date
        .filter(|it| it.unix_timestamp() >= 0)
        .ok_or_else(|| error::denied("The request needs a valid Date or x-amz-date."))?;
    ensure!(
        millis(date).abs_diff(now_ms) <= SKEW_MS_MAX,
        RequestTimeTooSkewed,
        "The request's time is over 15 minutes off."
    );
    Ok(date.to_offset(time::UtcOffset::UTC))
}

fn millis(date: OffsetDateTime) -> u64 {
    date.unix_timestamp().max(0).unsigned_abs() * 1_000
}

/// The input is a query, and then a header on each line.
pub(super) fn fuzz(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    let headers = text.lines().filter_map(|it| it.split_once(": ")).map(|(name, value)| (name.into(), value.into()));
    let query = pairs(text.lines().next().unwrap_or_default()).collect();
    let keys = [("BK".into(), Credential { secret: "secret".into(), bucket: None, read_only: false })].into();
    verify(&mut Parsed { query, headers: headers.collect(), ..Parsed::default() }, &keys, 0)
        .is_err_and(|error| *error.code() == s3s::S3ErrorCode::SignatureDoesNotMatch)
}
