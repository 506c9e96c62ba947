//! A bucket's index as readers see it: the rows in the cell, over older rows in a tree of pages.
//!
//! The cell is the write buffer. A row there takes precedence, and an empty one is a tombstone. The gateway copies rows
//! to the pages before it evicts them, so the index reads the same throughout.

mod page;
mod reader;
mod merge;

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Bound,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use futures::future::BoxFuture;

pub(crate) use self::{
    merge::Merge,
    page::{Link, Page, key_of, row_of},
    reader::{Found, GATEWAY_CACHE_BYTES_MAX, Reader, SCAN_CACHE_BYTES_MAX, lost},
};
use crate::{
    Backend, Call, Cell, Data, Reply, Result, Row,
    cell::{LIST_KEYS_MAX, PAGE_BYTES_MAX, ROWS_MAX},
    error,
    model::{Bucket, Document, Extent, Pages},
    wire::{self, Query},
};

/// Times that one read starts again, because the pages that it began with were replaced and collected.
const RESTARTS_MAX: usize = 4;

pub(crate) struct Index {
    buffer: Buffer,
    pub(crate) reader: Reader,
    /// If it is set, reads skip lost pages and raise it, instead of failing.
    has_skipped: Option<AtomicBool>,
}

enum Buffer {
    Cell(Arc<dyn Cell>),
    Captured(Arc<BTreeMap<Row, Bytes>>),
}

/// Part of a scan.
pub(crate) struct Scanned {
    pub(crate) index: u64,
    pub(crate) rows: Vec<(String, Data)>,
    /// Where to go on. There may be more even if `rows` is empty.
    pub(crate) next: Option<String>,
}

impl Index {
    pub(crate) fn new(cell: Arc<dyn Cell>, reader: Reader) -> Self {
        Self { buffer: Buffer::Cell(cell), reader, has_skipped: None }
    }

    /// As it was when the cell had these rows.
    pub(crate) fn captured(rows: Arc<BTreeMap<Row, Bytes>>, reader: Reader) -> Self {
        Self { buffer: Buffer::Captured(rows), reader, has_skipped: None }
    }

    pub(crate) fn skipping_lost_pages(self) -> Self {
        Self { has_skipped: Some(false.into()), ..self }
    }

    pub(crate) fn has_skipped(&self) -> bool {
        self.has_skipped.as_ref().is_some_and(|it| it.load(Relaxed))
    }

    /// Like [`Self::has_skipped`], since the last call.
    pub(crate) fn take_skipped(&self) -> bool {
        self.has_skipped.as_ref().is_some_and(|it| it.swap(false, Relaxed))
    }

    pub(crate) async fn query(&self, seen: Option<u64>, query: Query) -> Result<Reply> {
        match query {
            Query::Get(rows) => {
                let (index, values) = self.get(seen, &rows).await?;
                Ok(Reply::Values(index, values.into_iter().map(|it| it.map(Data)).collect()))
            }
            Query::Scan { prefix, after, limit } => {
                let Scanned { index, rows, next } = self.scan(seen, &prefix, after, limit).await?;
                Ok(Reply::Page { index, rows, next })
            }
        }
    }

    /// Fewer than [`ROWS_MAX`] rows, at one log index.
    async fn get(&self, mut seen: Option<u64>, rows: &[Row]) -> Result<(u64, Vec<Option<Bytes>>)> {
        'read: for _ in 0..=RESTARTS_MAX {
            let (index, mut values, root) = self.buffer.get(seen, rows).await?;
            let Some(root) = root else { return Ok((index, values)) };
            for (row, value) in rows.iter().zip(&mut values) {
                *value = match value.take() {
                    Some(bucket) if row.is_bucket() => Some(unmarked(bucket)?),
                    None if row.is_paged() => match self.reader.get(root, &key_of(&row.table, &row.key)).await? {
                        Found::At(value) => Some(value),
                        Found::Nothing => None,
                        Found::Lost(_) => match self.restart(root).await? {
                            None => None,
                            newer => {
                                seen = newer;
                                continue 'read;
                            }
                        },
                    },
                    value => value.filter(|it| !it.is_empty()),
                };
            }
            return Ok((index, values));
        }
        Err(too_slow())
    }

    /// Each row is as it was at some time during the call.
    pub(crate) async fn scan(
        &self,
        seen: Option<u64>,
        prefix: &Row,
        after: Option<String>,
        limit: u32,
    ) -> Result<Scanned> {
        let limit = limit.clamp(1, LIST_KEYS_MAX);
        // The cell comes first: a row that leaves it afterwards is in the pages by then.
        let (mut index, keys) = self.buffer.list(seen, prefix, after.clone(), limit).await?;
        let mut next = keys.last().filter(|_| keys.len() == limit as usize).cloned();
        let mut found = BTreeMap::new();
        if prefix.is_paged() {
            let paged = self.scan_pages(index, prefix, after.as_deref(), limit).await?;
            (index, next) = (paged.index, next.into_iter().chain(paged.next).min());
            found.extend(paged.rows.into_iter().map(|(key, value)| (key, Some(value.0))));
        }
        found.extend(keys.into_iter().map(|key| (key, None)));
        found.retain(|key, _| next.as_ref().is_none_or(|next| key <= next));

        let in_table = |key: &String| Row { table: prefix.table.clone(), key: key.clone() };
        let buffered: Vec<_> =
            found.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| in_table(key)).collect();
        let (mut batches, mut values) = (buffered.chunks(ROWS_MAX - 1), VecDeque::new());
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for (key, paged) in found {
            if paged.is_none() && values.is_empty() {
                let read = self.get(Some(index), batches.next().unwrap_or_default()).await?;
                (index, values) = (read.0, read.1.into());
            }
            let Some(value) = paged.or_else(|| values.pop_front().flatten()) else { continue };
            bytes += value.len();
            rows.push((key.clone(), Data(value)));
            if bytes > PAGE_BYTES_MAX {
                return Ok(Scanned { index, rows, next: Some(key) });
            }
        }
        Ok(Scanned { index, rows, next })
    }

    async fn scan_pages(&self, mut seen: u64, prefix: &Row, after: Option<&str>, limit: u32) -> Result<Scanned> {
        let (first, after) = (key_of(&prefix.table, &prefix.key), after.map(|key| key_of(&prefix.table, key)));
        let within = |key: Bytes| Some(row_of(&key).filter(|_| key.starts_with(&first))?.key);
        for _ in 0..=RESTARTS_MAX {
            let (index, _, root) = self.buffer.get(Some(seen), &[]).await?;
            let root = root.unwrap_or_default();
            let (rows, end) = match self.reader.range(root, &first, after.as_deref(), limit as usize).await? {
                Found::At(range) => (range.rows, range.end),
                Found::Nothing => (Vec::new(), None),
                Found::Lost(last) => match self.restart(root).await? {
                    None => (Vec::new(), last),
                    Some(newer) => {
                        seen = newer;
                        continue;
                    }
                },
            };
            let rows = rows.into_iter().map(|(key, value)| Ok((within(key).ok_or_else(lost)?, Data(value))));
            return Ok(Scanned { index, rows: rows.collect::<Result<_>>()?, next: end.and_then(within) });
        }
        Err(too_slow())
    }

    /// After a page of this tree was not found: the log index to read again at, or `None` to skip the page.
    async fn restart(&self, root: Extent) -> Result<Option<u64>> {
        let (index, _, current) = self.buffer.get(None, &[]).await?;
        if current != Some(root) {
            return Ok(Some(index));
        }
        self.has_skipped.as_ref().ok_or_else(lost)?.store(true, Relaxed);
        Ok(None)
    }
}

impl Buffer {
    /// Also returns the root of the pages at the same log index, if there are any.
    async fn get(&self, seen: Option<u64>, rows: &[Row]) -> Result<(u64, Vec<Option<Bytes>>, Option<Extent>)> {
        let rows: Vec<_> = rows.iter().cloned().chain([Row::pages()]).collect();
        let (index, mut values): (_, Vec<_>) = match self {
            Self::Cell(cell) => {
                let (index, values) = cell.get(seen, rows).await?;
                (index, values.into_iter().map(|it| Some(it?.bytes)).collect())
            }
            Self::Captured(all) => (0, rows.iter().map(|row| all.get(row).cloned()).collect()),
        };
        let pages = values.pop().flatten().map(|it| wire::decode::<Pages>(&it)).transpose()?;
        Ok((index, values, pages.map(|it| it.root)))
    }

    async fn list(
        &self,
        seen: Option<u64>,
        prefix: &Row,
        after: Option<String>,
        limit: u32,
    ) -> Result<(u64, Vec<String>)> {
        let all = match self {
            Self::Cell(cell) => return cell.list(seen, prefix.clone(), after, limit).await,
            Self::Captured(all) => all,
        };
        tokio::task::consume_budget().await;
        let after = after.map(|key| Row { table: prefix.table.clone(), key }).filter(|after| after >= prefix);
        let rows = all.range((after.as_ref().map_or(Bound::Included(prefix), Bound::Excluded), Bound::Unbounded));
        let rows = rows.map(|(row, _)| row).take_while(|row| row.is_within(prefix));
        Ok((0, rows.take(limit as usize).map(|row| row.key.clone()).collect()))
    }
}

/// Reads the index where there is no gateway.
impl Backend for Index {
    fn call(&self, call: Call) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move {
            let Call::Query { seen, query } = call else { return Err(error::unexpected()) };
            self.query(seen, query).await
        })
    }
}

/// The mark stops only the older nodes that read the cell themselves. Those that ask a gateway can go on.
fn unmarked(bucket: Bytes) -> Result<Bytes> {
    let mut decoded: Bucket = wire::decode(&bucket)?;
    Ok(if decoded.documents.remove(&Document::Paged).is_some() { wire::encode(&decoded) } else { bucket })
}

fn too_slow() -> crate::Error {
    error::unavailable("The bucket's index changes faster than this node can read it. Try again.")
}
