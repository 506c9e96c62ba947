//! A cell's buckets as one tar archive, with every version and setting. `docs/reference/exports.md` has the format.

mod export;
mod import;

use std::{collections::BTreeMap, io};

use bocage_formats::missing::{END, Missing, RECORD_BYTES_MAX};
use serde::{Deserialize, Serialize};

use crate::{
    Error,
    checksum::Checksum,
    model::{Attributes, Document},
};

pub use self::{export::Export, import::import};

/// For a bucket whose index has that format. Others are written as 1, which older nodes import.
const FORMAT: u32 = 2;

/// The JSON entries of an archive.
#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum Record {
    /// Followed by the bucket's versions: by key, and then oldest first.
    Bucket(Settings),
    /// Followed by its content, unless it is a delete marker.
    Version(Version),
    /// Versions that do not know the field ignore it.
    End {
        #[serde(default, skip_serializing_if = "Missing::is_empty")]
        missing: Missing,
    },
}

#[derive(Serialize, Deserialize)]
struct Settings {
    format: u32,
    name: String,
    versioning: Option<bool>,
    is_public: bool,
    documents: BTreeMap<Document, String>,
}

#[derive(Serialize, Deserialize)]
struct Version {
    key: String,
    /// Of the content in the archive. A delete marker has none.
    path: Option<String>,
    sequence: u64,
    is_versioned: bool,
    modified_ms: u64,
    etag: String,
    checksum: Option<Checksum>,
    /// The size of each part, if a multipart upload made it.
    parts: Option<Vec<u64>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    part_checksums: Vec<String>,
    attributes: Attributes,
}

pub(crate) fn is_record(bytes: &[u8]) -> bool {
    serde_json::from_slice::<Record>(bytes).is_ok()
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn to_io(error: Error) -> io::Error {
    io::Error::other(error.message().unwrap_or(error.code().as_str()))
}
