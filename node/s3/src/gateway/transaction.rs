//! The index as the next commit would leave it: one mutation's writes, over the batch's, over the committed rows.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering::SeqCst,
};

use bocage_task::lock;
use bytes::Bytes;
use futures::future::join_all;
use minicbor::Encode;
use s3s::s3_error;

use super::{Gateway, Limits, Mutation};
use crate::{
    Result, Row,
    cell::ROWS_MAX,
    error,
    index::{self, Found},
    model::{self, Pages, Root, Usage},
    planted::Bug,
    wire::{self, Stored},
};

/// The rows of a bucket's index that are in its cell. The rest of the cell's 64 MiB is left for deletions.
pub const INDEX_BYTES_MAX: u64 = 60 << 20;
const MARKER_BYTES: u64 = 3 << 20;
/// What the cell counts for each row.
const ROW_OVERHEAD_BYTES: usize = 64;
/// The values in one commit, unless it has a single mutation.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// Committed rows that a gateway remembers.
const CACHED_ROWS_MAX: usize = 256;

/// The cell's own rows, with tombstones.
type Rows = BTreeMap<Row, Option<Bytes>>;

pub(super) struct Transaction<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) root: Root,
    pub(super) has_garbage: bool,
    /// The root without the current mutation.
    kept: Root,
    committed: Root,
    /// Of the committed root row. `None` until it is read.
    version: Option<u64>,
    current: Rows,
    batch: Rows,
    cache: Rows,
}

impl<'a> Transaction<'a> {
    pub(super) fn new(gateway: &'a Gateway) -> Self {
        let (root, current, batch, cache) = Default::default();
        Self { gateway, root, has_garbage: false, kept: root, committed: root, version: None, current, batch, cache }
    }

    /// Reads the `wanted` rows at once, to save a round trip for each.
    pub(super) async fn begin(&mut self, wanted: Vec<Row>) -> Result {
        if self.version.is_none() {
            let value = self.gateway.cell.get(None, vec![Row::root()]).await?.1.pop().flatten();
            self.kept = value.as_ref().map_or(Ok(Root::default()), |it| wire::decode(&it.bytes))?.check()?;
            (self.root, self.committed, self.version) = (self.kept, self.kept, Some(value.map_or(0, |it| it.version)));
        }
        if self.cache.len() > CACHED_ROWS_MAX {
            self.cache.clear();
        }
        self.fetch(wanted.iter().cloned().chain([Row::pages()]).collect()).await?;
        if let Some(Pages { root, .. }) = self.pages().await? {
            let paged = wanted.iter().filter(|row| matches!(self.cache.get(row), Some(None)));
            let keys: Vec<_> = paged.map(|row| index::key_of(&row.table, &row.key)).collect();
            let reads: Vec<_> = keys.iter().map(|key| self.gateway.index.reader.get(root, key)).collect();
            join_all(reads).await;
        }
        Ok(())
    }

    async fn fetch(&mut self, mut rows: Vec<Row>) -> Result {
        rows.retain(|row| !self.cache.contains_key(row));
        for rows in rows.chunks(ROWS_MAX) {
            self.versioned(rows.into()).await?;
        }
        Ok(())
    }

    /// Reads committed rows into the cache, and returns their versions.
    pub(super) async fn versioned(&mut self, rows: Vec<Row>) -> Result<Vec<Option<u64>>> {
        let (_, values) = self.gateway.cell.get(self.version, rows.clone()).await?;
        let versions = values.iter().map(|value| Some(value.as_ref()?.version)).collect();
        self.cache.extend(rows.into_iter().zip(values).map(|(row, value)| (row, value.map(|it| it.bytes))));
        Ok(versions)
    }

    /// Starts the batch with the deletion of the rows that still have these versions.
    pub(super) async fn evict(&mut self, rows: &[(Row, u64)]) -> Result {
        if rows.is_empty() {
            return Ok(());
        }
        let versions = self.versioned(rows.iter().map(|(row, _)| row.clone()).collect()).await?;
        for ((row, flushed), version) in rows.iter().zip(versions) {
            if version == Some(*flushed) || Bug::BlindEviction.is_planted() {
                self.stage(row.clone(), None).await?;
            }
        }
        self.keep(None)
    }

    pub(super) async fn pages(&mut self) -> Result<Option<Pages>> {
        self.raw(&Row::pages()).await?.map(|bytes| wire::decode(&bytes)).transpose()
    }

    async fn raw(&mut self, row: &Row) -> Result<Option<Bytes>> {
        if let Some(value) = self.current.get(row).or_else(|| self.batch.get(row)).or_else(|| self.cache.get(row)) {
            return Ok(value.clone());
        }
        self.fetch(vec![row.clone()]).await?;
        self.cache.get(row).cloned().ok_or_else(error::unexpected)
    }

    async fn value(&mut self, row: &Row) -> Result<Option<Bytes>> {
        let raw = self.raw(row).await?;
        if raw.is_some() || !row.is_paged() {
            return Ok(raw.filter(|value| !value.is_empty()));
        }
        let root = self.pages().await?.unwrap_or_default().root;
        match self.gateway.index.reader.get(root, &index::key_of(&row.table, &row.key)).await? {
            Found::At(value) => Ok(Some(value)),
            Found::Nothing => Ok(None),
            // If another gateway has replaced the page, the commit fails and is repeated.
            Found::Lost(_) => Err(index::lost()),
        }
    }

    pub(super) async fn get<T: Stored>(&mut self, row: &Row) -> Result<Option<T>> {
        self.value(row).await?.map(|bytes| wire::decode(&bytes)).transpose()
    }

    /// The first rows under a prefix.
    pub(super) async fn list(&mut self, prefix: Row, limit: usize) -> Result<Vec<Row>> {
        let staged = self.batch.keys().chain(self.current.keys()).filter(|row| row.is_within(&prefix));
        let mut candidates: BTreeSet<_> = staged.cloned().collect();
        let (mut wanted, mut after) = (limit + candidates.len(), None);
        // A scan may find only tombstones, so each asks for more than the last.
        let mut size = u32::try_from(wanted).unwrap_or(u32::MAX);
        while wanted > 0 {
            let found = self.gateway.index.scan(self.version, &prefix, after, size).await?;
            let keys: Vec<_> = found.rows.into_iter().take(wanted).map(|(key, _)| key).collect();
            wanted = if found.next.is_some() { wanted - keys.len() } else { 0 };
            candidates.extend(keys.into_iter().map(|key| Row { table: prefix.table.clone(), key }));
            (after, size) = (found.next, size.saturating_mul(4));
        }
        self.fetch(candidates.iter().cloned().collect()).await?;
        let mut rows = Vec::new();
        for row in candidates {
            if rows.len() < limit && self.value(&row).await?.is_some() {
                rows.push(row);
            }
        }
        Ok(rows)
    }

    pub(super) async fn set(&mut self, row: Row, value: &(impl Encode<()> + Sync)) -> Result {
        self.stage(row, Some(wire::encode(value))).await
    }

    pub(super) async fn remove(&mut self, row: Row) -> Result {
        if !row.is_paged() || self.pages().await?.is_none() || Bug::NoTombstone.is_planted() {
            return self.stage(row, None).await;
        }
        // Even a row that is not in the pages needs a tombstone, because a flush may be taking it there.
        if self.value(&row).await?.is_some() {
            self.stage(row, Some(Bytes::new())).await?;
        }
        Ok(())
    }

    async fn stage(&mut self, row: Row, new: Option<Bytes>) -> Result {
        let [before, after] =
            [&self.raw(&row).await?, &new].map(|value| value.as_ref().map_or(0, |it| row_bytes(&row, it)));
        self.root.index_bytes = self.root.index_bytes.saturating_add(after).saturating_sub(before);
        self.current.insert(row, new);
        Ok(())
    }

    /// Follows the clock, so that numbers that a recovery lost are not given out again.
    pub(super) fn next_sequence(&mut self) -> u64 {
        self.root.sequence = self.root.sequence.saturating_add(1).max(model::now_ms());
        self.root.sequence
    }

    pub(super) async fn count(&mut self, bucket: &str, objects: i64, bytes: i64) -> Result {
        let usage: Usage = self.get(&Row::usage(bucket)).await?.unwrap_or_default();
        self.root.bytes = self.root.bytes.saturating_add_signed(bytes);
        self.has_garbage |= bytes < 0;
        let usage = Usage {
            objects: usage.objects.saturating_add_signed(objects),
            bytes: usage.bytes.saturating_add_signed(bytes),
        };
        self.set(Row::usage(bucket), &usage).await
    }

    /// Whether the current mutation must wait for the next commit.
    pub(super) fn overflows(&self) -> bool {
        let bytes: usize = self.batch.values().chain(self.current.values()).flatten().map(Bytes::len).sum();
        self.batch.len() + self.current.len() + 2 > ROWS_MAX || bytes > BATCH_BYTES_MAX
    }

    pub(super) fn undo(&mut self) {
        self.current.clear();
        self.root = self.kept;
    }

    /// Adds the current changes to the batch, unless they are a mutation's that grows the bucket past a limit.
    pub(super) fn keep(&mut self, mutation: Option<&Mutation>) -> Result {
        mutation.map_or(Ok(()), |it| self.check_limits(it))?;
        self.batch.extend(std::mem::take(&mut self.current));
        self.kept = self.root;
        Ok(())
    }

    fn check_limits(&self, mutation: &Mutation) -> Result {
        let Limits { bytes, index_bytes, is_over_budget } = *lock(&self.gateway.limits);
        let deletes = matches!(mutation, Mutation::Delete { .. } | Mutation::Configure(_) | Mutation::Remove);
        if self.root.index_bytes > self.kept.index_bytes.max(index_bytes + if deletes { MARKER_BYTES } else { 0 }) {
            if lock(&self.gateway.backlog).is_draining() {
                return Err(s3_error!(SlowDown, "The bucket is moving its index to disk."));
            }
            return Err(error::quota(format_args!(
                "The bucket's index is full. Locked objects, open uploads and rows that cannot be moved to disk are \
                 limited to {index_bytes} bytes. See `bocage bucket status`, and delete objects or use another bucket."
            )));
        }
        if let Some(limit) = bytes.filter(|limit| self.root.bytes > self.kept.bytes.max(*limit)) {
            return Err(error::quota(format_args!(
                "The bucket is limited to {limit} bytes. Delete objects and their old versions, or run \
                 `bocage bucket update --size`."
            )));
        }
        if is_over_budget && self.root.bytes > self.kept.bytes {
            return Err(error::quota("The bucket has used its monthly budget. Raise it with `bocage budget`."));
        }
        Ok(())
    }

    /// False if another commit came first. After that or an error, the transaction must be replaced.
    pub(super) async fn commit(&mut self) -> Result<bool> {
        let root = wire::encode(&Root { format: self.root.format.max(1), ..self.root });
        let totals = [(Row::root(), Some(root)), (Row::billed(), Some(self.root.bytes.to_string().into()))];
        let rows = totals.into_iter().chain(self.batch.clone()).collect();
        let changes_objects = self.batch.iter().any(|(row, value)| row.is_paged() && value.is_some());
        let has_stale_pages = changes_objects && self.pages().await?.is_some();
        self.version = self.gateway.cell.write(self.version.unwrap_or(0), rows).await?;
        self.cache.extend(std::mem::take(&mut self.batch));
        if self.version.is_some() {
            self.gateway.has_stale_pages.fetch_or(has_stale_pages, SeqCst);
            self.announce();
        }
        Ok(self.version.is_some())
    }

    fn announce(&mut self) {
        let (gateway, limits) = (self.gateway, *lock(&self.gateway.limits));
        gateway.warnings.commit(&std::mem::replace(&mut self.committed, self.root), &self.root, &limits);
        let mut backlog = lock(&gateway.backlog);
        backlog.observe(self.root.index_bytes);
        if backlog.is_due(limits.index_bytes) {
            gateway.backlog_grew.notify_one();
        }
    }
}

/// As the cell counts it.
pub(super) fn row_bytes(row: &Row, value: &[u8]) -> u64 {
    (row.table.len() + row.key.len() + value.len() + ROW_OVERHEAD_BYTES) as u64
}
