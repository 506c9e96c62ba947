//! Moves objects' rows from the cell to the pages, a bounded round at a time.
//!
//! A round reads the root of the pages and then the rows, stores the new pages, and swaps the root if it is still the
//! same. Only then does it evict the rows that have not changed since. It can therefore stop anywhere.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering::SeqCst,
    time::Duration,
};

use bocage_blob::Owner;
use bocage_task::lock;
use futures::future::try_join_all;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout},
};

use super::{
    Gateway,
    commit::{Eviction, Step},
    transaction::{Transaction, row_bytes},
};
use crate::{
    Data, Result, Row, Value,
    cell::ROWS_MAX,
    error::ensure,
    index::{Merge, key_of},
    model::{self, Bucket, DAY_MS, Document, FORMAT, Pages, Root},
    wire,
};

/// The rows of one round. They bound its memory and its pins.
const ROUND_BYTES_MAX: u64 = if cfg!(test) { 8 << 10 } else { 1 << 20 };
/// Pages that are sent at once, and so share the replicas' fsyncs.
const PAGES_IN_FLIGHT_MAX: usize = 64;
/// After a failure, or while the voters are too old.
const RETRY: Duration = Duration::from_secs(10);
/// A few changes wait no longer than this, because snapshots keep the objects that stale pages name.
const FLUSH_PAUSE_MAX: Duration = Duration::from_mins(10);
/// Between two searches for locks that have expired.
const RESIDENT_PAUSE_MAX: Duration = Duration::from_hours(6);

type Buffered = Vec<(Row, Value)>;

impl Gateway {
    pub(super) async fn flush_when_due(&self) {
        let mut flushed = Instant::now();
        loop {
            let _ = timeout(RETRY, self.backlog_grew.notified()).await;
            let (backlog, waited) = (*lock(&self.backlog), flushed.elapsed());
            let is_due = backlog.is_due(lock(&self.limits).index_bytes)
                || (waited >= FLUSH_PAUSE_MAX && self.has_stale_pages.load(SeqCst))
                || (waited >= RESIDENT_PAUSE_MAX && backlog.has_many_residents());
            if !is_due || self.cell.format() < FORMAT {
                continue;
            }
            if let Err(error) = self.flush().await {
                tracing::warn!(%error, "cannot move a bucket's index to disk");
                sleep(RETRY).await;
            } else {
                flushed = Instant::now();
            }
        }
    }

    /// Moves every row that may leave the cell.
    pub(crate) async fn flush(&self) -> Result {
        let _alone = self.flushing.lock().await;
        lock(&self.backlog).begin_flush();
        let had_stale_pages = self.has_stale_pages.swap(false, SeqCst);
        let result = self.flush_buckets().await;
        self.has_stale_pages.fetch_or(had_stale_pages && result.is_err(), SeqCst);
        self.has_garbage.store(true, SeqCst);
        lock(&self.page_pins).clear();
        lock(&self.backlog).end_flush(result.as_ref().ok().copied());
        *lock(&self.flush_problem) = result.as_ref().err().map(|it| it.message().unwrap_or_default().into());
        result.map(drop)
    }

    /// Why the last attempt to move the index to disk has failed, if it has.
    pub fn flush_problem(&self) -> Option<String> {
        lock(&self.flush_problem).clone()
    }

    /// Returns the bytes that had to stay.
    async fn flush_buckets(&self) -> Result<u64> {
        let (seen, mut values) = self.cell.get(None, vec![Row::root()]).await?;
        let root: Root = values.pop().flatten().map_or(Ok(Root::default()), |it| wire::decode(&it.bytes))?;
        let (mut buckets, mut resident) = (BTreeMap::new(), root.check()?.index_bytes);
        lock(&self.backlog).observe(resident);
        for table in [Row::bucket(""), Row::removed("")] {
            let mut rows = Scan::new(self, seen, table, None);
            while let Some(found) = rows.next().await? {
                buckets.extend(found.into_iter().map(|(row, value)| (row.key.clone(), (row, value.version))));
            }
        }
        for (name, (row, version)) in buckets {
            for table in [Row::versions(&name, "").all(), Row::head(&name, "")] {
                resident = resident.saturating_sub(self.flush_table(seen, &name, table).await?);
            }
            if !row.is_bucket() {
                self.evict(vec![(row, version)]).await?;
            }
        }
        Ok(resident)
    }

    /// Returns the bytes that it moved.
    async fn flush_table(&self, seen: u64, bucket: &str, table: Row) -> Result<u64> {
        let (mut after, mut moved) = (None, 0);
        while !self.cell.list(Some(seen), table.clone(), after.clone(), 1).await?.1.is_empty() {
            let (seen, mut values) = self.cell.get(None, vec![Row::pages()]).await?;
            let mut scan = Scan::new(self, seen, table.clone(), after.clone());
            let rows = self.movable(bucket, &mut scan).await?;
            match values.pop().flatten() {
                _ if rows.is_empty() => {}
                // Deletions leave tombstones only from here on, so these rows must be read again.
                None => {
                    self.submit(bucket.into(), Step::Publish { base: 0, pages: Pages::default() })?.await?;
                    continue;
                }
                Some(base) => {
                    moved += rows.iter().map(|(row, value)| row_bytes(row, &value.bytes)).sum::<u64>();
                    self.move_rows(bucket, &base, rows).await?;
                }
            }
            if scan.is_finished {
                break;
            }
            after = scan.after;
        }
        Ok(moved)
    }

    /// A version with a compliance lock stays in the cell with its key's head, because only there can apply guard it.
    async fn movable(&self, bucket: &str, scan: &mut Scan<'_>) -> Result<Buffered> {
        let (mut rows, mut bytes) = (Buffered::new(), 0);
        while bytes < ROUND_BYTES_MAX
            && let Some(found) = scan.next().await?
        {
            for (row, value) in found.into_iter().filter(|(row, value)| !is_locked(row, value)) {
                bytes += row_bytes(&row, &value.bytes);
                rows.push((row, value));
            }
        }
        // A lock that begins after this search also rewrites the head, which is then not evicted.
        if scan.table == Row::head(bucket, "") && !rows.is_empty() {
            let mut versions = Scan::new(self, scan.seen, Row::versions(bucket, "").all(), None);
            let mut locked = BTreeSet::new();
            while let Some(found) = versions.next().await? {
                let found = found.into_iter().filter(|(row, value)| is_locked(row, value));
                locked.extend(found.map(|(row, _)| row.versions_of_key()));
            }
            rows.retain(|(row, _)| locked.is_empty() || !locked.contains(&Row::versions(bucket, &row.key)));
        }
        Ok(rows)
    }

    async fn move_rows(&self, bucket: &str, base: &Value, rows: Buffered) -> Result {
        let edits = rows.iter().map(|(row, value)| (key_of(&row.table, &row.key), value.bytes.clone())).collect();
        let mut merge = Merge::new(&self.index.reader, Owner(self.cell.id()), wire::decode(&base.bytes)?, edits);
        loop {
            let pages = merge.next_pages(PAGES_IN_FLIGHT_MAX).await?;
            if pages.is_empty() {
                break;
            }
            lock(&self.page_pins).extend(pages.iter().map(|(extent, _)| extent));
            let stores: Vec<_> = pages.into_iter().map(|(_, data)| self.store_page(Data(data))).collect();
            try_join_all(stores).await?;
        }
        self.submit(bucket.into(), Step::Publish { base: base.version, pages: merge.into_pages() })?.await?;
        lock(&self.page_pins).clear();
        self.evict(rows.into_iter().map(|(row, value)| (row, value.version)).collect()).await
    }

    async fn evict(&self, rows: Vec<(Row, u64)>) -> Result {
        let (done, outcome) = oneshot::channel();
        self.evictions.send(Eviction { rows, done }).await.map_err(|_| super::stopped())?;
        outcome.await.map_err(|_| super::stopped())?
    }
}

impl Transaction<'_> {
    /// Swaps the root of the pages if its row still has the version `base`, before rows of this bucket are evicted.
    pub(super) async fn publish(&mut self, name: &str, base: u64, pages: &Pages) -> Result {
        let current = self.versioned(vec![Row::pages()]).await?.pop().flatten();
        ensure!(current.unwrap_or(0) == base, OperationAborted, "Another gateway has flushed the index meanwhile.");
        if let Some(mut bucket) = self.get::<Bucket>(&Row::bucket(name)).await?
            && bucket.documents.insert(Document::Paged, Data::default()).is_none()
        {
            self.set(Row::bucket(name), &bucket).await?;
        }
        self.root.format = FORMAT;
        self.set(Row::pages(), pages).await
    }
}

/// The margin is for the cell's clock, by which apply judges the eviction.
fn is_locked(row: &Row, value: &Value) -> bool {
    let retention = row.object_in(&value.bytes).and_then(|object| object.attributes.retention);
    retention.is_some_and(|it| it.is_compliance && it.until_ms.saturating_add(DAY_MS) > model::passed_ms())
}

/// Reads the cell's own rows of a table, with their versions and tombstones.
struct Scan<'a> {
    gateway: &'a Gateway,
    seen: u64,
    table: Row,
    after: Option<String>,
    is_finished: bool,
}

impl<'a> Scan<'a> {
    const fn new(gateway: &'a Gateway, seen: u64, table: Row, after: Option<String>) -> Self {
        Self { gateway, seen, table, after, is_finished: false }
    }

    async fn next(&mut self) -> Result<Option<Buffered>> {
        if self.is_finished {
            return Ok(None);
        }
        let (cell, limit) = (&self.gateway.cell, u32::try_from(ROWS_MAX).unwrap_or(u32::MAX));
        let (index, keys) = cell.list(Some(self.seen), self.table.clone(), self.after.clone(), limit).await?;
        (self.seen, self.is_finished) = (index, keys.len() < ROWS_MAX);
        let Some(last) = keys.last() else { return Ok(None) };
        self.after = Some(last.clone());
        let rows: Vec<_> = keys.into_iter().map(|key| Row { table: self.table.table.clone(), key }).collect();
        let (index, values) = cell.get(Some(index), rows.clone()).await?;
        self.seen = index;
        Ok(Some(rows.into_iter().zip(values).filter_map(|(row, value)| Some((row, value?))).collect()))
    }
}
