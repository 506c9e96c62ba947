//! Finds compliance locks in a bucket's index, so that the entry that deletes the bucket can be refused.
//!
//! The gateways own the format of these rows. Only the fields that lead to an object's retention are declared here.

use bocage_base::{codec, time::Timestamp};
use data_encoding::BASE64URL_NOPAD;
use minicbor::Decode;

use super::{Keys, State};
use crate::cell::deletion::ObjectLock;

#[derive(Decode)]
struct Head(#[n(0)] Object);

#[derive(Decode)]
struct Object(#[n(4)] Attributes);

#[derive(Decode)]
struct Attributes(#[n(9)] Option<Retention>);

#[derive(Decode)]
struct Retention {
    #[n(0)]
    until_ms: u64,
    #[n(1)]
    is_compliance: bool,
}

impl State {
    pub(super) fn object_lock(&self) -> Option<ObjectLock> {
        let buckets = self.keys.rows("b").take_while(|_| self.policy.is_bucket());
        buckets.filter_map(|(bucket, _)| self.keys.last_lock_in(bucket)).max_by_key(|lock| lock.until)
    }
}

impl Keys {
    pub(super) fn last_lock_in(&self, bucket: &str) -> Option<ObjectLock> {
        let rows = |table| self.rows(&format!("{table}{}", digest(bucket, 9)));
        let until = |Object(Attributes(retention))| retention.filter(|it| it.is_compliance).map(|it| it.until_ms);
        let newest = rows('o').filter_map(|(key, row)| Some((until(codec::decode::<Head>("row", row).ok()?.0)?, key)));
        let older = rows('v').filter_map(|(id, row)| Some((until(codec::decode("row", row).ok()?)?, id)));
        // An older version's row starts with the digest of its key.
        let key_of = |id: &String| rows('o').map(|(key, _)| key).find(|key| id.starts_with(&digest(key, 24)));
        let (until, key) = newest.chain(older.max().map(|(until, id)| (until, key_of(id).unwrap_or(id)))).max()?;
        Some(ObjectLock { bucket: bucket.into(), key: key.clone(), until: Timestamp(until) })
    }
}

pub(super) fn digest(text: &str, bytes: usize) -> String {
    BASE64URL_NOPAD.encode(&blake3::hash(text.as_bytes()).as_bytes()[..bytes])
}
