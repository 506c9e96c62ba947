//! Copies trees out of a view, and into a store that no replica runs on.
use std::{io, path::Path, sync::Arc};

use bocage_base::id::ContentHash;

use super::{Store, View, extent};
use crate::{
    batch::{Batch, Key, table},
    codec::encode,
    host::Scratch,
    replica::control::Control,
};

impl View {
    /// A hash of the rows and of the blocks' checksums, against which every read is verified. It reads no block, and
    /// does not depend on where blocks are stored.
    pub(crate) fn root(&self) -> io::Result<ContentHash> {
        let mut hasher = blake3::Hasher::new();
        for tree in self.control.trees().into_keys() {
            self.rows.each(Key::header(tree)..Key::header(tree + 1), |key, row| {
                if key.table <= table::ORPHAN {
                    hasher.update(&encode(&(key, &row)));
                }
                for (block, pointer) in extent::pointers(key, &row, extent::ALL) {
                    hasher.update(&encode(&block)).update(&pointer.sum);
                }
                self.store.check()
            })?;
        }
        Ok(ContentHash(hasher.finalize().into()))
    }

    /// Visits one batch for each row and extent of the tree.
    pub(crate) fn each_batch(&self, tree: u64, mut visit: impl FnMut(Batch) -> io::Result<()>) -> io::Result<()> {
        self.rows.each(Key::header(tree)..Key::header(tree + 1), |key, row| {
            let mut batch = Batch::default();
            match key.table {
                table::EXTENT => batch.blocks = self.store.load(extent::pointers(key, &row, extent::ALL).collect())?,
                ..=table::ORPHAN => batch.rows = [(key, Some(row))].into(),
                _ => return Ok(()),
            }
            visit(batch)
        })
    }
}

impl Store {
    /// A store whose files are already unlinked, and whose blocks are never synced.
    pub(crate) fn temporary(directory: &Path) -> io::Result<Arc<Self>> {
        let directory = Scratch(directory.into());
        let mut store = Self::create(&directory.0)?;
        Arc::get_mut(&mut store).expect("the store is new").is_temporary = true;
        Ok(store)
    }

    /// Applies a valid batch, whatever its trees hold already.
    pub(crate) fn apply_unlimited(&self, batch: Batch) -> io::Result<()> {
        let sizes = batch.keys().map(|key| (key.tree, u64::MAX)).collect();
        self.apply(batch, &sizes).map(drop)
    }

    /// The same for a store under construction, with the checkpoints that bound its memory.
    pub(crate) fn fill(self: &Arc<Self>, batch: Batch) -> io::Result<()> {
        self.apply_unlimited(batch)?;
        if self.backlog() > Some(0) { self.checkpoint(&Control::default())() } else { Ok(()) }
    }
}
