//! A node's trees and chunks on disk.
//!
//! Manifest files and pack files are the source of truth; the index can be rebuilt from them. One lock serialises
//! changes, for one batch or one compacted pack at a time. Reads do not take it.

mod upload;
mod reader;
mod writer;
mod collect;
mod marks;
mod set;
mod catalog;
mod packs;
mod index;
mod layout;

use std::{
    collections::BTreeMap,
    fmt,
    path::Path,
    sync::{Arc, Mutex},
};

use bocage_task::lock;
use bytes::Bytes;

use self::{catalog::Catalog, collect::Collector, layout::Layout, packs::Packs};
use crate::{Chunk, Hash, Owner, Result, Tree};

pub use self::reader::Reader;
pub use self::set::{ChunkSet, Collection};
pub use self::writer::Writer;

/// Cheap to clone. Methods block on disk I/O, except `set_quota`, `usage`, `total_usage`, `has_only`, `reader` and
/// `writer`.
#[derive(Clone)]
pub struct Store(Arc<Shared>);

struct Shared {
    layout: Layout,
    catalog: Catalog,
    packs: Packs,
    collector: Collector,
    quota: Mutex<Quota>,
    changes: Mutex<()>,
}

/// Limits on stored bytes after deduplication. The default is unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota {
    pub total_bytes: u64,
    pub owner_bytes: u64,
}

impl Default for Quota {
    fn default() -> Self {
        Self { total_bytes: u64::MAX, owner_bytes: u64::MAX }
    }
}

impl Store {
    /// Opens the store and recovers from a crash. Nothing is created until the first upload, not even `dir`.
    pub fn open(dir: impl AsRef<Path>) -> Result<Self> {
        let layout = Layout::open(dir.as_ref())?;
        // The index comes first: its file lock keeps a second process out.
        let packs = Packs::open(layout.clone())?;
        let catalog = Catalog::open(layout.clone())?;
        let (collector, quota, changes) = Default::default();
        Ok(Self(Arc::new(Shared { layout, catalog, packs, collector, quota, changes })))
    }

    /// A committed tree, which may have lost chunks since. It is not collected while the `Arc` is held.
    pub fn tree(&self, root: Hash) -> Result<Option<Arc<Tree>>> {
        if self.0.catalog.is_committed(root) { self.manifest(root) } else { Ok(None) }
    }

    /// The tree of an open upload or a committed tree, for example to check its owner.
    pub fn manifest(&self, root: Hash) -> Result<Option<Arc<Tree>>> {
        self.0.catalog.touch(root);
        self.0.catalog.load(root)
    }

    /// Whether the tree is committed and no chunk is known to be lost. A disk error counts as incomplete.
    /// A positive answer is cached. Asking restarts the tree's grace period.
    #[must_use]
    pub fn is_complete(&self, root: Hash) -> bool {
        self.check_complete(root).unwrap_or_else(|error| {
            tracing::warn!(%root, %error, "cannot check whether a tree is complete");
            false
        })
    }

    fn check_complete(&self, root: Hash) -> Result<bool> {
        let Shared { catalog, packs, .. } = &*self.0;
        catalog.touch(root);
        let epoch = packs.epoch();
        if catalog.complete_in(root) == Some(epoch) {
            return Ok(true);
        }
        let Some(tree) = self.tree(root)? else { return Ok(false) };
        let complete = packs.missing(tree.owner(), tree.chunks())?.is_empty();
        if complete {
            // An upload that is not committed yet may have restored a lost chunk.
            packs.sync()?;
            catalog.set_complete_in(root, epoch);
        }
        Ok(complete)
    }

    /// Reads and verifies a chunk of `tree`. A corrupt chunk is forgotten and yields [`crate::Error::Damaged`].
    pub fn chunk(&self, tree: &Tree, chunk: &Chunk) -> Result<Bytes> {
        let mut out = Vec::with_capacity(chunk.size as usize);
        self.append_chunk(tree, chunk, &mut out)?;
        Ok(out.into())
    }

    pub(crate) fn append_chunk(&self, tree: &Tree, chunk: &Chunk, out: &mut Vec<u8>) -> Result<()> {
        self.0.catalog.touch(tree.root());
        self.0.packs.read(tree.owner(), chunk, out)
    }

    /// Applies to later writes. Lowering a quota deletes nothing.
    pub fn set_quota(&self, quota: Quota) {
        *lock(&self.0.quota) = quota;
    }

    /// The bytes in the owner's packs and manifests, including open uploads and uncollected garbage.
    #[must_use]
    pub fn usage(&self, owner: Owner) -> u64 {
        self.0.packs.usage.of(owner) + self.0.catalog.usage.of(owner)
    }

    /// The sum of all owners' usage.
    #[must_use]
    pub fn total_usage(&self) -> u64 {
        self.0.packs.usage.total() + self.0.catalog.usage.total()
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store").field(&self.0.layout).finish()
    }
}

/// Bytes per owner.
#[derive(Default)]
struct Usage(Mutex<BTreeMap<Owner, u64>>);

impl Usage {
    fn of(&self, owner: Owner) -> u64 {
        lock(&self.0).get(&owner).copied().unwrap_or(0)
    }

    fn total(&self) -> u64 {
        lock(&self.0).values().sum()
    }

    fn owners(&self) -> Vec<Owner> {
        lock(&self.0).keys().copied().collect()
    }

    fn add(&self, owner: Owner, bytes: u64) {
        *lock(&self.0).entry(owner).or_default() += bytes;
    }

    fn subtract(&self, owner: Owner, bytes: u64) {
        let mut owners = lock(&self.0);
        if let Some(before) = owners.remove(&owner).filter(|before| *before > bytes) {
            owners.insert(owner, before - bytes);
        }
    }
}
