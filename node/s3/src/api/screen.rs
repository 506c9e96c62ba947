//! Prepares a request for `s3s`: rejects what it would ignore, and hides what it would wrongly reject.

use futures::TryStreamExt as _;
use s3s::{dto, s3_error};

use super::{
    payload::Payload,
    query_string,
    request::{CONTENT_HEADERS, Parsed, is_among},
    url_encode,
};
use crate::{
    Result,
    checksum::{Algorithm, Checksum, Hasher},
    error::ensure,
};

/// An XML request, with room for 10,000 parts and their checksums.
const XML_BYTES_MAX: usize = 4 << 20;
/// Prefixes after `x-amz-`.
const UNSUPPORTED: &[&str] = &["grant-", "write-offset", "mfa", "rename-source"];
/// What `s3s` takes a write for when it does not know the subresource.
const FALLBACKS: [&str; 5] = ["put_object", "copy_object", "delete_object", "create_bucket", "delete_bucket"];

pub(super) fn check_supported(request: &Parsed) -> Result {
    for name in request.headers.keys() {
        ensure!(!is_among(name, UNSUPPORTED), NotImplemented, "{name} is not supported.");
        if let Some(algorithm) =
            name.strip_prefix("x-amz-checksum-").filter(|it| !["algorithm", "mode", "type"].contains(it))
        {
            Algorithm::parse(algorithm)?;
        }
    }
    Ok(())
}

/// S3 ignores unknown parameters. One without a value is probably a subresource, and must not overwrite the object.
pub(super) fn check_parameters(request: &Parsed, operation: &str) -> Result {
    for (name, value) in request.query.iter().filter(|_| FALLBACKS.contains(&operation)) {
        let is_harmless = match name.to_ascii_lowercase().as_str() {
            "versionid" => (operation, name.as_str()) == ("delete_object", "versionId"),
            "uploadid" | "partnumber" => false,
            name => !value.is_empty() || name.starts_with("x-") || CONTENT_HEADERS.contains(&name),
        };
        ensure!(is_harmless, NotImplemented, "The parameter {name:?} is not supported.");
    }
    Ok(())
}

pub(super) async fn read_document(request: &Parsed, mut payload: Payload) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while !request.method.is_safe()
        && let Some(piece) = payload.data.try_next().await?
    {
        bytes.extend_from_slice(&piece);
        ensure!(bytes.len() <= XML_BYTES_MAX, MaxMessageLengthExceeded, "The document exceeds {XML_BYTES_MAX} bytes.");
    }
    if bytes.is_empty() {
        return Ok(bytes);
    }
    // The checksum in a request that completes an upload is that of the object.
    let checksum = Checksum::of_headers(&request.headers).filter(|_| !request.has_any(&["uploadId"]));
    let mut hasher = Hasher::new(checksum.as_ref().map(|it| it.algorithm));
    hasher.update(&bytes);
    hasher.finish().verify(request.header("content-md5"), checksum.as_ref())?;
    // `s3s` drops these sections, which would turn a key or a prefix into another.
    ensure!(
        !String::from_utf8_lossy(&bytes).contains("<![CDATA["),
        NotImplemented,
        "Escape text instead of using CDATA."
    );
    Ok(bytes)
}

/// In path style and unsigned. Handlers take free text from [`Parsed`], because `s3s` accepts only ASCII.
pub(super) fn for_s3s(request: &Parsed, document: Vec<u8>) -> Result<s3s::HttpRequest> {
    let Parsed { method, bucket, key, query, headers, .. } = request;
    let path = if key.is_empty() { format!("/{bucket}") } else { format!("/{bucket}/{key}") };
    let query = query.iter().filter(|(name, _)| !name.ends_with("Signature") && !name.starts_with("response-"));
    let uri = format!("{}?{}", url_encode(&path), query_string(query.map(|it| (&it.0, &it.1))));
    let shown = headers.iter().filter(|(name, value)| match name.as_str() {
        // HTTP ignores a range or a date that it cannot parse, and S3 a range with several parts.
        "range" => dto::Range::parse(value).is_ok(),
        "if-modified-since" => dto::Timestamp::parse(dto::TimestampFormat::HttpDate, value).is_ok(),
        "x-amz-tagging"
        | "x-amz-website-redirect-location"
        | "if-match"
        | "if-none-match"
        | "x-amz-copy-source-if-match"
        | "x-amz-copy-source-if-none-match" => false,
        name => name.starts_with("x-amz-") || name.starts_with("if-"),
    });
    let head =
        shown.fold(http::Request::builder().method(method).uri(uri), |head, (name, value)| head.header(name, value));
    head.body(document.into()).map_err(|error| s3_error!(InvalidArgument, "The request is not valid HTTP: {error}."))
}
