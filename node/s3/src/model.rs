//! The rows of the index, and where each is stored.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use bocage_blob::{Chunk, Hash, Owner};
use bocage_task::internal::agreed;
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use minicbor::{Decode, Encode};
use s3s::{
    dto::{ETag, Timestamp},
    s3_error,
};
use serde::{Deserialize, Serialize};

use crate::{
    Data, Result, Row,
    checksum::{Algorithm, Checksum},
    error::ensure,
    wire,
};

/// The newest format of the index. A cell stays at 1 until a bucket needs something that older nodes must not ignore.
pub const FORMAT: u32 = 2;
pub(crate) const DAY_MS: u64 = 86_400_000;

/// The row that every commit swaps, which makes commits serial across gateways.
#[derive(Clone, Debug, Copy, Default, Encode, Decode)]
pub(crate) struct Root {
    #[n(0)]
    pub(crate) format: u32,
    /// The last number given to a version or an upload.
    #[n(1)]
    pub(crate) sequence: u64,
    #[n(2)]
    pub(crate) bytes: u64,
    #[n(3)]
    pub(crate) index_bytes: u64,
    #[n(4)]
    pub(crate) buckets: u64,
}

/// The tree of the heads and older versions that have left the cell.
#[derive(Clone, Debug, Copy, Default, PartialEq, Encode, Decode)]
pub(crate) struct Pages {
    /// Without a chunk if the tree is empty.
    #[n(0)]
    pub(crate) root: Extent,
    #[n(1)]
    pub(crate) rows: u64,
    /// Of their keys and values.
    #[n(2)]
    pub(crate) bytes: u64,
}

#[derive(Clone, Debug, Default, Encode, Decode)]
pub struct Bucket {
    #[n(0)]
    pub(crate) created_ms: u64,
    /// `None` if it was never enabled, and false while it is suspended.
    #[n(1)]
    pub(crate) versioning: Option<bool>,
    /// The `public-read` ACL, which lets anyone list.
    #[n(2)]
    pub(crate) is_public: bool,
    /// In S3's own XML or JSON.
    #[n(3)]
    pub(crate) documents: BTreeMap<Document, Data>,
}

#[derive(Clone, Debug, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode, Serialize, Deserialize)]
#[cbor(index_only)]
#[serde(rename_all = "snake_case")]
pub enum Document {
    #[n(0)]
    Cors,
    #[n(1)]
    Lifecycle,
    #[n(2)]
    Tags,
    #[n(3)]
    Policy,
    #[n(4)]
    Lock,
    /// Empty. It marks format 2 for readers: an older node cannot decode the row, and so cannot serve the bucket.
    #[n(5)]
    Upgraded,
    #[n(6)]
    PublicAccessBlock,
    /// Empty. It stands for the ACL `public-read-write`.
    #[n(7)]
    PublicWrite,
    #[n(8)]
    Encryption,
    #[n(9)]
    Website,
    /// Empty. Some of its rows are in the pages, which an older node would miss if it could decode this one.
    #[n(10)]
    Paged,
}

#[derive(Clone, Debug, Copy, Default, Encode, Decode)]
pub(crate) struct Usage {
    /// All versions and delete markers.
    #[n(0)]
    pub(crate) objects: u64,
    /// Including the parts of open uploads.
    #[n(1)]
    pub(crate) bytes: u64,
}

/// A range of content. At depth 0 the chunk is the content, and otherwise a list of shallower extents.
#[derive(Clone, Debug, Copy, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Extent {
    #[cbor(n(0), with = "minicbor::bytes")]
    pub(crate) hash: [u8; 32],
    /// 0 for empty content, which has no chunk.
    #[n(1)]
    pub(crate) chunk_bytes: u32,
    #[n(2)]
    pub(crate) size: u64,
    #[n(3)]
    pub(crate) depth: u8,
}

/// An entry in a multipart object's list: an [`Extent`], as which it also decodes, and the part's checksum.
#[derive(Encode, Decode)]
pub(crate) struct Part {
    #[cbor(n(0), with = "minicbor::bytes")]
    hash: [u8; 32],
    #[n(1)]
    chunk_bytes: u32,
    #[n(2)]
    pub(crate) size: u64,
    #[n(3)]
    depth: u8,
    /// By the object's algorithm.
    #[n(4)]
    pub(crate) checksum: Option<String>,
}

/// The data of an object or a part.
#[derive(Clone, Debug, Default, Encode, Decode)]
pub struct Content {
    #[n(0)]
    pub(crate) extent: Extent,
    #[cbor(n(1), with = "minicbor::bytes")]
    pub(crate) md5: [u8; 16],
    #[n(2)]
    pub(crate) modified_ms: u64,
    #[n(3)]
    pub(crate) checksum: Option<Checksum>,
    /// The id of the multipart upload that made it, and its number of parts.
    #[n(4)]
    pub(crate) multipart: Option<(u64, u16)>,
    /// With SSE-C, `md5` is of the ciphertext. This one only serves to check `Content-MD5`.
    #[cbor(skip)]
    pub(crate) plain_md5: Option<[u8; 16]>,
}

/// A version or a delete marker.
#[derive(Clone, Debug, Default, Encode, Decode)]
pub struct Object {
    #[n(0)]
    pub(crate) sequence: u64,
    /// Otherwise its version id is `null`.
    #[n(1)]
    pub(crate) is_versioned: bool,
    #[n(2)]
    pub(crate) is_marker: bool,
    #[n(3)]
    pub(crate) content: Content,
    #[n(4)]
    pub(crate) attributes: Attributes,
}

#[derive(Clone, Debug, Default, Encode, Decode, Serialize, Deserialize)]
#[serde(default)]
pub struct Attributes {
    #[n(0)]
    pub(crate) metadata: BTreeMap<String, String>,
    #[n(1)]
    pub(crate) tags: BTreeMap<String, String>,
    #[n(2)]
    pub(crate) is_public: bool,
    #[n(3)]
    pub(crate) content_type: Option<String>,
    #[n(4)]
    pub(crate) cache_control: Option<String>,
    #[n(5)]
    pub(crate) content_disposition: Option<String>,
    #[n(6)]
    pub(crate) content_encoding: Option<String>,
    #[n(7)]
    pub(crate) content_language: Option<String>,
    #[n(8)]
    pub(crate) expires_ms: Option<u64>,
    #[n(9)]
    pub(crate) retention: Option<Retention>,
    #[n(10)]
    pub(crate) legal_hold: Option<bool>,
    /// An `Expires` header that is not a date.
    #[n(11)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_text: Option<String>,
    /// `None` for `STANDARD`.
    #[n(12)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) storage_class: Option<String>,
    /// An envelope of [`crate::cipher`].
    #[n(13)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) encryption: Option<String>,
    /// Where the bucket's website sends a visitor of this object.
    #[n(14)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) redirect: Option<String>,
}

#[derive(Clone, Debug, Copy, Encode, Decode, Serialize, Deserialize)]
pub struct Retention {
    #[n(0)]
    pub(crate) until_ms: u64,
    #[n(1)]
    pub(crate) is_compliance: bool,
}

/// A key's newest version.
#[derive(Clone, Debug, Encode, Decode)]
pub(crate) struct Head {
    #[n(0)]
    pub(crate) object: Object,
    /// It is in the table of versions too. A row never moves back from there, so that a collector cannot miss it.
    #[n(1)]
    pub(crate) is_archived: bool,
    /// The sequence number of the key's `null` version.
    #[n(2)]
    pub(crate) null: Option<u64>,
}

#[derive(Clone, Debug, Default, Encode, Decode)]
pub struct Upload {
    #[n(0)]
    pub(crate) bucket: String,
    #[n(1)]
    pub(crate) key: String,
    #[n(2)]
    pub(crate) attributes: Attributes,
    #[n(3)]
    pub(crate) created_ms: u64,
    #[n(4)]
    pub(crate) bytes: u64,
    /// Rises whenever a part is replaced.
    #[n(5)]
    pub(crate) revision: u64,
    #[n(6)]
    pub(crate) algorithm: Option<Algorithm>,
    #[n(7)]
    pub(crate) is_composite: bool,
}

#[derive(Clone, Debug, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Version {
    #[n(0)]
    Current,
    #[n(1)]
    Null,
    #[n(2)]
    Numbered(#[n(0)] u64),
}

impl Row {
    pub(crate) fn root() -> Self {
        Self::new("bucket", "root")
    }

    /// [`Root::bytes`] in decimal, which the cell reserves and bills.
    #[must_use]
    pub fn billed() -> Self {
        Self::new("bucket", "bytes")
    }

    pub(crate) fn bucket(name: &str) -> Self {
        Self::new("b", name)
    }

    pub(crate) fn pages() -> Self {
        Self::new("bucket", "pages")
    }

    /// A deleted bucket whose tombstones have yet to reach the pages.
    pub(crate) fn removed(name: &str) -> Self {
        Self::new("t", name)
    }

    pub(crate) fn usage(bucket: &str) -> Self {
        Self::new("s", bucket)
    }

    pub(crate) fn head(bucket: &str, key: &str) -> Self {
        Self::within('o', bucket, key)
    }

    /// The prefix of a key's archived versions. The key is hashed, because it may be as long as the cell allows.
    pub(crate) fn versions(bucket: &str, key: &str) -> Self {
        Self::within('v', bucket, digest(key, 24))
    }

    /// [`Self::versions`] for the key of this [`Self::version`].
    pub(crate) fn versions_of_key(mut self) -> Self {
        self.key.truncate(self.key.floor_char_boundary(32));
        self
    }

    /// Newer versions sort first.
    pub(crate) fn version(bucket: &str, key: &str, sequence: u64) -> Self {
        Self::within('v', bucket, digest(key, 24) + &id(!sequence))
    }

    /// The ids of a key's open uploads.
    pub(crate) fn uploads(bucket: &str, key: &str) -> Self {
        Self::within('m', bucket, key)
    }

    pub(crate) fn upload(upload: u64) -> Self {
        Self::new("u", id(upload))
    }

    pub(crate) fn parts(upload: u64) -> Self {
        Self::new("p", id(upload))
    }

    pub(crate) fn part(upload: u64, number: u16) -> Self {
        Self::new("p", format!("{}{number:05}", id(upload)))
    }

    /// The prefix of every row in this row's table.
    pub(crate) fn all(self) -> Self {
        Self { key: String::new(), ..self }
    }

    pub(crate) fn is_within(&self, prefix: &Self) -> bool {
        self.table == prefix.table && self.key.starts_with(&prefix.key)
    }

    pub(crate) fn is_bucket(&self) -> bool {
        self.table == "b"
    }

    /// Whether it is a head or an older version, which may leave the cell for the pages.
    pub(crate) fn is_paged(&self) -> bool {
        self.table.starts_with(['o', 'v'])
    }

    /// The version in this row's value, if it is a head or an older version.
    pub(crate) fn object_in(&self, value: &[u8]) -> Option<Object> {
        match self.table.as_bytes().first()? {
            b'o' => wire::decode(value).ok().map(|head: Head| head.object),
            b'v' => wire::decode(value).ok(),
            _ => None,
        }
    }

    fn within(kind: char, bucket: &str, key: impl Into<String>) -> Self {
        Self::new(&format!("{kind}{}", digest(bucket, 9)), key)
    }

    fn new(table: &str, key: impl Into<String>) -> Self {
        Self { table: table.into(), key: key.into() }
    }
}

impl Root {
    pub(crate) fn check(self) -> Result<Self> {
        ensure!(
            self.format <= FORMAT,
            InternalError,
            "A newer version of Bocage wrote this bucket. Upgrade its nodes."
        );
        Ok(self)
    }
}

impl Bucket {
    pub(crate) fn document<T: for<'x> s3s::xml::Deserialize<'x>>(&self, kind: Document) -> Result<Option<T>> {
        self.documents.get(&kind).map(wire::from_xml).transpose()
    }

    pub(crate) fn is_upgraded(&self) -> bool {
        self.documents.contains_key(&Document::Upgraded)
    }

    pub(crate) fn has_lock(&self) -> bool {
        self.documents.contains_key(&Document::Lock)
    }

    pub(crate) fn require_lock(&self) -> Result {
        ensure!(self.has_lock(), InvalidRequest, "The bucket has no object lock configuration.");
        Ok(())
    }
}

impl Extent {
    /// One chunk.
    pub(crate) fn of(owner: Owner, data: &[u8]) -> Self {
        let Chunk { hash, size } = Chunk::of(owner, data);
        Self { hash: hash.0, chunk_bytes: size, size: size.into(), depth: 0 }
    }

    pub(crate) const fn chunk(&self) -> Chunk {
        Chunk { hash: Hash(self.hash), size: self.chunk_bytes }
    }

    pub(crate) const fn part(self, checksum: Option<String>) -> Part {
        Part { hash: self.hash, chunk_bytes: self.chunk_bytes, size: self.size, depth: self.depth, checksum }
    }

    /// Like [`Self::children`], for a multipart object.
    pub(crate) fn parts(&self, list: &[u8]) -> Result<Vec<Part>> {
        self.children(list).and_then(|_| wire::decode(list))
    }

    /// Decodes this extent's chunk as a list.
    pub(crate) fn children(&self, list: &[u8]) -> Result<Vec<Self>> {
        let children: Vec<Self> = wire::decode(list)?;
        let size =
            children.iter().try_fold(0, |sum: u64, it| sum.checked_add(it.size).filter(|_| it.depth < self.depth));
        ensure!(self.depth <= 2 && size == Some(self.size), InternalError, "An object's list of chunks is invalid.");
        Ok(children)
    }
}

impl Content {
    pub(crate) fn etag(&self) -> ETag {
        let parts = self.multipart.map(|(_, count)| format!("-{count}")).unwrap_or_default();
        ETag::Strong(HEXLOWER.encode(&self.md5) + &parts)
    }

    /// In whole seconds, so that listings agree with HTTP dates.
    pub(crate) fn modified(&self) -> Timestamp {
        timestamp(self.modified_ms / 1_000 * 1_000)
    }

    pub(crate) const fn size(&self) -> i64 {
        self.extent.size.cast_signed()
    }
}

impl Object {
    pub(crate) fn version_id(&self) -> String {
        self.new_version_id().unwrap_or_else(|| "null".into())
    }

    pub(crate) fn new_version_id(&self) -> Option<String> {
        self.is_versioned.then(|| id(self.sequence))
    }
}

impl Head {
    pub(crate) const fn sequence_of(&self, version: Version) -> Option<u64> {
        match version {
            Version::Current => Some(self.object.sequence),
            Version::Null => self.null,
            Version::Numbered(sequence) => Some(sequence),
        }
    }
}

impl Version {
    pub(crate) fn parse(text: Option<&str>) -> Result<Self> {
        match text {
            None => Ok(Self::Current),
            Some("null") => Ok(Self::Null),
            Some(text) => {
                parse_id(text).map(Self::Numbered).ok_or_else(|| s3_error!(InvalidArgument, "Invalid version id."))
            }
        }
    }
}

pub(crate) fn id(number: u64) -> String {
    format!("{number:016x}")
}

pub(crate) fn parse_id(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok().filter(|number| id(*number) == text)
}

/// The upload and the part number in the key of [`Row::part`].
pub(crate) fn parse_part(key: &str) -> Result<(u64, u16)> {
    let parsed = key.split_at_checked(16).and_then(|(upload, number)| parse_id(upload).zip(number.parse().ok()));
    parsed.ok_or_else(|| s3_error!(InternalError, "The bucket's index has an invalid part."))
}

fn digest(text: &str, bytes: usize) -> String {
    BASE64URL_NOPAD.encode(&blake3::hash(text.as_bytes()).as_bytes()[..bytes])
}

pub(crate) fn now_ms() -> u64 {
    agreed::now_ms()
}

/// The time by which objects and snapshots expire, and locks end. One wrong clock cannot bring it forward.
pub(crate) fn passed_ms() -> u64 {
    agreed::passed_ms()
}

pub(crate) fn millis(at: &Timestamp) -> u64 {
    u64::try_from(time::OffsetDateTime::from(at.clone()).unix_timestamp_nanos() / 1_000_000).unwrap_or(0)
}

pub(crate) fn timestamp(ms: u64) -> Timestamp {
    const END_OF_YEAR_9999_MS: u64 = 253_402_300_799_999;
    (SystemTime::UNIX_EPOCH + Duration::from_millis(ms.min(END_OF_YEAR_9999_MS))).into()
}
