//! What failed and where, in one line without secrets, and what to do about it.
use std::io;

pub type Result<T, E = Error> = std::result::Result<T, E>;

pub(crate) const MISSING: &str = "is missing";
pub(crate) const ALTERED: &str = "was altered or belongs elsewhere";
pub(crate) const WRONG_SIZE: &str = "is truncated or has the wrong size";

/// No error leaves a partial entry listed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error("invalid backup target: {0}")]
    Target(String),
    #[error("cannot reach {endpoint}: {reason}")]
    Unreachable { endpoint: String, reason: String },
    #[error("cannot {action} {target}: access denied ({code})")]
    Denied { target: String, action: &'static str, code: String },
    #[error(
        "{target} is not in region {region}{}",
        expected.as_ref().map_or(String::new(), |r| format!(" but in {r}"))
    )]
    WrongRegion { target: String, region: String, expected: Option<String> },
    #[error("bucket {bucket} does not exist at {endpoint}")]
    NoBucket { bucket: String, endpoint: String },
    #[error("{target} is full or over its quota")]
    Full { target: String },
    #[error("cannot {action} {target}: the service answered {answer}")]
    Service { target: String, action: &'static str, answer: String },
    #[error("there is no backup repository at {target}")]
    NoRepository { target: String },
    #[error("wrong key: the backups at {target} are encrypted to another key")]
    WrongKey { target: String },
    #[error("the backup repository at {target} is not signed by this tenant")]
    Untrusted { target: String },
    /// `object` is relative to the target's prefix.
    #[error("the backup repository is damaged: {object} {problem}")]
    Damaged { object: String, problem: &'static str },
    #[error("{object} has backup format {format}, and this version reads format 1")]
    NewerFormat { object: String, format: u8 },
    #[error("cannot read {stream} to back it up: {reason}")]
    Source { stream: String, reason: String },
    #[error("backup {entry} does not contain {stream}")]
    NoStream { entry: String, stream: String },
    #[error("interrupted: {0}")]
    Interrupted(&'static str),
    /// The caller passed something that a repository cannot hold.
    #[error("{0}")]
    Invalid(String),
    #[error("{endpoint} does not list bucket {bucket} as expected, and may already name a bucket")]
    NotABucket { bucket: String, endpoint: String },
    #[error("{endpoint} rejects path-style requests ({code}), and needs bucket {bucket} in the hostname")]
    PathStyle { bucket: String, endpoint: String, code: String },
    /// `object` is relative to the target's prefix.
    #[error(
        "{object} cannot be read, because it is archived{}",
        class.as_ref().map_or(String::new(), |class| format!(" in storage class {class}"))
    )]
    Archived { object: String, class: Option<String> },
}

impl Error {
    /// What to do, in full sentences.
    #[must_use]
    pub fn advice(&self) -> &'static str {
        match self {
            Self::Target(_) => {
                "Use s3://BUCKET/PREFIX, and set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and, \
                 for a service other than AWS, AWS_ENDPOINT_URL."
            }
            Self::Unreachable { .. } => "Check AWS_ENDPOINT_URL, the network, and that the service is running.",
            Self::Denied { .. } => {
                "Check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and the key's permissions on the bucket."
            }
            Self::WrongRegion { .. } => "Set AWS_REGION to the bucket's region.",
            Self::NoBucket { .. } => "Create the bucket, or check its name and AWS_ENDPOINT_URL.",
            Self::Full { .. } => "Raise the bucket's quota, add space, or prune old backups.",
            Self::Service { .. } => {
                "Check the service's free space, quota and logs, AWS_ENDPOINT_URL, and this machine's clock."
            }
            Self::NoRepository { .. } => "Check the bucket, the prefix and AWS_ENDPOINT_URL.",
            Self::WrongKey { .. } => "Use the tenant key that set up these backups, or enough of its recovery keys.",
            Self::Untrusted { .. } => {
                "Check the tenant key. If it is right, the repository was replaced: do not use it."
            }
            Self::Damaged { object, .. } if object.starts_with("keys") => {
                "Put keys/ back from a copy or an earlier version, or start new backups under another prefix."
            }
            Self::Damaged { .. } => {
                "Verify the backups and restore an intact one. If the app still runs, make a full backup."
            }
            Self::NewerFormat { .. } => "Upgrade Bocage.",
            Self::Source { .. } | Self::Interrupted(_) => "Try again.",
            Self::NoStream { .. } => "Check the name, or choose another backup.",
            Self::Invalid(_) => "Correct the input and try again.",
            Self::NotABucket { .. } => {
                "Set AWS_ENDPOINT_URL to the service's URL without a bucket or a path, and name the bucket in \
                 s3://BUCKET/PREFIX."
            }
            Self::PathStyle { .. } => {
                "Set AWS_ENDPOINT_URL to the service's hostname, not an IP address, and use a bucket whose name is in \
                 lower case. If a node reports this, run `bocage backups set` again."
            }
            Self::Archived { object, .. } if object.starts_with("keys") => {
                "Remove the lifecycle rule that archives it. Then restore it (aws s3api restore-object), and copy it \
                 onto itself with storage class STANDARD."
            }
            Self::Archived { .. } => {
                "Restore the archived objects (aws s3api restore-object), and try again once the service has done so. \
                 Remove the lifecycle rule that archives them."
            }
        }
    }

    /// The repository's error inside `error`, however deeply it is wrapped.
    #[must_use]
    pub fn find<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a Self> {
        match error.downcast_ref::<io::Error>() {
            Some(error) => Self::find(error.get_ref()?),
            None => error.downcast_ref().or_else(|| Self::find(error.source()?)),
        }
    }

    pub(crate) fn damaged(object: impl std::fmt::Display, problem: &'static str) -> Self {
        Self::Damaged { object: object.to_string(), problem }
    }

    /// Whether one object is at fault, as opposed to the service.
    pub(crate) fn is_unreadable(&self) -> bool {
        matches!(self, Self::Damaged { .. } | Self::NewerFormat { .. } | Self::Archived { .. })
    }

    pub(crate) fn is_missing(&self) -> bool {
        matches!(self, Self::Damaged { problem: MISSING, .. })
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        Self::other(error)
    }
}
