//! AWS Signature Version 4, for any region.

use data_encoding::HEXLOWER;
use percent_encoding::percent_decode_str;
use ring::{
    digest::{Digest, SHA256, digest},
    hmac,
};
use s3s::s3_error;
use time::{OffsetDateTime, PrimitiveDateTime, format_description::BorrowedFormatItem, macros::format_description};

use super::{Keys, SKEW_MS_MAX, check, field, millis, recent_date, secret};
use crate::{
    Error, Result,
    api::{query_string, request::Parsed, url_encode},
    error::{self, ensure},
};

/// The lifetime of a presigned URL, as in S3.
const PRESIGNED_SECONDS_MAX: u64 = 7 * 86_400;
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const DATE: &[BorrowedFormatItem<'_>] = format_description!("[year][month][day]T[hour][minute][second]Z");
pub(crate) const IN_QUERY: [&str; 3] = ["X-Amz-Credential", "X-Amz-SignedHeaders", "X-Amz-Signature"];

/// A secret, narrowed to one day and region.
pub(crate) struct SigningKey {
    pub(crate) id: String,
    key: hmac::Key,
    /// The time and the scope, as two lines of each signed text.
    context: String,
}

/// The signatures of a streaming upload, each of which covers the one before.
pub(crate) struct Chain {
    pub(super) key: SigningKey,
    previous: String,
}

pub(super) fn verify(request: &Parsed, keys: &Keys, now_ms: u64) -> Result<Chain> {
    let (algorithm, fields, date, payload) = if request.has_any(&IN_QUERY) {
        let fields = IN_QUERY.map(|name| request.parameter(name));
        (request.parameter("X-Amz-Algorithm"), fields, unexpired_date(request, now_ms)?, Some("UNSIGNED-PAYLOAD"))
    } else {
        let header = request.header("authorization").unwrap_or_default();
        let fields = ["Credential", "SignedHeaders", "Signature"].map(|name| field(header, name));
        (header.split(' ').next(), fields, recent_date(request, now_ms)?, request.header("x-amz-content-sha256"))
    };
    let [Some(credential), Some(names), Some(signature)] = fields else { return Err(malformed()) };
    let payload = payload.ok_or_else(|| s3_error!(InvalidRequest, "The request needs x-amz-content-sha256."))?;
    let key = SigningKey::derive(keys, algorithm, credential, &date.format(DATE).map_err(|_| malformed())?)?;
    let (query, headers) = (canonical_query(request), canonical_headers(request, names)?);
    let check = |path: &str| {
        let canonical = format!("{}\n{path}\n{query}\n{headers}\n{payload}", request.method);
        key.check(&format!("{ALGORITHM}\n{}\n{}", key.context, sha256(&canonical)), signature)
    };
    // Some clients sign the path as they send it, with fewer escapes.
    let sent = request.uri.path();
    check(&url_encode(&percent_decode_str(sent).decode_utf8_lossy())).or_else(|_| check(sent))?;
    Ok(Chain { key, previous: signature.into() })
}

fn unexpired_date(request: &Parsed, now_ms: u64) -> Result<OffsetDateTime> {
    let date = request.parameter("X-Amz-Date").and_then(parse_date).ok_or_else(malformed)?;
    let seconds = request.parameter("X-Amz-Expires").and_then(|it| it.parse().ok());
    let seconds = (seconds.filter(|it| (1..=PRESIGNED_SECONDS_MAX).contains(it))).ok_or_else(|| {
        error::denied(format_args!("X-Amz-Expires must be from 1 to {PRESIGNED_SECONDS_MAX} seconds."))
    })?;
    ensure!(millis(date) <= now_ms + SKEW_MS_MAX, RequestTimeTooSkewed, "The request is not valid yet.");
    ensure!(now_ms <= millis(date) + seconds * 1_000, AccessDenied, "Request has expired");
    Ok(date)
}

fn canonical_query(request: &Parsed) -> String {
    let query = query_string(request.query.iter().filter(|it| it.0 != "X-Amz-Signature").map(|it| (&it.0, &it.1)));
    let mut pairs: Vec<_> = query.split('&').collect();
    pairs.sort_by_key(|pair| pair.split_once('='));
    pairs.join("&")
}

fn canonical_headers(request: &Parsed, names: &str) -> Result<String> {
    let mut names: Vec<_> = names.split(';').collect();
    names.sort_unstable();
    names.dedup();
    // Otherwise the holder of a presigned PUT could add `x-amz-copy-source` or `x-amz-acl`.
    for name in request.headers.keys().map(String::as_str).filter(|it| it.starts_with("x-amz-") || *it == "host") {
        let is_harmless = matches!(name, "x-amz-content-sha256" | "x-amz-date" | "x-amz-user-agent");
        ensure!(is_harmless || names.binary_search(&name).is_ok(), AccessDenied, "The header {name} is not signed.");
    }
    let line = |name: &&str| {
        // The edge removes these, but some clients sign them.
        let value = request.header(name).unwrap_or(match *name {
            "expect" => "100-continue",
            "transfer-encoding" => "chunked",
            "connection" => "keep-alive",
            _ => "",
        });
        format!("{name}:{}\n", value.split_whitespace().collect::<Vec<_>>().join(" "))
    };
    Ok(names.iter().map(line).collect::<String>() + "\n" + &names.join(";"))
}

impl SigningKey {
    pub(crate) fn derive(keys: &Keys, algorithm: Option<&str>, credential: &str, date: &str) -> Result<Self> {
        let (id, scope) = credential.split_once('/').filter(|_| algorithm == Some(ALGORITHM)).ok_or_else(malformed)?;
        let steps: Vec<_> = scope.split('/').collect();
        let [day, _, "s3", "aws4_request"] = steps[..] else { return Err(malformed()) };
        ensure!(date.get(..8) == Some(day), SignatureDoesNotMatch, "The credential is for another day.");
        let new = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
        let first = new(format!("AWS4{}", secret(keys, id)?).as_bytes());
        let key = steps.iter().fold(first, |key, step| new(hmac::sign(&key, step.as_bytes()).as_ref()));
        Ok(Self { id: id.into(), key, context: format!("{date}\n{scope}") })
    }

    pub(crate) fn check(&self, text: &str, signature: &str) -> Result {
        check(&self.key, text, &HEXLOWER.decode(signature.as_bytes()).unwrap_or_default())
    }
}

impl Chain {
    pub(crate) fn check_chunk(&mut self, data: Digest, signature: &str) -> Result {
        self.extend("PAYLOAD", &format!("{}\n{}", sha256(""), HEXLOWER.encode(data.as_ref())), signature)
    }

    pub(crate) fn check_trailers(&mut self, lines: &str, signature: &str) -> Result {
        self.extend("TRAILER", &sha256(lines), signature)
    }

    fn extend(&mut self, kind: &str, hashes: &str, signature: &str) -> Result {
        let previous = std::mem::replace(&mut self.previous, signature.into());
        self.key.check(&format!("{ALGORITHM}-{kind}\n{}\n{previous}\n{hashes}", self.key.context), signature)
    }
}

pub(super) fn parse_date(text: &str) -> Option<OffsetDateTime> {
    PrimitiveDateTime::parse(text, DATE).ok().map(PrimitiveDateTime::assume_utc)
}

fn sha256(text: &str) -> String {
    HEXLOWER.encode(digest(&SHA256, text.as_bytes()).as_ref())
}

fn malformed() -> Error {
    s3_error!(InvalidRequest, "The request has no complete {ALGORITHM} signature for the service s3.")
}
