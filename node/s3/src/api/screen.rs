//! Checks that S3 makes and `s3s` does not: unsigned headers, unsupported features and the checksums of XML bodies.

use data_encoding::HEXLOWER;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, request::Parts};
use http_body_util::BodyExt as _;
use s3s::{
    crypto::{Checksum as _, Sha256},
    s3_error,
};

use super::{Body, form::Form, pairs, set, text};
use crate::{
    Error, Result,
    checksum::{Algorithm, Checksum, Hasher},
    error::{self, ensure},
};

/// An XML request, with room for 10,000 parts and their checksums.
pub(super) const XML_BYTES_MAX: usize = 4 << 20;
/// The lifetime of a presigned URL, as in S3.
const PRESIGNED_SECONDS_MAX: u64 = 7 * 86_400;

const WITH_DOCUMENT: [&str; 10] =
    ["acl", "cors", "delete", "legal-hold", "lifecycle", "object-lock", "policy", "retention", "tagging", "versioning"];
/// Prefixes after `x-amz-`, like the next.
const UNSUPPORTED: [&str; 7] = [
    "server-side-encryption",
    "copy-source-server-side",
    "grant-",
    "website-redirect",
    "write-offset",
    "mfa",
    "rename-source",
];
/// Headers that SDKs move into the query of a presigned URL.
const HOISTED: [&str; 8] =
    ["meta", "acl", "tagging", "object-lock-", "storage-class", "copy-source", "bypass-", "expected-"];

/// The key that a request claims to be signed with. For a POST form, call [`super::peek_form`] first.
pub fn access_key_id<B>(request: &Request<B>) -> Option<String> {
    let in_query = || {
        let mut parameters = pairs(request.uri().query()?);
        parameters.find(|(name, _)| name == "X-Amz-Credential" || name == "AWSAccessKeyId").map(|(_, value)| value)
    };
    let in_header = authorization(request.headers(), "Credential=")
        .or_else(|| text(request.headers(), "authorization")?.strip_prefix("AWS "));
    let credential =
        in_header.map(String::from).or_else(in_query).or_else(|| request.extensions().get::<Form>()?.key_id.clone())?;
    credential.split(['/', ':']).next().map(String::from)
}

fn authorization<'a>(headers: &'a HeaderMap, field: &str) -> Option<&'a str> {
    text(headers, "authorization")?.split([' ', ',']).find_map(|part| part.strip_prefix(field))
}

fn is_among(name: &str, prefixes: &[&str]) -> bool {
    name.strip_prefix("x-amz-").is_some_and(|rest| prefixes.iter().any(|prefix| rest.starts_with(prefix)))
}

pub(super) async fn screen(request: Request<Body>) -> Result<Request<Body>> {
    let (mut parts, mut body) = request.into_parts();
    let query: Vec<_> = pairs(parts.uri.query().unwrap_or_default()).collect();
    check_signed(&mut parts.headers, &query)?;
    for (name, value) in &query {
        if let Ok(name) = HeaderName::try_from(name)
            && (is_among(name.as_str(), &HOISTED) || is_among(name.as_str(), &UNSUPPORTED))
        {
            let value =
                HeaderValue::from_str(value).map_err(|_| s3_error!(InvalidArgument, "Invalid value of {name}."))?;
            let full = |_| s3_error!(InvalidArgument, "The query has too many parameters.");
            parts.headers.try_insert(name, value).map_err(full)?;
        }
    }
    check_supported(&parts)?;
    let has = |wanted: &str| query.iter().any(|(name, _)| name == wanted);
    let completes = parts.method == Method::POST && has("uploadId");
    if completes || (!parts.method.is_safe() && WITH_DOCUMENT.into_iter().any(has)) {
        body = check_document(&parts.headers, body, completes).await?;
    }
    // HTTP ignores a range that it cannot parse, and S3 one with several parts.
    if text(&parts.headers, "range").is_some_and(|range| s3s::dto::Range::parse(range).is_err()) {
        let is_signed = authorization(&parts.headers, "SignedHeaders=").is_some_and(|names| names.contains("range"));
        ensure!(!is_signed, InvalidArgument, "The Range header must be one valid range of bytes.");
        parts.headers.remove("range");
    }
    Ok(Request::from_parts(parts, body))
}

/// Without this, the holder of a presigned PUT could add `x-amz-copy-source` or `x-amz-acl`.
fn check_signed(headers: &mut HeaderMap, query: &[(String, String)]) -> Result {
    let parameter = |wanted| query.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str());
    // `s3s` would accept such a signature at any later date.
    let is_v2 = text(headers, "authorization").is_some_and(|it| it.starts_with("AWS "));
    ensure!(
        !is_v2,
        InvalidRequest,
        "The authorization mechanism you have provided is not supported. Use AWS4-HMAC-SHA256."
    );
    let is_timely = parameter("X-Amz-Expires")
        .is_none_or(|it| it.parse().is_ok_and(|it| (1..=PRESIGNED_SECONDS_MAX).contains(&it)));
    ensure!(is_timely, AccessDenied, "X-Amz-Expires must be from 1 to {PRESIGNED_SECONDS_MAX} seconds.");
    let signed = match parameter("X-Amz-Signature") {
        Some(_) => parameter("X-Amz-SignedHeaders"),
        None if headers.contains_key("authorization") => authorization(headers, "SignedHeaders="),
        None => return Ok(()),
    };
    let signed = signed.unwrap_or_default().to_owned();
    let is_signed = |name: &str| signed.split(';').any(|it| it == name);
    for name in headers.keys().map(HeaderName::as_str).filter(|name| name.starts_with("x-amz-")) {
        let is_harmless = matches!(name, "x-amz-content-sha256" | "x-amz-date" | "x-amz-user-agent");
        ensure!(is_harmless || is_signed(name), AccessDenied, "The header {name} is not signed.");
    }
    // The edge has removed these, but some clients sign them.
    for (name, value) in [("expect", "100-continue"), ("transfer-encoding", "chunked")] {
        if is_signed(name) && !headers.contains_key(name) {
            set(headers, name, value);
        }
    }
    Ok(())
}

fn check_supported(parts: &Parts) -> Result {
    let fields = parts.extensions.get::<Form>().into_iter().flat_map(|form| &form.fields).map(String::as_str);
    for name in parts.headers.keys().map(HeaderName::as_str).chain(fields) {
        ensure!(!is_among(name, &UNSUPPORTED), NotImplemented, "{name} is not supported.");
        if let Some(algorithm) =
            name.strip_prefix("x-amz-checksum-").filter(|it| !["algorithm", "mode", "type"].contains(it))
        {
            Algorithm::parse(algorithm)?;
        }
    }
    Ok(())
}

/// The checksum header of a request that `completes` an upload is that of the object.
async fn check_document(headers: &HeaderMap, mut body: Body, completes: bool) -> Result<Body> {
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        bytes.extend_from_slice(&frame.map_err(|_| incomplete())?.into_data().unwrap_or_default());
        ensure!(bytes.len() <= XML_BYTES_MAX, MaxMessageLengthExceeded, "The document exceeds {XML_BYTES_MAX} bytes.");
    }
    if text(headers, "x-amz-content-sha256")
        .is_some_and(|it| it.len() == 64 && it != HEXLOWER.encode(&Sha256::checksum(&bytes)))
    {
        return Err(wrong_sha256());
    }
    let checksum = Checksum::of_headers(headers).filter(|_| !completes);
    let mut hasher = Hasher::new(checksum.as_ref().map(|it| it.algorithm));
    hasher.update(&bytes);
    hasher.finish().verify(text(headers, "content-md5"), checksum.as_ref())?;
    // `s3s` drops these sections, which would turn a key or a prefix into another.
    ensure!(
        !String::from_utf8_lossy(&bytes).contains("<![CDATA["),
        NotImplemented,
        "Escape text instead of using CDATA."
    );
    Ok(Body::new(s3s::Body::from(bytes)))
}

pub(super) fn incomplete() -> Error {
    s3_error!(IncompleteBody, "The body does not have the length that the request announced.")
}

pub(super) fn wrong_sha256() -> Error {
    error::custom(StatusCode::BAD_REQUEST, "XAmzContentSHA256Mismatch", "x-amz-content-sha256 does not match the body.")
}
