//! Checks compliance locks by this node's clock. The cell goes by its own time, which a leader may push ahead.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;

use crate::{
    Row,
    model::{Bucket, Extent, Head, Object},
    wire::{self, Stored},
};

/// The end of each lock that is in force, by the row that its version has or would have as an older one.
pub(super) struct Locks(HashMap<(String, String, Extent), u64>);

impl Locks {
    /// Of the versions that a client can reach.
    pub(super) fn of(index: &BTreeMap<Row, Bytes>, now_ms: u64) -> Self {
        let mut locks = HashMap::new();
        for (name, _) in scan::<Bucket>(index, Row::bucket("")).filter(|(_, it)| it.has_lock()) {
            for (key, Head { object: newest, .. }) in scan(index, Row::head(name, "")) {
                let (older, last) = (scan::<Object>(index, Row::versions(name, key)), newest.sequence);
                for it in older.map(|it| it.1).filter(|it| it.sequence < last).chain([newest]) {
                    if let Some(lock) = it.attributes.retention.filter(|it| it.is_compliance && it.until_ms > now_ms) {
                        let Row { table, key } = Row::version(name, key, it.sequence);
                        locks.insert((table, key, it.content.extent), lock.until_ms);
                    }
                }
            }
        }
        Self(locks)
    }

    pub(super) fn last_end_ms(&self) -> u64 {
        self.0.values().copied().max().unwrap_or(0)
    }

    /// Those that `later` has lost or shortened.
    pub(super) fn broken_in(mut self, later: &Self) -> Self {
        self.0.retain(|version, until| later.0.get(version).is_none_or(|new| new < until));
        self
    }
}

/// Skips tombstones. The pages are not read, because an honest gateway leaves every locked row in the cell.
fn scan<T: Stored>(index: &BTreeMap<Row, Bytes>, prefix: Row) -> impl Iterator<Item = (&str, T)> {
    let rows = index.range(prefix.clone()..).take_while(move |(row, _)| row.is_within(&prefix));
    rows.filter_map(|(row, value)| Some((&row.key[..], wire::decode(value).ok()?)))
}
