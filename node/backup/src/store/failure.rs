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
    Rejected { status: u16, code: String, hint: String, region: Option<String> },
    #[error("with an invalid S3 response")]
    Malformed,
}

impl Failure {
    pub(super) fn of(error: &object_store::Error) -> Self {
        causes(error).find_map(|cause| cause.downcast_ref()).cloned().unwrap_or(Self::Malformed)
    }

    pub(super) fn silent(limit: Duration) -> Self {
        Self::Network(format!("no answer for {} s", limit.as_secs()))
    }

    pub(super) fn rejected(response: &reqwest::Response, body: &str) -> Self {
        let is_word =
            |text: &&str| text.len() < 64 && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        let code = element(body, "Code").filter(is_word).or(response.status().canonical_reason()).unwrap_or_default();
        let region = response.headers().get("x-amz-bucket-region").and_then(|value| value.to_str().ok());
        Self::Rejected {
            status: response.status().as_u16(),
            code: code.into(),
            hint: format!("{code} {}", element(body, "Message").unwrap_or_default()).to_lowercase(),
            region: region.or_else(|| element(body, "Region")).filter(is_word).map(String::from),
        }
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
            Self::Malformed => false,
        }
    }

    pub(super) fn explain(self, to: &Target, action: &'static str, name: &str) -> Error {
        let (target, endpoint, answer) = (to.to_string(), to.endpoint().to_owned(), self.to_string());
        if action == "write to" && self.is_full() {
            return Error::Full { target };
        }
        match self {
            Self::Network(reason) => Error::Unreachable { endpoint, reason },
            Self::Malformed => Error::Service { target, action, answer },
            Self::Rejected { status, code, region, .. } => match (status, code.as_str()) {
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

impl From<reqwest::Error> for Failure {
    fn from(error: reqwest::Error) -> Self {
        Self::Network(causes(&error.without_url()).last().map(ToString::to_string).unwrap_or_default())
    }
}

fn causes<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    successors(Some(error), |&error| error.source())
}

/// The text of the first element `name` in an error document, which need not be well formed.
pub(crate) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}
