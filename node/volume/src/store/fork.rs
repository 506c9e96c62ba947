//! Stores that keep their changes in memory, to read a replica whose disk takes no writes.
use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{Arc, Mutex},
};

use bocage_task::lock;
use redb::{BackendError, StorageBackend};
use rustix::fs::{MemfdFlags, memfd_create};

use super::{
    State, Store, View,
    index::Index,
    pages::{PAGE_BYTES, Pages},
    slots::Slots,
};
use crate::host::read_file;

impl Store {
    /// The last checkpoint. Nothing else may open the directory while the view is in use.
    pub(crate) fn open_read_only(directory: &Path) -> io::Result<View> {
        let (pages, blocks) = (Pages::open_read_only(directory)?, read_file(&directory.join("blocks"))?);
        let index = Index::open(Shadow { pages: pages.clone(), length: Mutex::default(), written: Mutex::default() })?;
        let (store, control) = Self::assemble(index, pages, blocks, Box::new(|_, _| ()))?;
        Ok(store.view(control))
    }

    /// A store that continues from the view. It takes batches, but must never take a checkpoint.
    pub(crate) fn fork(base: View) -> io::Result<Arc<Self>> {
        let (origin, mut slots) = (base.store.clone(), Slots::default());
        slots.end = lock(&origin.state).slots.end;
        Ok(Arc::new(Self {
            index: origin.index.clone(),
            pages: origin.pages.clone(),
            blocks: memfd_create("volume-fork", MemfdFlags::CLOEXEC)?.into(),
            first_slot: slots.end,
            is_temporary: true,
            repair: Box::new(move |key, sum| (origin.repair)(key, sum)),
            state: Mutex::new(State { rows: base.rows.clone(), slots, unsaved: 0, streams: Vec::new() }),
            base: Some(base),
        }))
    }
}

/// Absorbs the few pages that redb writes when it opens and closes a file.
#[derive(Debug)]
struct Shadow {
    pages: Pages,
    length: Mutex<Option<u64>>,
    /// By offset. Every access starts at a page boundary.
    written: Mutex<BTreeMap<u64, Vec<u8>>>,
}

impl StorageBackend for Shadow {
    fn len(&self) -> Result<u64, BackendError> {
        lock(&self.length).map_or_else(|| self.pages.len(), Ok)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        for (offset, out) in (offset..).step_by(PAGE_BYTES).zip(out.chunks_mut(PAGE_BYTES)) {
            match lock(&self.written).get(&offset) {
                Some(page) => out.copy_from_slice(&page[..out.len()]),
                None => self.pages.read(offset, out)?,
            }
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        *lock(&self.length) = Some(length);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        for (offset, data) in (offset..).step_by(PAGE_BYTES).zip(data.chunks(PAGE_BYTES)) {
            lock(&self.written).entry(offset).or_insert_with(|| vec![0; PAGE_BYTES])[..data.len()]
                .copy_from_slice(data);
        }
        Ok(())
    }
}
