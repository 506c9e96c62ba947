//! Streams one file out of the store.

use std::io::{self, BufRead, Read};
use std::sync::Arc;

use super::Store;
use crate::{Error, Result, Tree};

/// Holds one verified chunk at a time. Its errors wrap an [`Error`]. After a repair, a failed read can be repeated.
#[derive(Debug)]
pub struct Reader {
    store: Store,
    tree: Arc<Tree>,
    file: usize,
    next_chunk: usize,
    buffer: Vec<u8>,
    consumed: usize,
}

impl Store {
    /// Fails only if the tree has no such file.
    pub fn reader(&self, tree: &Arc<Tree>, path: &str) -> Result<Reader> {
        let file = tree.position(path).ok_or_else(|| Error::UnknownFile { root: tree.root(), path: path.into() })?;
        Ok(Reader { store: self.clone(), tree: tree.clone(), file, next_chunk: 0, buffer: Vec::new(), consumed: 0 })
    }
}

impl BufRead for Reader {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.consumed == self.buffer.len()
            && let Some(chunk) = self.tree.files()[self.file].chunks.get(self.next_chunk)
        {
            self.buffer.clear();
            self.consumed = 0;
            self.store.append_chunk(&self.tree, chunk, &mut self.buffer)?;
            self.next_chunk += 1;
        }
        Ok(&self.buffer[self.consumed..])
    }

    fn consume(&mut self, amount: usize) {
        self.consumed = (self.consumed + amount).min(self.buffer.len());
    }
}

impl Read for Reader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(out)?;
        self.consume(count);
        Ok(count)
    }
}
