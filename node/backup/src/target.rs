//! Where a repository is, and the credentials for it.
use std::fmt;

use minicbor::{Decode, Encode};
use object_store::path::Path;
use reqwest::Url;

use crate::{Error, Result};

/// The CBOR encoding contains the secret access key. `Debug` and `Display` do not.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub struct Target {
    /// The service's, without the bucket.
    #[n(0)]
    endpoint: String,
    #[n(1)]
    pub(crate) region: String,
    #[n(2)]
    pub(crate) bucket: String,
    /// Has no slash at either end, and may be empty.
    #[n(3)]
    pub(crate) prefix: String,
    #[n(4)]
    pub(crate) key_id: String,
    #[n(5)]
    pub(crate) secret: String,
    #[n(6)]
    pub(crate) token: Option<String>,
    /// The endpoint with the bucket in its hostname, for virtual-hosted-style requests. A version that ignores this
    /// field sends path-style requests to `endpoint`, and so either reaches the same objects or fails.
    #[n(7)]
    hosted: Option<String>,
}

impl Target {
    /// Parses `s3://bucket/prefix`, and takes the rest from the `AWS_*` variables that `var` returns.
    pub fn from_env(url: &str, var: impl Fn(&str) -> Option<String>) -> Result<Self> {
        let first = |names: &[&str]| {
            names.iter().filter_map(|name| var(name)).map(|value| value.trim().to_owned()).find(|v| !v.is_empty())
        };
        let required = |name| first(&[name]).ok_or_else(|| Error::Target(format!("{name} is not set")));
        let Some((_, path)) = url.trim().split_once("://").filter(|(scheme, _)| scheme.eq_ignore_ascii_case("s3"))
        else {
            return Err(Error::Target("the URL does not start with s3://".into()));
        };
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        let region = first(&["AWS_REGION", "AWS_DEFAULT_REGION"]).unwrap_or_else(|| "us-east-1".into());
        let endpoint = match first(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"]) {
            Some(endpoint) if endpoint.contains("://") => endpoint,
            Some(host) => format!("https://{host}"),
            None => format!("https://s3.{region}.amazonaws.com"),
        };
        let target = Self {
            endpoint: normal_endpoint(&endpoint).unwrap_or_default(),
            region,
            bucket: bucket.into(),
            prefix: prefix.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/"),
            key_id: required("AWS_ACCESS_KEY_ID")?,
            secret: required("AWS_SECRET_ACCESS_KEY")?,
            token: first(&["AWS_SESSION_TOKEN"]),
            hosted: None,
        };
        target.check().map(|()| target)
    }

    /// The URL under which every request goes, without a final slash.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        self.hosted.as_ref().unwrap_or(&self.endpoint)
    }

    pub(crate) fn is_virtual_hosted(&self) -> bool {
        self.hosted.is_some()
    }

    pub(crate) fn bucket_url(&self) -> String {
        self.hosted.clone().unwrap_or_else(|| format!("{}/{}", self.endpoint, self.bucket))
    }

    /// What the keys of its objects start with: nothing, or the prefix and a slash.
    pub(crate) fn root(&self) -> String {
        if self.prefix.is_empty() { String::new() } else { format!("{}/", self.prefix) }
    }

    /// If the endpoint's path ends with the bucket, or its hostname starts with it: the target that this may mean.
    pub(crate) fn without_repeated_bucket(&self) -> Option<Self> {
        let (scheme, address) = self.endpoint.split_once("://").filter(|_| self.hosted.is_none())?;
        let corrected = if let Some(service) = address.strip_suffix(&format!("/{}", self.bucket)) {
            Self { endpoint: format!("{scheme}://{service}"), ..self.clone() }
        } else {
            let service = address.strip_prefix(&format!("{}.", self.bucket))?;
            Self { endpoint: format!("{scheme}://{service}"), hosted: Some(self.endpoint.clone()), ..self.clone() }
        };
        corrected.check().is_ok().then_some(corrected)
    }

    /// `None` if the endpoint is an IP address, or the bucket's name does not fit into a hostname.
    pub(crate) fn with_bucket_in_host(&self) -> Option<Self> {
        let (scheme, address) = self.endpoint.split_once("://").filter(|_| self.hosted.is_none())?;
        let hosted = Self { hosted: Some(format!("{scheme}://{}.{address}", self.bucket)), ..self.clone() };
        hosted.check().is_ok().then_some(hosted)
    }

    /// A decoded target comes from a tenant, and its parts go into URLs and headers.
    pub(crate) fn check(&self) -> Result<()> {
        let is_name = |text: &str| {
            text.len() < 256
                && text.starts_with(|c: char| c.is_ascii_alphanumeric())
                && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        };
        let is_endpoint = |url: &String| normal_endpoint(url).as_ref() == Some(url);
        let problem = if !is_name(&self.bucket) {
            "the bucket's name must consist of letters, digits, hyphens and dots"
        } else if !is_name(&self.region) {
            "AWS_REGION is not a region's name"
        } else if self.prefix.len() > 900 || !Path::parse(&self.prefix).is_ok_and(|path| path.as_ref() == self.prefix) {
            "the prefix is too long, or contains `.`, `..` or a control character"
        } else if !self.hosted.iter().chain([&self.endpoint]).all(is_endpoint) {
            "AWS_ENDPOINT_URL must be an http:// or https:// URL without a user or query"
        } else if !self.token.iter().chain([&self.key_id]).all(|text| text.chars().all(|c| c.is_ascii_graphic())) {
            "AWS_ACCESS_KEY_ID or AWS_SESSION_TOKEN contains a space or a special character"
        } else {
            return Ok(());
        };
        Err(Error::Target(problem.into()))
    }
}

/// `target` with the access key of `other`.
#[must_use]
pub fn with_credentials(target: &Target, other: Target) -> Target {
    Target { key_id: other.key_id, secret: other.secret, token: other.token, ..target.clone() }
}

#[must_use]
pub fn bucket_and_key_id(target: &Target) -> (&str, &str) {
    (&target.bucket, &target.key_id)
}

fn normal_endpoint(text: &str) -> Option<String> {
    let url = Url::parse(text).ok()?;
    let plain = matches!(url.scheme(), "http" | "https") && !url.as_str().contains(['@', '?', '#']);
    (plain && text.len() < 1024 && url.as_str().parse::<http::Uri>().is_ok())
        .then(|| url.as_str().trim_end_matches('/').into())
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}{}{}", self.bucket, if self.prefix.is_empty() { "" } else { "/" }, self.prefix)
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self} at {}", self.endpoint())
    }
}
