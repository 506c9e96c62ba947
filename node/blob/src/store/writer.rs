//! Writes a tree whose manifest is known only at the end, such as a volume snapshot.

use std::{
    io::Read,
    path::Path,
    sync::{Arc, Mutex},
};

use bocage_task::lock;

use super::{Store, marks::Marks, upload::Purpose};
use crate::{
    Chunk, Owner, Result, Tree,
    batch::{self, BATCH_BYTES_MAX, BATCH_CHUNKS_MAX},
    chunker,
    tree::Draft,
};

/// Stores chunks as they are read. If it is dropped unfinished, the next collection frees them.
pub struct Writer {
    draft: Draft,
    pending: Pending,
}

struct Pending {
    store: Store,
    owner: Owner,
    /// Protects the chunks from collection until a manifest lists them.
    pins: Arc<Mutex<Marks>>,
    batch: Vec<u8>,
    chunks: usize,
}

impl Store {
    #[must_use]
    pub fn writer(&self, owner: Owner) -> Writer {
        let pins = self.0.collector.pins(owner);
        let pending = Pending { store: self.clone(), owner, pins, batch: batch::HEADER.to_vec(), chunks: 0 };
        Writer { draft: Draft::new(owner), pending }
    }
}

impl Writer {
    /// Adds a file, in any order. After a failure the writer remains usable, without that file.
    pub fn add(&mut self, path: &str, mut content: impl Read) -> Result<()> {
        chunker::add(&mut self.draft, path, Path::new(path), &mut content, |chunk, data| self.pending.push(chunk, data))
    }

    /// Commits the tree. It is not collected while the `Arc` is held.
    pub fn finish(mut self) -> Result<Arc<Tree>> {
        self.pending.flush()?;
        let (tree, _) = self.pending.store.register(Arc::new(self.draft.finish()))?;
        self.pending.store.commit(tree.root())?;
        Ok(tree)
    }
}

impl Pending {
    fn push(&mut self, chunk: Chunk, data: &[u8]) -> Result<()> {
        if self.chunks == BATCH_CHUNKS_MAX || self.batch.len() + batch::record_bytes(&chunk) > BATCH_BYTES_MAX {
            self.flush()?;
        }
        lock(&self.pins).insert(&chunk);
        self.batch.extend_from_slice(&chunk.encode());
        self.batch.extend_from_slice(data);
        self.chunks += 1;
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        self.store.put_records(self.owner, batch::records(&self.batch).collect::<Result<_>>()?, Purpose::New)?;
        self.batch.truncate(batch::HEADER.len());
        self.chunks = 0;
        Ok(())
    }
}
