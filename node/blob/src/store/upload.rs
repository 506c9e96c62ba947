//! Resumable uploads, and the limits that apply to them.

use std::{collections::HashSet, sync::Arc};

use bocage_task::lock;

use super::{Store, catalog};
use crate::{
    Chunk, Error, Hash, Local, Owner, Result, Tree,
    batch::{self, Record},
};

/// Left free for compaction, and for the Raft logs on the same disk.
const DISK_RESERVE_BYTES: u64 = 64 << 20;

/// Repairs are exempt from quotas: the corrupt copy still counts as usage until it is collected.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    New,
    Repair,
}

impl Store {
    /// Opens or resumes an upload, and returns the missing chunks in file order.
    ///
    /// The caller must have authenticated `tree.owner()`, because the answer reveals what that owner stores.
    pub fn begin(&self, tree: Tree) -> Result<Vec<Hash>> {
        let (tree, missing) = self.register(Arc::new(tree))?;
        self.0.catalog.cache(&tree);
        Ok(missing.iter().map(|chunk| chunk.hash).collect())
    }

    /// Verifies and stores a batch from [`Local::batches`]. Batches may be repeated, reordered and concurrent.
    pub fn put_batch(&self, root: Hash, batch: &[u8]) -> Result<()> {
        let tree = self.manifest(root)?.ok_or(Error::UnknownTree(root))?;
        self.0.catalog.cache(&tree);
        let records = batch::verified(tree.owner(), batch)?;
        records.iter().try_for_each(|record| tree.check_member(&record.chunk))?;
        self.put_records(tree.owner(), records, self.purpose(root))
    }

    /// Ends an upload. On success the whole tree survives a power failure. Idempotent.
    pub fn commit(&self, root: Hash) -> Result<()> {
        let tree = self.manifest(root)?.ok_or(Error::UnknownTree(root))?;
        let epoch = self.0.packs.epoch();
        let missing = self.0.packs.missing(tree.owner(), tree.chunks())?.len();
        if missing > 0 {
            return Err(Error::Incomplete { root, missing });
        }
        let _changes = lock(&self.0.changes);
        self.0.packs.sync()?;
        self.0.catalog.commit(&tree)?;
        self.0.catalog.set_complete_in(root, epoch);
        Ok(())
    }

    /// Uploads and commits a tree from this process.
    pub fn import(&self, local: &Local) -> Result<Arc<Tree>> {
        let (tree, missing) = self.register(Arc::new(local.tree().clone()))?;
        for batch in local.batches(&missing.iter().map(|chunk| chunk.hash).collect::<Vec<_>>()) {
            self.put_batch(tree.root(), &batch?)?;
        }
        self.commit(tree.root())?;
        Ok(tree)
    }

    /// Stores the manifest. Returns the `Arc` that protects it from collection, and the missing chunks.
    pub(crate) fn register(&self, tree: Arc<Tree>) -> Result<(Arc<Tree>, Vec<Chunk>)> {
        // Under the lock, a chunk that is reported as present cannot be collected before the manifest is stored.
        let _changes = lock(&self.0.changes);
        let stored = self.manifest(tree.root())?;
        let missing = self.0.packs.missing(tree.owner(), tree.chunks())?;
        let chunk_bytes: u64 = missing.iter().map(|chunk| batch::record_bytes(chunk) as u64).sum();
        let manifest_bytes = if stored.is_some() { 0 } else { catalog::charge(tree.encode().len() as u64) };
        self.admit(tree.owner(), chunk_bytes + manifest_bytes, self.purpose(tree.root()))?;
        Ok((stored.map_or_else(|| self.0.catalog.insert(tree), Ok)?, missing))
    }

    /// Writes the verified records that are not stored yet as one pack.
    pub(super) fn put_records(&self, owner: Owner, mut records: Vec<Record<'_>>, purpose: Purpose) -> Result<()> {
        let _changes = lock(&self.0.changes);
        let missing = self.0.packs.missing(owner, records.iter().map(|record| record.chunk))?;
        if missing.is_empty() {
            return Ok(());
        }
        self.admit(owner, batch::size_bytes(&missing) as u64, purpose)?;
        let mut missing: HashSet<_> = missing.into_iter().collect();
        records.retain(|record| missing.remove(&record.chunk));
        self.0.packs.write(owner, &records)
    }

    fn purpose(&self, root: Hash) -> Purpose {
        if self.0.catalog.is_committed(root) { Purpose::Repair } else { Purpose::New }
    }

    /// What the disk has free for uploads.
    pub(super) fn disk_room_bytes(&self) -> u64 {
        self.0.layout.free_bytes().saturating_sub(DISK_RESERVE_BYTES)
    }

    fn admit(&self, owner: Owner, needed_bytes: u64, purpose: Purpose) -> Result<()> {
        let quota = *lock(&self.0.quota);
        let limits =
            [("tenant's", quota.owner_bytes, self.usage(owner)), ("node's", quota.total_bytes, self.total_usage())];
        for (scope, limit_bytes, used_bytes) in limits {
            let free_bytes = limit_bytes.saturating_sub(used_bytes);
            if purpose == Purpose::New && needed_bytes > free_bytes {
                return Err(Error::Quota { scope, limit_bytes, needed_bytes, free_bytes });
            }
        }
        let free_bytes = self.disk_room_bytes();
        if needed_bytes > free_bytes {
            return Err(Error::DiskFull { needed_bytes, free_bytes });
        }
        Ok(())
    }
}
