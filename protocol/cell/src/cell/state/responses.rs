//! Records of requests that carried an `Idempotency-Key`. They are opaque here: the edge writes and interprets them.
//!
//! They are kept apart from the app's keys because they expire, use none of its quota and are not exported.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_base::{
    codec::Blob,
    refusal::{Code, Refusal},
    time::Timestamp,
};
use minicbor::{Decode, Encode};

use super::{KEY_BYTES_MAX, VALUE_BYTES_MAX, no};
use crate::cell::{Outcome, Versioned};

/// Addresses the records in a `Get`, or in a lease holder's batch of one `Swap`. No app's store can have this name.
pub const RESPONSES_STORE: &str = "";
/// A recorded response expires after this much cell time.
pub const RESPONSE_AGE_MAX: Duration = Duration::from_hours(24);
/// All recorded responses of one app. Past it the oldest are evicted.
pub const RESPONSES_BYTES_MAX: usize = 8 << 20;
const OVERHEAD_BYTES: usize = 128;

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(super) struct Responses {
    /// Each record with the cell time when it was written.
    #[n(0)]
    by_key: BTreeMap<String, (Versioned, Timestamp)>,
    /// The order of eviction.
    #[cbor(skip)]
    by_version: BTreeSet<(u64, String)>,
    #[cbor(skip)]
    bytes: usize,
}

impl Responses {
    pub(super) fn get(&self, key: &str) -> Option<&Versioned> {
        self.by_key.get(key).map(|(record, _)| record)
    }

    pub(super) fn swap(
        &mut self,
        key: &str,
        expected: u64,
        value: Option<Blob>,
        index: u64,
        now: Timestamp,
    ) -> Result<Outcome, Refusal> {
        if key.len() > KEY_BYTES_MAX || value.as_ref().is_some_and(|value| value.len() > VALUE_BYTES_MAX) {
            return Err(no(Code::Invalid, "the response record is too large"));
        }
        let version = self.get(key).map_or(0, |record| record.version);
        if version != expected {
            return Ok(Outcome::Conflict { version });
        }
        self.remove(key);
        if let Some(value) = value {
            self.insert(key.to_owned(), Versioned { value, version: index }, now);
            // By size only: the state expires records when its time advances.
            self.evict(Timestamp::default());
        }
        Ok(Outcome::Written { version: index, counters: Vec::new() })
    }

    pub(super) fn evict(&mut self, now: Timestamp) {
        while let Some((_, key)) = self.by_version.first()
            && (self.bytes > RESPONSES_BYTES_MAX || now.since(self.by_key[key].1) > RESPONSE_AGE_MAX)
        {
            self.remove(&key.clone());
        }
    }

    /// Rebuilds the fields that are not encoded.
    pub(super) fn reindex(&mut self) {
        for (key, (record, written)) in std::mem::take(self).by_key {
            self.insert(key, record, written);
        }
    }

    fn insert(&mut self, key: String, record: Versioned, written: Timestamp) {
        self.bytes += size(&key, &record);
        self.by_version.insert((record.version, key.clone()));
        self.by_key.insert(key, (record, written));
    }

    fn remove(&mut self, key: &str) {
        if let Some((key, (record, _))) = self.by_key.remove_entry(key) {
            self.bytes -= size(&key, &record);
            self.by_version.remove(&(record.version, key));
        }
    }
}

fn size(key: &str, record: &Versioned) -> usize {
    key.len() + record.value.len() + OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use bocage_base::codec;

    use super::*;

    const NOW: Timestamp = Timestamp(1_000);

    #[test]
    fn a_key_is_claimed_once_and_expires_after_a_day() {
        let mut responses = Responses::default();
        responses.swap("key", 0, Some("first".into()), 5, NOW).unwrap();
        assert_eq!(responses.swap("key", 0, Some("second".into()), 6, NOW), Ok(Outcome::Conflict { version: 5 }));
        responses.evict(NOW + RESPONSE_AGE_MAX);
        assert_eq!(responses.get("key").unwrap().value, "first".into());
        responses.evict(NOW + RESPONSE_AGE_MAX + Duration::from_millis(1));
        assert_eq!(responses, Responses::default());
    }

    #[test]
    fn the_oldest_records_are_evicted_and_a_snapshot_keeps_the_order() {
        let mut responses = Responses::default();
        for index in 1..=9 {
            let value = vec![0; VALUE_BYTES_MAX].into();
            responses.swap(&(10 - index).to_string(), 0, Some(value), index, NOW).unwrap();
        }
        assert!(responses.by_version.iter().map(|(version, _)| *version).eq(3..=9));
        let mut decoded: Responses = codec::decode("responses", &codec::encode(&responses)).unwrap();
        decoded.reindex();
        assert!(decoded == responses);
    }
}
