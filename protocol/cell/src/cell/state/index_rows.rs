//! Checks a gateway's writes to a bucket's index, so that no write removes, hides or shortens a compliance lock.
//!
//! The types repeat every field of `bocage_s3::model`, because a row that the next gateway cannot decode would hide a
//! locked version as well. A new format of the index therefore needs a new state machine version.
//!
//! Format 2 moves rows to pages, which apply cannot read. A row in the cell takes precedence over the pages, and a
//! locked one cannot leave the cell, so nothing in a page can replace it.

use std::collections::BTreeMap;

use bocage_base::{codec, refusal::Code, time::Timestamp};
use minicbor::{
    Decode, Decoder,
    bytes::{ByteArray, ByteVec},
};

use super::{
    BUCKET_STORE, RULES_OF_INDEX_2, Refusal, State,
    keys::{Keys, Staged},
    no,
    object_lock::digest,
};
use crate::cell::{Outcome, Write};

/// One row of a bucket's index: twice its largest settings.
const ROW_BYTES_MAX: usize = 128 << 10;
/// The highest number of a checksum algorithm.
const SHA_256: u8 = 4;
/// The highest number of a bucket's document in format 1.
const LOCK_DOCUMENT: u8 = 4;
/// The same in format 2.
const PAGED_DOCUMENT: u8 = 10;

#[derive(Decode, PartialEq)]
struct Root(#[n(0)] u32, #[n(1)] u64, #[n(2)] u64, #[n(3)] u64, #[n(4)] u64);

/// The root page, and the rows and bytes below it.
#[derive(Decode, PartialEq)]
struct Pages(#[n(0)] (ByteArray<32>, u32, u64, u8), #[n(1)] u64, #[n(2)] u64);

#[derive(Decode, PartialEq)]
struct Bucket {
    #[n(0)]
    created_ms: u64,
    #[n(1)]
    versioning: Option<bool>,
    #[n(2)]
    is_public: bool,
    #[n(3)]
    documents: BTreeMap<u8, ByteVec>,
}

#[derive(Decode, PartialEq)]
struct Head {
    #[n(0)]
    object: Object,
    #[n(1)]
    is_archived: bool,
    #[n(2)]
    null: Option<u64>,
}

#[derive(Decode, PartialEq)]
struct Object {
    #[n(0)]
    sequence: u64,
    #[n(1)]
    is_versioned: bool,
    #[n(2)]
    is_marker: bool,
    #[n(3)]
    content: Content,
    #[n(4)]
    attributes: Attributes,
}

#[derive(Decode, PartialEq)]
struct Content {
    #[n(0)]
    extent: (ByteArray<32>, u32, u64, u8),
    #[n(1)]
    md5: ByteArray<16>,
    #[n(2)]
    modified_ms: u64,
    #[n(3)]
    checksum: Option<(u8, String)>,
    #[n(4)]
    multipart: Option<(u64, u16)>,
}

#[derive(Clone, Decode, PartialEq)]
struct Attributes {
    #[n(0)]
    metadata: BTreeMap<String, String>,
    #[n(1)]
    tags: BTreeMap<String, String>,
    #[n(2)]
    is_public: bool,
    #[n(3)]
    content_type: Option<String>,
    #[n(4)]
    cache_control: Option<String>,
    #[n(5)]
    content_disposition: Option<String>,
    #[n(6)]
    content_encoding: Option<String>,
    #[n(7)]
    content_language: Option<String>,
    #[n(8)]
    expires_ms: Option<u64>,
    /// Its end, and whether it is in compliance mode.
    #[n(9)]
    retention: Option<(u64, bool)>,
    #[n(10)]
    legal_hold: Option<bool>,
    #[n(11)]
    expires_text: Option<Added>,
    #[n(12)]
    storage_class: Option<Added>,
    #[n(13)]
    encryption: Option<Added>,
    #[n(14)]
    redirect: Option<Added>,
}

/// Text that format 2 added, or `None` for anything else, which the rules for format 1 must still skip.
#[derive(Clone, PartialEq)]
struct Added(Option<String>);

impl<C> Decode<'_, C> for Added {
    fn decode(d: &mut Decoder<'_>, _: &mut C) -> Result<Self, minicbor::decode::Error> {
        let text = d.probe().str().ok().map(Into::into);
        d.skip().map(|()| Self(text))
    }
}

impl Attributes {
    fn added(&mut self) -> [&mut Option<Added>; 4] {
        [&mut self.expires_text, &mut self.storage_class, &mut self.encryption, &mut self.redirect]
    }

    /// S3 lets a locked version change only its tags, ACL and legal hold, and extend its lock.
    fn fixed(&self, format: u32) -> Self {
        let mut fixed =
            Self { tags: BTreeMap::new(), is_public: false, retention: None, legal_hold: None, ..self.clone() };
        for field in fixed.added() {
            field.take_if(|_| format == 1);
        }
        fixed
    }
}

impl Object {
    fn locked_until(&self) -> Timestamp {
        Timestamp(self.attributes.retention.filter(|it| it.1).map_or(0, |it| it.0))
    }

    fn survives_as(&self, new: &Self, format: u32) -> bool {
        (self.sequence, self.is_versioned, self.is_marker) == (new.sequence, new.is_versioned, new.is_marker)
            && self.content == new.content
            && self.attributes.fixed(format) == new.attributes.fixed(format)
            && self.locked_until() <= new.locked_until()
    }
}

impl State {
    pub(super) fn write_index(&mut self, index: u64, writes: &[Write]) -> Result<Outcome, Refusal> {
        let (now, format) = (self.time, if self.rules >= RULES_OF_INDEX_2 { 2 } else { 1 });
        self.keys.write_if(index, writes, |keys, staged| {
            for (&(store, key), row) in staged {
                if row.as_ref().is_some_and(|row| !is_well_formed(store, key, &row.value, format)) {
                    return Err(no(Code::Invalid, format!("the index row for {key:?} is malformed")));
                }
                if !(Batch { keys, staged, now, format }).keeps_locks(store, key) {
                    return Err(no(Code::Conflict, format!("the write to {key:?} would break a compliance lock")));
                }
            }
            Ok(())
        })
    }
}

fn is_well_formed(store: &str, key: &str, row: &[u8], format: u32) -> bool {
    let is_known = |content: &Content| content.checksum.as_ref().is_none_or(|it| it.0 <= SHA_256);
    let is_readable = |mut object: Object| {
        is_known(&object.content)
            && (format == 1 || object.attributes.added().into_iter().flatten().all(|it| it.0.is_some()))
    };
    let last_document = if format == 1 { LOCK_DOCUMENT } else { PAGED_DOCUMENT };
    match store {
        _ if row.len() > ROW_BYTES_MAX => false,
        BUCKET_STORE if key == "root" => decode(row).is_some_and(|root: Root| root.0 <= format),
        BUCKET_STORE if key == "pages" => format == 1 || decode::<Pages>(row).is_some(),
        // A tombstone hides a row in the pages. It does not decode, so the checks for locks take it as a deletion.
        _ if row.is_empty() && store.starts_with(['o', 'v']) => format > 1,
        "b" => decode(row).is_some_and(|it: Bucket| it.documents.keys().all(|kind| *kind <= last_document)),
        "p" => decode(row).as_ref().is_some_and(is_known),
        _ if store.starts_with('o') => decode(row).is_some_and(|it: Head| is_readable(it.object)),
        _ if store.starts_with('v') => decode(row)
            .is_some_and(|it: Object| key.get(32..) == Some(&version_key("", it.sequence)) && is_readable(it)),
        _ => true,
    }
}

/// The index before and after a batch.
struct Batch<'a> {
    keys: &'a Keys,
    staged: &'a Staged<'a>,
    now: Timestamp,
    format: u32,
}

impl Batch<'_> {
    fn before<T: for<'b> Decode<'b, ()>>(&self, store: &str, key: &str) -> Option<T> {
        decode(&self.keys.get(store, key)?.value)
    }

    fn after<T: for<'b> Decode<'b, ()>>(&self, store: &str, key: &str) -> Option<T> {
        decode(&self.keys.seen(self.staged, (store, key))?.value)
    }

    fn is_locked(&self, object: &Object) -> bool {
        object.locked_until() > self.now
    }

    fn keeps_locks(&self, store: &str, key: &str) -> bool {
        match store.split_at_checked(1) {
            Some(("b", "")) => self.keeps_bucket(key),
            Some(("o", bucket)) => self.keeps_versions(store, &format!("v{bucket}"), key),
            Some(("v", _)) => (self.before(store, key).filter(|old| self.is_locked(old)))
                .is_none_or(|old| self.after(store, key).is_some_and(|new| old.survives_as(&new, self.format))),
            _ => true,
        }
    }

    /// A bucket with a locked version stays, with its versioning and its lock configuration.
    fn keeps_bucket(&self, name: &str) -> bool {
        let locks = |it: &Bucket| it.versioning == Some(true) && it.documents.contains_key(&LOCK_DOCUMENT);
        let Some(old) = self.before("b", name) else { return true };
        self.after("b", name).is_some_and(|new| locks(&new) || !locks(&old))
            || self.keys.last_lock_in(name).is_none_or(|lock| lock.until <= self.now)
    }

    /// A key's versions are found through its head, and those newer than the head are not listed.
    fn keeps_versions(&self, heads: &str, versions: &str, key: &str) -> bool {
        let Some(old) = self.before::<Head>(heads, key) else { return true };
        let (new, prefix) = (self.after::<Head>(heads, key), digest(key, 24));
        let row = |sequence| version_key(&prefix, sequence);
        let shadowed = row(u64::MAX)..=row(new.as_ref().map_or(0, |it| it.object.sequence));
        let null = old.null.and_then(|sequence| self.before(versions, &row(sequence)));
        let at_risk = self.keys.rows_within(versions, shadowed).filter_map(decode).chain(null).chain([old.object]);
        at_risk.filter(|it| self.is_locked(it)).all(|locked| {
            let Some(new) = new.as_ref().filter(|new| locked.is_versioned || new.null == Some(locked.sequence)) else {
                return false;
            };
            if locked.sequence < new.object.sequence {
                self.after(versions, &row(locked.sequence)).is_some_and(|it| locked.survives_as(&it, self.format))
            } else {
                locked.survives_as(&new.object, self.format)
            }
        })
    }
}

/// Newer versions sort first.
fn version_key(prefix: &str, sequence: u64) -> String {
    format!("{prefix}{:016x}", !sequence)
}

fn decode<T: for<'b> Decode<'b, ()>>(row: &[u8]) -> Option<T> {
    codec::decode("row", row).ok()
}
