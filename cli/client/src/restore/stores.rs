//! Writes a new app's keys in batches, and marks how far its import is, so that it can be resumed.

use bocage_api::app::{Keys, Value};
use bocage_protocol::{
    cell::{TenantAction, Write, state::BATCH_WRITES_MAX},
    codec,
    id::CellId,
};
use data_encoding::BASE64;

use super::mesh::Import;
use crate::{
    control::{Repeat, encode},
    failure::{Exit, Failure},
    holders::holder,
    old_nodes::explain_old_node,
};

/// The mark is `SOURCE BATCHES`.
const MARK_STORE: &str = "bocage-import";
const MARK_KEY: &str = "progress";
/// The same mark, for the volumes of an export file.
const VOLUMES_KEY: &str = "volumes";
/// Steps from this one on mark volumes, and those below it write batches.
const VOLUME_STEPS_FROM: usize = usize::MAX / 2;
/// Bytes of keys and values in a batch: an entry must fit in a frame.
const BATCH_BYTES_MAX: usize = 1_200 << 10;

impl Import<'_> {
    pub(super) async fn has_no_keys(&self, cell: CellId) -> Result<bool, Failure> {
        for store in &self.source.capture.stores {
            let listed: Keys =
                self.control.get(&format!("/v1/cells/{cell}/stores/{}/keys?limit=1", encode(&store.name))).await?;
            if !listed.keys.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// How many batches of this source are in the cell. `None`: no import has written any.
    pub(super) async fn mark(&self, cell: CellId) -> Result<Option<usize>, Failure> {
        self.count_at(cell, MARK_KEY).await
    }

    /// How many of the release's volumes are complete, in its order.
    pub(super) async fn imported_volumes(&self, cell: CellId) -> Result<usize, Failure> {
        Ok(self.count_at(cell, VOLUMES_KEY).await?.unwrap_or(0))
    }

    pub(super) async fn mark_volumes(&self, cell: CellId, count: usize) -> Result<(), Failure> {
        let mark = self.mark_of(VOLUMES_KEY, count);
        self.submit(cell, VOLUME_STEPS_FROM + count, TenantAction::Write(vec![mark])).await
    }

    fn mark_of(&self, key: &str, count: usize) -> Write {
        let value = format!("{} {count}", self.source.id).as_str().into();
        Write::Set { store: MARK_STORE.into(), key: key.into(), value }
    }

    async fn count_at(&self, cell: CellId, key: &str) -> Result<Option<usize>, Failure> {
        let path = format!("/v1/cells/{cell}/stores/{MARK_STORE}/value?key={key}");
        let value: Value = match self.control.get(&path).await {
            Err(failure) if failure.exit == Exit::NotFound => return Ok(None),
            found => found?,
        };
        let text = BASE64.decode(value.value.as_bytes()).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let count = text.and_then(|text| text.strip_prefix(&format!("{} ", self.source.id))?.parse().ok());
        count.map(Some).ok_or_else(|| self.other_import())
    }

    pub(super) async fn write_keys(&self, cell: CellId) -> Result<(), Failure> {
        let mut batches = self.batches(false);
        if batches.is_empty() {
            batches.push(Vec::new());
        }
        let done = self.mark(cell).await?.unwrap_or(0);
        for (number, batch) in (1..).zip(batches).skip(done) {
            let mark = self.mark_of(MARK_KEY, number);
            self.submit(cell, number, TenantAction::Write(std::iter::once(mark).chain(batch).collect())).await?;
            self.control.say.detail(format!("batch {number} committed"));
        }
        Ok(())
    }

    pub(super) async fn write_crdt_keys(&self, cell: CellId) -> Result<(), Failure> {
        let batches = self.batches(true);
        if batches.is_empty() {
            return Ok(());
        }
        let path = format!("{}/commands", holder(self.control, cell, None).await?);
        for batch in batches {
            let command = codec::encode(&self.tenant.command(Some(cell), TenantAction::Write(batch)));
            self.control.post(&path, command.0, Repeat::Safely).await.map_err(explain_old_node)?;
        }
        Ok(())
    }

    pub(super) async fn unmark(&self, cell: CellId) -> Result<(), Failure> {
        let unmarks = [MARK_KEY, VOLUMES_KEY].map(|key| Write::Delete { store: MARK_STORE.into(), key: key.into() });
        self.submit(cell, usize::MAX, TenantAction::Write(unmarks.into())).await
    }

    fn batches(&self, of_crdts: bool) -> Vec<Vec<Write>> {
        let stores = self.source.capture.stores.iter().filter(|store| store.name != MARK_STORE);
        batches(stores.filter(|store| self.release.policy.converges(&store.name) == of_crdts).flat_map(|store| {
            store.keys.iter().cloned().map(|(key, value)| Write::Set { store: store.name.clone(), key, value })
        }))
    }
}

/// Within what one entry takes, a mark beside them.
fn batches(writes: impl Iterator<Item = Write>) -> Vec<Vec<Write>> {
    let mut batches: Vec<Vec<Write>> = Vec::new();
    let mut bytes = 0;
    for write in writes {
        let size = size_of(&write);
        let full = |batch: &Vec<Write>| batch.len() + 1 >= BATCH_WRITES_MAX || bytes + size > BATCH_BYTES_MAX;
        if batches.last().is_none_or(full) {
            batches.push(Vec::new());
            bytes = 0;
        }
        bytes += size;
        batches.last_mut().expect("one was pushed if there was none").push(write);
    }
    batches
}

fn size_of(write: &Write) -> usize {
    match write {
        Write::Set { store, key, value } => store.len() + key.len() + value.len() + 16,
        Write::Swap { .. } | Write::Delete { .. } | Write::Increment { .. } => 16,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(key: String, len: usize) -> Write {
        Write::Set { store: "s".to_owned(), key, value: vec![0; len].into() }
    }

    #[test]
    fn batches_keep_both_bounds_and_leave_room_for_the_mark() {
        let many = batches((0..200).map(|number| set(number.to_string(), 1)));
        assert!(many.iter().all(|batch| batch.len() < BATCH_WRITES_MAX));
        assert_eq!(many.iter().map(Vec::len).sum::<usize>(), 200);
        let large = batches((0..5).map(|number| set(number.to_string(), 1 << 20)));
        assert_eq!(large.iter().map(Vec::len).collect::<Vec<_>>(), [1; 5]);
        assert!(batches(std::iter::empty()).is_empty());
    }
}
