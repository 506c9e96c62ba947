//! The atomic changes to an index, and the rules for buckets themselves.

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

use super::transaction::Transaction;
use crate::{
    Data, Result, Row,
    error::{self, ensure},
    model::{self, Attributes, Bucket, Content, Document, FORMAT, Object, Retention, Upload, Version},
};

/// Buckets that one tenant can make with `CreateBucket`.
const BUCKETS_MAX: u64 = 1_000;
/// A bucket's CORS rules, expiry rules, policy and tags together.
const SETTINGS_BYTES_MAX: usize = 64 << 10;
/// An object's key, as in S3.
const KEY_BYTES_MAX: usize = 1_024;

#[derive(Clone, Debug, Encode, Decode)]
pub enum Mutation {
    /// Changes nothing, but no earlier commit can succeed after it.
    #[n(0)]
    Fence,
    #[n(1)]
    Create(#[n(0)] Bucket),
    #[n(2)]
    Configure(#[n(0)] Setting),
    #[n(3)]
    Remove,
    #[n(4)]
    Put {
        #[n(0)]
        key: String,
        #[n(1)]
        content: Content,
        #[n(2)]
        attributes: Attributes,
        #[n(3)]
        condition: Condition,
    },
    #[n(5)]
    Delete {
        #[n(0)]
        key: String,
        #[n(1)]
        version: Version,
        #[n(2)]
        condition: Condition,
        #[n(3)]
        bypass: bool,
    },
    #[n(6)]
    Change {
        #[n(0)]
        key: String,
        #[n(1)]
        version: Version,
        #[n(2)]
        change: Change,
    },
    /// The outcome's sequence number is the upload's id.
    #[n(7)]
    Initiate(#[n(0)] Upload),
    #[n(8)]
    PutPart {
        #[n(0)]
        key: String,
        #[n(1)]
        upload: u64,
        #[n(2)]
        number: u16,
        #[n(3)]
        content: Content,
    },
    #[n(9)]
    Complete {
        #[n(0)]
        key: String,
        #[n(1)]
        upload: u64,
        #[n(2)]
        revision: u64,
        #[n(3)]
        content: Content,
        #[n(4)]
        condition: Condition,
    },
    #[n(10)]
    Abort {
        #[n(0)]
        key: String,
        #[n(1)]
        upload: u64,
    },
    /// Deletes some parts of an upload that has ended.
    #[n(11)]
    Purge {
        #[n(0)]
        upload: u64,
    },
    /// Adds a version from an archive with its own id and time, unless the key has it or a newer one.
    #[n(12)]
    Restore {
        #[n(0)]
        key: String,
        #[n(1)]
        object: Object,
    },
}

#[derive(Clone, Debug, Encode, Decode)]
pub enum Setting {
    #[n(0)]
    Versioning(#[n(0)] bool),
    #[n(1)]
    Public(#[n(0)] bool),
    #[n(2)]
    Document(#[n(0)] Document, #[n(1)] Option<Data>),
}

#[derive(Clone, Debug, Encode, Decode)]
pub enum Change {
    #[n(0)]
    Tags(#[n(0)] BTreeMap<String, String>),
    #[n(1)]
    Public(#[n(0)] bool),
    #[n(2)]
    LegalHold(#[n(0)] bool),
    #[n(3)]
    Retention {
        #[n(0)]
        retention: Option<Retention>,
        #[n(1)]
        bypass: bool,
    },
}

#[derive(Clone, Debug, Default, Encode, Decode)]
pub struct Condition {
    /// `*`, or unquoted tags with commas between, like `none_match`. To a 0.3.0 gateway a list matches nothing.
    #[n(0)]
    pub(crate) matches: Option<String>,
    #[n(1)]
    pub(crate) none_match: Option<String>,
    #[n(2)]
    pub(crate) size: Option<i64>,
    #[n(3)]
    pub(crate) modified_ms: Option<u64>,
    /// The sequence number of the key's newest version.
    #[n(4)]
    pub(crate) head: Option<u64>,
}

impl Mutation {
    pub(super) fn key(&self) -> Option<&str> {
        match self {
            Self::Put { key, .. }
            | Self::Delete { key, .. }
            | Self::Change { key, .. }
            | Self::Initiate(Upload { key, .. })
            | Self::PutPart { key, .. }
            | Self::Complete { key, .. }
            | Self::Restore { key, .. }
            | Self::Abort { key, .. } => Some(key),
            Self::Fence | Self::Create(_) | Self::Configure(_) | Self::Remove | Self::Purge { .. } => None,
        }
    }
}

impl Transaction<'_> {
    pub(super) async fn apply(&mut self, name: &str, mutation: &Mutation) -> Result<Option<Object>> {
        if let Some(key) = mutation.key() {
            ensure!(!key.is_empty(), InvalidArgument, "The key is empty.");
            ensure!(key.len() <= KEY_BYTES_MAX, KeyTooLongError, "A key has at most {KEY_BYTES_MAX} bytes.");
        }
        match mutation.clone() {
            Mutation::Fence => {}
            Mutation::Create(bucket) => self.create(name, bucket).await?,
            Mutation::Configure(setting) => self.configure(name, setting).await?,
            Mutation::Remove => self.remove_bucket(name).await?,
            Mutation::Put { key, content, attributes, condition } => {
                return self.put(name, &key, content, attributes, &condition).await.map(Some);
            }
            Mutation::Delete { key, version, condition, bypass } => {
                return self.delete(name, &key, version, &condition, bypass).await;
            }
            Mutation::Change { key, version, change } => {
                return self.change(name, &key, version, change).await.map(Some);
            }
            Mutation::Initiate(upload) => {
                return Ok(Some(Object { sequence: self.initiate(name, upload).await?, ..Object::default() }));
            }
            Mutation::PutPart { key, upload, number, content } => {
                self.put_part(name, &key, upload, number, &content).await?;
            }
            Mutation::Complete { key, upload, revision, content, condition } => {
                let upload = self.end_upload(name, &key, upload).await?;
                ensure!(upload.revision == revision, SlowDown, "A part was replaced meanwhile. Try again.");
                return self.put(name, &key, content, upload.attributes, &condition).await.map(Some);
            }
            Mutation::Abort { key, upload } => drop(self.end_upload(name, &key, upload).await?),
            Mutation::Purge { upload } => self.purge(upload).await?,
            Mutation::Restore { key, object } => self.restore(name, &key, object).await?,
        }
        Ok(None)
    }

    pub(super) async fn bucket(&mut self, name: &str) -> Result<Bucket> {
        self.get(&Row::bucket(name)).await?.ok_or_else(error::no_bucket)
    }

    async fn create(&mut self, name: &str, bucket: Bucket) -> Result {
        let fits = crate::is_bucket_name(name) && self.gateway.dedicated.as_ref().is_none_or(|own| own == name);
        ensure!(fits, InvalidBucketName, "The bucket's name is not valid here.");
        ensure!(
            self.get::<Bucket>(&Row::bucket(name)).await?.is_none(),
            BucketAlreadyOwnedByYou,
            "You already own this bucket."
        );
        ensure!(self.root.buckets < BUCKETS_MAX, TooManyBuckets, "CreateBucket is limited to {BUCKETS_MAX} buckets.");
        self.root.buckets += 1;
        self.set(Row::bucket(name), &Bucket { created_ms: model::now_ms(), ..bucket }).await
    }

    async fn configure(&mut self, name: &str, setting: Setting) -> Result {
        let mut bucket = self.bucket(name).await?;
        let had_lock = bucket.has_lock();
        match setting {
            Setting::Versioning(is_enabled) => bucket.versioning = Some(is_enabled),
            Setting::Public(is_public) => {
                bucket.is_public = is_public;
                bucket.documents.remove(&Document::PublicWrite);
            }
            Setting::Document(kind, Some(document)) => drop(bucket.documents.insert(kind, document)),
            Setting::Document(kind, None) => drop(bucket.documents.remove(&kind)),
        }
        bucket.is_public |= bucket.documents.contains_key(&Document::PublicWrite);
        if bucket.documents.keys().any(|kind| *kind >= Document::Upgraded && *kind != Document::Paged) {
            let is_ready = self.gateway.cell.format() >= FORMAT;
            ensure!(
                is_ready,
                NotImplemented,
                "Some of the bucket's voters are too old. Ask their operators to upgrade."
            );
            bucket.documents.entry(Document::Upgraded).or_default();
            self.root.format = FORMAT;
        }
        let is_sound = if bucket.has_lock() { bucket.versioning == Some(true) } else { !had_lock };
        ensure!(is_sound, InvalidBucketState, "Object lock needs versioning, and cannot be turned off.");
        let bytes: usize = bucket.documents.values().map(|it| it.0.len()).sum();
        ensure!(
            bytes <= SETTINGS_BYTES_MAX,
            InvalidRequest,
            "A bucket's settings are limited to {SETTINGS_BYTES_MAX} bytes."
        );
        self.set(Row::bucket(name), &bucket).await
    }

    async fn remove_bucket(&mut self, name: &str) -> Result {
        self.bucket(name).await?;
        for rows in [Row::head(name, ""), Row::uploads(name, "")] {
            ensure!(self.list(rows, 1).await?.is_empty(), BucketNotEmpty, "The bucket is not empty.");
        }
        ensure!(self.gateway.dedicated.is_none(), AccessDenied, "Delete this bucket with `bocage bucket rm {name}`.");
        self.root.buckets = self.root.buckets.saturating_sub(1);
        if self.pages().await?.is_some() {
            self.set(Row::removed(name), &()).await?;
        }
        self.remove(Row::usage(name)).await?;
        self.remove(Row::bucket(name)).await
    }
}
