//! A request's head. Signatures, access checks and `s3s` all work from this one reading of it.

use std::collections::BTreeMap;

use http::{Method, Uri, request::Parts};
use percent_encoding::percent_decode_str;
use s3s::s3_error;

use super::pairs;
use crate::Result;

/// The headers that an object stores as text.
pub(super) const CONTENT_HEADERS: [&str; 6] =
    ["content-type", "cache-control", "content-disposition", "content-encoding", "content-language", "expires"];
/// Prefixes after `x-amz-` of the headers that SDKs move into the query of a presigned URL.
const HOISTED: [&str; 13] = [
    "meta",
    "acl",
    "tagging",
    "object-lock-",
    "storage-class",
    "copy-source",
    "bypass-",
    "expected-",
    "server-side-encryption",
    "website-redirect",
    "grant-",
    "write-offset",
    "rename-source",
];

/// By lower-case name.
pub(super) type Headers = BTreeMap<String, String>;

#[derive(Clone, Default)]
pub(super) struct Parsed {
    pub(super) method: Method,
    /// As the client sent it.
    pub(super) uri: Uri,
    /// Empty if the request names none, like `key`.
    pub(super) bucket: String,
    pub(super) key: String,
    pub(super) is_virtual_host: bool,
    pub(super) query: Vec<(String, String)>,
    pub(super) headers: Headers,
    /// The access key id, once its signature is verified.
    pub(super) signer: Option<String>,
    pub(super) is_v2: bool,
}

impl Parsed {
    pub(super) fn of(parts: &Parts, host_bucket: Option<String>) -> Result<Self> {
        let path = percent_decode_str(parts.uri.path()).decode_utf8().unwrap_or_default();
        let path = path.strip_prefix('/').ok_or_else(|| s3_error!(InvalidURI, "The path is not valid UTF-8."))?;
        let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
        let mut headers = Headers::new();
        for name in parts.headers.keys() {
            let values: Vec<_> = parts.headers.get_all(name).iter().map(|it| decode(it.as_bytes())).collect();
            headers.insert(name.as_str().into(), values.join(","));
        }
        if let Some(authority) = parts.uri.authority() {
            headers.entry("host".into()).or_insert_with(|| authority.to_string());
        }
        Ok(Self {
            method: parts.method.clone(),
            uri: parts.uri.clone(),
            key: if host_bucket.is_some() { path } else { key }.into(),
            is_virtual_host: host_bucket.is_some(),
            bucket: host_bucket.unwrap_or_else(|| bucket.into()),
            query: pairs(parts.uri.query().unwrap_or_default()).collect(),
            headers,
            ..Self::default()
        })
    }

    /// An empty header counts as missing.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn parameter(&self, wanted: &str) -> Option<&str> {
        self.query.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
    }

    pub(super) fn has_any(&self, parameters: &[&str]) -> bool {
        self.query.iter().any(|(name, _)| parameters.contains(&name.as_str()))
    }

    /// Whether its body is an object's data, and not a document.
    pub(super) fn is_upload(&self) -> bool {
        self.method == Method::PUT
            && !self.key.is_empty()
            && !self.has_any(&["acl", "legal-hold", "retention", "tagging"])
    }

    /// Turns parameters into the headers that they stand for. `SigV2` would not cover content headers.
    pub(super) fn hoist(&mut self) {
        for (name, value) in &self.query {
            let name = name.to_ascii_lowercase();
            if is_among(&name, &HOISTED) || (!self.is_v2 && CONTENT_HEADERS.contains(&name.as_str())) {
                self.headers.insert(name, value.clone());
            }
        }
    }
}

pub(super) fn is_among(name: &str, prefixes: &[&str]) -> bool {
    name.strip_prefix("x-amz-").is_some_and(|rest| prefixes.iter().any(|prefix| rest.starts_with(prefix)))
}

/// Some HTTP libraries send Latin-1, although the SDK above them has signed UTF-8.
fn decode(value: &[u8]) -> String {
    str::from_utf8(value).map_or_else(|_| value.iter().copied().map(char::from).collect(), Into::into)
}
