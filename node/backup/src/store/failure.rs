//! Turns the ways in which S3 services fail into an [`Error`].
use std::{error::Error as StdError, iter::successors, time::Duration};

use crate::{
    Error, Target,
    error::{MISSING, WRONG_SIZE},
};

#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum Failure {
    #[error("{0}")]
    Network(String),
    /// `hint` is the code and message in lower case. It is never shown, because it may quote credentials.
    #[error("{status} {code}")]
    Rejected { status: u16, code: String, hint: String, region: Option<String>, class: Option<String> },
    #[error("with an invalid S3 response")]
    Malformed,
    /// A request for a listing was taken for another request.
    #[error("with something other than a list of objects")]
    NotABucket,
}

/// The error codes of Alibaba OSS, Tencent COS, Huawei OBS and Volcengine TOS for a bucket in the path, and the words
/// with which other services may explain theirs.
const PATH_STYLE_HINTS: [&str; 8] = [
    "secondleveldomainforbidden",
    "pathstyle",
    "virtualhost",
    "invalidpathaccess",
    "path style",
    "path-style",
    "virtual host",
    "virtual-host",
];

impl Failure {
    pub(super) fn silent(limit: Duration) -> Self {
        Self::Network(format!("no answer for {} s", limit.as_secs()))
    }

    pub(super) fn rejected(response: &reqwest::Response, body: &str) -> Self {
        let word = |name| element(body, name).filter(|text| is_word(text));
        let header = |name| response.headers().get(name)?.to_str().ok().filter(|text| is_word(text));
        let code = word("Code").or(response.status().canonical_reason()).unwrap_or_default();
        Self::Rejected {
            status: response.status().as_u16(),
            code: code.into(),
            hint: format!("{code} {}", element(body, "Message").unwrap_or_default()).to_lowercase(),
            region: header("x-amz-bucket-region").or_else(|| word("Region")).map(String::from),
            class: word("StorageClass").or_else(|| header("x-amz-storage-class")).map(String::from),
        }
    }

    pub(super) fn has_code(&self, expected: &str) -> bool {
        matches!(self, Self::Rejected { code, .. } if code == expected)
    }

    fn mentions(&self, words: &[&str]) -> bool {
        matches!(self, Self::Rejected { hint, .. } if words.iter().any(|word| hint.contains(word)))
    }

    fn is_full(&self) -> bool {
        match self {
            Self::Rejected { status: 507, .. } => true,
            Self::Rejected { status: 404 | 429, .. } => false,
            _ => self.mentions(&["quota", "storagefull", "no space left", "cap exceeded"]),
        }
    }

    pub(super) fn demands_checksum(&self) -> bool {
        self.mentions(&["content-md5"])
    }

    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Network(_) => true,
            Self::Rejected { status: 408 | 429 | 500 | 502..=504, .. } => !self.is_full(),
            Self::Rejected { code, .. } => code == "RequestTimeout",
            Self::Malformed | Self::NotABucket => false,
        }
    }

    pub(super) fn explain(self, to: &Target, action: &'static str, name: &str) -> Error {
        let (target, endpoint, answer) = (to.to_string(), to.endpoint().to_owned(), self.to_string());
        if action == "write to" && self.is_full() {
            return Error::Full { target };
        }
        let is_path_style = !to.is_virtual_hosted() && self.mentions(&PATH_STYLE_HINTS);
        match self {
            Self::Network(reason) => Error::Unreachable { endpoint, reason },
            Self::Malformed => Error::Service { target, action, answer },
            Self::NotABucket => Error::NotABucket { bucket: to.bucket.clone(), endpoint },
            Self::Rejected { status, code, region, class, .. } => match (status, code.as_str()) {
                _ if is_path_style => Error::PathStyle { bucket: to.bucket.clone(), endpoint, code },
                (_, "InvalidObjectState") => Error::Archived { object: name.into(), class },
                (_, "NoSuchBucket") => Error::NoBucket { bucket: to.bucket.clone(), endpoint },
                (_, "AuthorizationHeaderMalformed" | "PermanentRedirect" | "InvalidRegion")
                    if region.as_ref() != Some(&to.region) =>
                {
                    Error::WrongRegion { target, region: to.region.clone(), expected: region }
                }
                (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") if code != "RequestTimeTooSkewed" => {
                    Error::Denied { target, action, code }
                }
                (404, "NoSuchKey") => Error::damaged(name, MISSING),
                // This is all that SeaweedFS says about a bucket that is over its quota.
                (500, _) if action == "write to" => {
                    Error::Service { target, action, answer: format!("{answer}, and may be full") }
                }
                (416, _) => Error::damaged(name, WRONG_SIZE),
                _ => Error::Service { target, action, answer },
            },
        }
    }
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Self {
        causes(&error).find_map(|cause| cause.downcast_ref()).cloned().unwrap_or(Self::Malformed)
    }
}

impl From<reqwest::Error> for Failure {
    fn from(error: reqwest::Error) -> Self {
        Self::Network(causes(&error.without_url()).last().map(ToString::to_string).unwrap_or_default())
    }
}

fn causes<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    successors(Some(error), |&error| error.source())
}

/// Whether text from the service is safe to show.
pub(crate) fn is_word(text: &str) -> bool {
    text.len() < 64 && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
}

/// The text of the first element `name` in an error document, which need not be well formed.
pub(crate) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}
