//! The rows of a store: recent changes in memory, over a redb table that changes only at checkpoints.
use std::{collections::BTreeMap, io, ops::Range, sync::Arc};

use redb::{Database, ReadOnlyTable, ReadableDatabase, ReadableTable, StorageBackend, TableDefinition};

use crate::{
    batch::Key,
    codec::{Data, corrupt},
};

const ROWS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("rows");
const CACHE_BYTES: usize = 4 << 20;

/// `None` marks a deleted row.
pub(crate) type Changes = BTreeMap<Key, Option<Data>>;
type Table = ReadOnlyTable<&'static [u8], &'static [u8]>;

#[derive(Clone)]
pub(super) struct Index(Arc<Database>);

impl Index {
    pub(super) fn open(pages: impl StorageBackend) -> io::Result<Self> {
        Database::builder()
            .set_cache_size(CACHE_BYTES)
            .create_with_backend(pages)
            .map(Arc::new)
            .map(Self)
            .map_err(failure)
    }

    /// Atomic, and durable on return.
    pub(super) fn commit(&self, changes: &Changes) -> io::Result<()> {
        let mut transaction = self.0.begin_write().map_err(failure)?;
        // Otherwise, opening after a crash reads the whole file.
        transaction.set_quick_repair(true);
        let mut table = transaction.open_table(ROWS).map_err(failure)?;
        for (key, row) in changes {
            let key = pack(*key);
            match row {
                Some(row) => table.insert(&key[..], &row.0[..]),
                None => table.remove(&key[..]),
            }
            .map_err(failure)?;
        }
        drop(table);
        transaction.commit().map_err(failure)
    }

    pub(super) fn rows(&self) -> io::Result<Rows> {
        let table = self.0.begin_read().map_err(failure)?.open_table(ROWS).map_err(failure)?;
        Ok(Rows { recent: Changes::new(), frozen: Arc::default(), table: Arc::new(table) })
    }
}

/// A clone is unaffected by later changes.
#[derive(Clone)]
pub(crate) struct Rows {
    pub(super) recent: Changes,
    /// The changes that a checkpoint is writing.
    pub(super) frozen: Arc<Changes>,
    table: Arc<Table>,
}

impl Rows {
    pub(crate) fn get(&self, key: Key) -> io::Result<Option<Data>> {
        if let Some(row) = self.recent.get(&key).or_else(|| self.frozen.get(&key)) {
            return Ok(row.clone());
        }
        Ok(self.table.get(&pack(key)[..]).map_err(failure)?.map(|row| Data::copy(row.value())))
    }

    /// Reads from the start of `range`, looking at no more than `limit` rows of each layer.
    pub(crate) fn scan(&self, range: Range<Key>, limit: usize) -> io::Result<Page> {
        let (start, end) = (pack(range.start), pack(range.end));
        let mut page = Page { rows: BTreeMap::new(), range };
        for row in self.table.range(&start[..]..&end[..]).map_err(failure)? {
            let (key, row) = row.map_err(failure)?;
            let key = unpack(key.value()).ok_or_else(|| corrupt("the index holds a malformed key"))?;
            if page.rows.len() == limit {
                page.range.end = key;
                break;
            }
            page.rows.insert(key, Data::copy(row.value()));
        }
        page.patch(&self.frozen, limit);
        page.patch(&self.recent, limit);
        Ok(page)
    }

    /// Visits every row of `range` in order, with bounded memory.
    pub(crate) fn each(
        &self,
        mut range: Range<Key>,
        mut visit: impl FnMut(Key, Data) -> io::Result<()>,
    ) -> io::Result<()> {
        while !range.is_empty() {
            let page = self.scan(range.clone(), PAGE_ROWS)?;
            range.start = page.range.end;
            page.rows.into_iter().try_for_each(|(key, row)| visit(key, row))?;
        }
        Ok(())
    }
}

/// A good `limit` for a long scan.
pub(crate) const PAGE_ROWS: usize = 128;

/// All rows within `range`. There may be none even though the scan has not reached its end.
pub(crate) struct Page {
    pub rows: BTreeMap<Key, Data>,
    pub range: Range<Key>,
}

impl Page {
    pub(crate) fn patch(&mut self, changes: &Changes, limit: usize) {
        for (count, (key, row)) in changes.range(self.range.clone()).enumerate() {
            if count == limit {
                self.range.end = *key;
                self.rows.split_off(key);
                return;
            }
            match row {
                Some(row) => self.rows.insert(*key, row.clone()),
                None => self.rows.remove(key),
            };
        }
    }
}

/// Big-endian, so that the bytes sort as the keys do.
fn pack(key: Key) -> Vec<u8> {
    [&key.tree.to_be_bytes()[..], &key.inode.to_be_bytes(), &[key.table], &key.index.to_be_bytes()].concat()
}

fn unpack(bytes: &[u8]) -> Option<Key> {
    let number = |at: usize| Some(u64::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
    Some(Key { tree: number(0)?, inode: number(8)?, table: *bytes.get(16)?, index: number(17)? })
}

fn failure(error: impl Into<redb::Error>) -> io::Error {
    match error.into() {
        redb::Error::Io(error) => error,
        error @ (redb::Error::Corrupted(_) | redb::Error::TableDoesNotExist(_)) => {
            corrupt(format!("the index is damaged: {error}"))
        }
        error => io::Error::other(format!("the index failed: {error}")),
    }
}
