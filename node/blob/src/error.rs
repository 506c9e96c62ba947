//! Errors. Each message includes its cause, because it may travel to a peer as text.

use std::io;
use std::path::{Path, PathBuf};

use crate::{Hash, STALL_MAX};

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Malformed or oversized input. Repeating the call does not help.
    #[error("invalid {what}: {reason}")]
    Invalid { what: &'static str, reason: String },
    #[error("the content takes {size_bytes} bytes, but at most {size_bytes_max} were announced")]
    TooLarge { size_bytes: u64, size_bytes_max: u64 },
    #[error("{} changed while it was being read\nWait until nothing writes to it, then try again.", .0.display())]
    Changed(PathBuf),
    #[error("tree {0} is not stored on this node\nUpload it again.")]
    UnknownTree(Hash),
    #[error("tree {root} has no file {path:?}")]
    UnknownFile { root: Hash, path: String },
    #[error("tree {root} still lacks {missing} of its chunks\nResume the upload.")]
    Incomplete { root: Hash, missing: usize },
    /// The chunk is corrupt or absent. The next pull or upload of its tree restores it.
    #[error("chunk {0} is corrupt or missing on this node\nFetch it from another node, or deploy again.")]
    Damaged(Hash),
    #[error(
        "the {scope} storage quota of {} is exceeded: {} more needed, {} free\n\
         Delete apps that are no longer needed, or ask the node's operator to raise the quota.",
        size(*.limit_bytes), size(*.needed_bytes), size(*.free_bytes)
    )]
    Quota { scope: &'static str, limit_bytes: u64, needed_bytes: u64, free_bytes: u64 },
    #[error(
        "the node's disk is full: {} more needed, {} free\nAsk the node's operator to free disk space.",
        size(*.needed_bytes), size(*.free_bytes)
    )]
    DiskFull { needed_bytes: u64, free_bytes: u64 },
    #[error("cannot {action} {}: {cause}", .path.display())]
    Io { action: &'static str, path: PathBuf, cause: io::Error },
    #[error("the blob index failed: {0}")]
    Index(Box<redb::Error>),
    #[error("the transfer was interrupted: {0}")]
    Interrupted(io::Error),
    #[error("the transfer made no progress for {} s", STALL_MAX.as_secs())]
    Stalled,
    /// The other end of a transfer failed, and sent this reason.
    #[error("the peer reported: {0}")]
    Peer(String),
}

impl Error {
    /// Whether pulling the tree again would repair the failure.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged(_))
    }

    pub(crate) fn invalid(what: &'static str, reason: impl Into<String>) -> Self {
        Self::Invalid { what, reason: reason.into() }
    }

    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |cause| Self::Io { action, path: path.to_owned(), cause }
    }

    pub(crate) fn index(cause: impl Into<redb::Error>) -> Self {
        Self::Index(Box::new(cause.into()))
    }
}

/// The original is available through [`io::Error::downcast`].
impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let kind = match &error {
            Error::UnknownTree(_) | Error::UnknownFile { .. } => io::ErrorKind::NotFound,
            Error::Damaged(_) => io::ErrorKind::InvalidData,
            Error::Quota { .. } => io::ErrorKind::QuotaExceeded,
            Error::DiskFull { .. } => io::ErrorKind::StorageFull,
            _ => io::ErrorKind::Other,
        };
        Self::new(kind, error)
    }
}

fn size(bytes: u64) -> String {
    match [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")].into_iter().find(|(unit, _)| bytes >= *unit) {
        Some((unit, name)) => format!("{}.{} {name}", bytes / unit, bytes % unit * 10 / unit),
        None => format!("{bytes} bytes"),
    }
}
