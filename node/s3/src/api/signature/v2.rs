//! AWS Signature Version 2, which boto3 still uses for presigned URLs by default.

use data_encoding::BASE64;
use ring::hmac;
use s3s::s3_error;

use super::{Keys, recent_date, secret};
use crate::{Result, api::request::Parsed, error::ensure};

/// What it may do. It does not cover newer subresources, so anyone could add one to a signed request.
pub(crate) const OPERATIONS: [&str; 17] = [
    "get_object",
    "head_object",
    "put_object",
    "copy_object",
    "delete_object",
    "delete_objects",
    "list_objects",
    "list_objects_v2",
    "create_multipart_upload",
    "upload_part",
    "complete_multipart_upload",
    "abort_multipart_upload",
    "list_buckets",
    "create_bucket",
    "head_bucket",
    "get_bucket_location",
    "delete_bucket",
];
/// The parameters that it covers, besides `response-*`.
const SUBRESOURCES: &str = "acl cors delete lifecycle location logging notification object-lock partNumber policy \
                            requestPayment restore tagging uploadId uploads versionId versioning versions website";

/// Returns the access key id.
pub(super) fn verify(request: &Parsed, keys: &Keys, now_ms: u64) -> Result<String> {
    let header = |name| request.header(name).unwrap_or_default();
    let (claim, date) = if let Some(claim) = header("authorization").strip_prefix("AWS ") {
        recent_date(request, now_ms)?;
        (claim.split_once(':'), if request.headers.contains_key("x-amz-date") { "" } else { header("date") })
    } else {
        let expires = request.parameter("Expires").unwrap_or_default();
        ensure!(expires.parse().is_ok_and(|it: u64| now_ms / 1_000 < it), AccessDenied, "Request has expired");
        (request.parameter("AWSAccessKeyId").zip(request.parameter("Signature")), expires)
    };
    let (id, signature) = claim.ok_or_else(|| s3_error!(InvalidArgument, "The signature is incomplete."))?;
    let mut text = format!("{}\n{}\n{}\n{date}\n", request.method, header("content-md5"), header("content-type"));
    for (name, value) in request.headers.iter().filter(|(name, _)| name.starts_with("x-amz-")) {
        text.extend([name, ":", value.trim(), "\n"]);
    }
    if request.is_virtual_host {
        text.extend(["/", &request.bucket]);
    }
    let (path, query) = (request.uri.path(), subresources(request));
    match check(keys, id, &format!("{text}{path}{query}"), signature) {
        // boto3 signs a slash after the bucket that it does not send.
        Err(_) if request.key.is_empty() && !path.ends_with('/') => {
            check(keys, id, &format!("{text}{path}/{query}"), signature)
        }
        result => result,
    }?;
    Ok(id.into())
}

fn subresources(request: &Parsed) -> String {
    let is_signed = |name: &str| name.starts_with("response-") || SUBRESOURCES.split(' ').any(|it| it == name);
    let (mut signed, mut text) =
        (request.query.iter().filter(|it| is_signed(&it.0)).collect::<Vec<_>>(), String::new());
    signed.sort();
    for (name, value) in signed {
        text.extend([if text.is_empty() { "?" } else { "&" }, name, if value.is_empty() { "" } else { "=" }, value]);
    }
    text
}

pub(crate) fn check(keys: &Keys, id: &str, text: &str, signature: &str) -> Result {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret(keys, id)?.as_bytes());
    super::check(&key, text, &BASE64.decode(signature.as_bytes()).unwrap_or_default())
}
