//! The index as the next commit would leave it: one mutation's writes, over the batch's, over the committed rows.

use std::collections::{BTreeMap, BTreeSet};

use bocage_task::lock;
use bytes::Bytes;
use minicbor::Encode;

use super::{Gateway, Limits, Mutation};
use crate::{
    Result, Row,
    cell::ROWS_MAX,
    error,
    model::{self, Root, Usage},
    wire::{self, Stored},
};

/// A bucket's keys, metadata and settings. The rest of the cell's 64 MiB is left for delete markers.
pub const INDEX_BYTES_MAX: u64 = 60 << 20;
const MARKER_BYTES: u64 = 3 << 20;
/// What the cell counts for each row.
const ROW_OVERHEAD_BYTES: usize = 64;
/// The values in one commit, unless it has a single mutation.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// Committed rows that a gateway remembers.
const CACHED_ROWS_MAX: usize = 256;

type Rows = BTreeMap<Row, Option<Bytes>>;

pub(super) struct Transaction<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) root: Root,
    pub(super) has_garbage: bool,
    /// The root without the current mutation.
    kept: Root,
    /// Of the committed root row. `None` until it is read.
    version: Option<u64>,
    current: Rows,
    batch: Rows,
    cache: Rows,
}

impl<'a> Transaction<'a> {
    pub(super) fn new(gateway: &'a Gateway) -> Self {
        let (root, current, batch, cache) = Default::default();
        Self { gateway, root, has_garbage: false, kept: root, version: None, current, batch, cache }
    }

    /// Reads the `wanted` rows at once, to save a round trip for each.
    pub(super) async fn begin(&mut self, wanted: Vec<Row>) -> Result {
        if self.version.is_none() {
            let value = self.gateway.cell.get(None, vec![Row::root()]).await?.1.pop().flatten();
            self.kept = value.as_ref().map_or(Ok(Root::default()), |it| wire::decode(&it.bytes))?.check()?;
            (self.root, self.version) = (self.kept, Some(value.map_or(0, |it| it.version)));
        }
        if self.cache.len() > CACHED_ROWS_MAX {
            self.cache.clear();
        }
        self.fetch(wanted).await
    }

    pub(super) async fn fetch(&mut self, mut rows: Vec<Row>) -> Result {
        rows.retain(|row| !self.cache.contains_key(row));
        if !rows.is_empty() {
            let (_, values) = self.gateway.cell.get(self.version, rows.clone()).await?;
            self.cache.extend(rows.into_iter().zip(values).map(|(row, value)| (row, value.map(|it| it.bytes))));
        }
        Ok(())
    }

    async fn raw(&mut self, row: &Row) -> Result<Option<Bytes>> {
        if let Some(value) = self.current.get(row).or_else(|| self.batch.get(row)).or_else(|| self.cache.get(row)) {
            return Ok(value.clone());
        }
        self.fetch(vec![row.clone()]).await?;
        self.cache.get(row).cloned().ok_or_else(error::unexpected)
    }

    pub(super) async fn get<T: Stored>(&mut self, row: &Row) -> Result<Option<T>> {
        self.raw(row).await?.map(|bytes| wire::decode(&bytes)).transpose()
    }

    /// The first rows under a prefix.
    pub(super) async fn list(&self, prefix: Row, limit: usize) -> Result<Vec<Row>> {
        let is_within = |row: &Row| row.table == prefix.table && row.key.starts_with(&prefix.key);
        let staged: Vec<_> = self.batch.iter().chain(&self.current).filter(|(row, _)| is_within(row)).collect();
        let enough = u32::try_from(limit + staged.len()).unwrap_or(u32::MAX);
        let mut keys = BTreeSet::from_iter(self.gateway.cell.list(self.version, prefix.clone(), None, enough).await?.1);
        for (row, value) in staged {
            keys.remove(&row.key);
            keys.extend(value.is_some().then(|| row.key.clone()));
        }
        Ok(keys.into_iter().take(limit).map(|key| Row { table: prefix.table.clone(), key }).collect())
    }

    pub(super) async fn set(&mut self, row: Row, value: &(impl Encode<()> + Sync)) -> Result {
        self.stage(row, Some(wire::encode(value))).await
    }

    pub(super) async fn remove(&mut self, row: Row) -> Result {
        self.stage(row, None).await
    }

    async fn stage(&mut self, row: Row, new: Option<Bytes>) -> Result {
        let size = |value: &Bytes| (row.table.len() + row.key.len() + value.len() + ROW_OVERHEAD_BYTES) as u64;
        let [before, after] = [&self.raw(&row).await?, &new].map(|value| value.as_ref().map_or(0, size));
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

    /// Adds the current mutation to the batch, unless it grows the bucket past a limit.
    pub(super) fn keep(&mut self, mutation: &Mutation) -> Result {
        let Limits { bytes, index_bytes, is_over_budget } = *lock(&self.gateway.limits);
        let spare = if matches!(mutation, Mutation::Delete { .. } | Mutation::Configure(_)) { MARKER_BYTES } else { 0 };
        if self.root.index_bytes > self.kept.index_bytes.max(index_bytes + spare) {
            return Err(error::quota(format_args!(
                "The bucket's index is full: keys and metadata are limited to {index_bytes} bytes. Delete objects or \
                 old versions, or use another bucket."
            )));
        }
        if let Some(limit) = bytes.filter(|limit| self.root.bytes > self.kept.bytes.max(*limit)) {
            return Err(error::quota(format_args!(
                "The bucket is limited to {limit} bytes. Delete objects, or run `bocage bucket update --size`."
            )));
        }
        if is_over_budget && self.root.bytes > self.kept.bytes {
            return Err(error::quota("The bucket has used its monthly budget. Raise it with `bocage budget`."));
        }
        self.batch.extend(std::mem::take(&mut self.current));
        self.kept = self.root;
        Ok(())
    }

    /// False if another commit came first. After that or an error, the transaction must be replaced.
    pub(super) async fn commit(&mut self) -> Result<bool> {
        let root = wire::encode(&Root { format: self.root.format.max(1), ..self.root });
        let totals = [(Row::root(), Some(root)), (Row::billed(), Some(self.root.bytes.to_string().into()))];
        let rows = totals.into_iter().chain(self.batch.clone()).collect();
        self.version = self.gateway.cell.write(self.version.unwrap_or(0), rows).await?;
        self.cache.extend(std::mem::take(&mut self.batch));
        Ok(self.version.is_some())
    }
}
