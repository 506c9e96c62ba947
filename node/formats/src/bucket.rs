//! What a bucket's nodes report, and where its clients find it.

use serde::{Deserialize, Serialize};

/// The name under which an app reaches its bucket. Names below it work too.
pub const BUCKET_HOST: &str = "s3.bocage.internal";

/// Clients assume this region when none is set. Signatures for any other are accepted too.
pub const REGION: &str = "us-east-1";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Summary {
    pub bucket: String,
    pub created_ms: u64,
    /// Including old versions and delete markers.
    pub objects: u64,
    /// Including the parts of open uploads.
    pub bytes: u64,
    /// The rows of the whole cell that are in its memory.
    pub index_bytes: u64,
    pub index_limit_bytes: u64,
    /// The rows that have moved to disk, which have no limit of their own.
    #[serde(default)]
    pub index_disk_bytes: u64,
    /// `off`, `enabled` or `suspended`.
    pub versioning: String,
    /// By its policy or ACL. Single objects may be public regardless.
    pub public: bool,
    pub object_lock: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Snapshot {
    /// From the hash of its index, so it is the same on replicas that saw the same state.
    pub id: String,
    pub time_ms: u64,
    /// `None` until the replica has seen the bucket change.
    pub expires_ms: Option<u64>,
    /// Current versions, without delete markers.
    pub objects: u64,
    pub bytes: u64,
}

/// Whether S3 accepts the name, and it is one label of a hostname.
#[must_use]
pub fn is_dotless_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let has_dash_at_an_end = name.starts_with('-') || name.ends_with('-');
    (3..=63).contains(&name.len()) && name.bytes().all(is_allowed) && !has_dash_at_an_end && !name.starts_with("xn--")
}
