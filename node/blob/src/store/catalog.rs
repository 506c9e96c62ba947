//! The stored manifests, and when each was last used.
//!
//! `insert`, `commit` and `remove_if_idle` need the store's change lock.

use std::{
    collections::{BTreeMap, HashSet, VecDeque},
    fs,
    sync::{Arc, Mutex, Weak},
    time::{Duration, Instant},
};

use bocage_task::lock;

use super::{
    Usage,
    layout::{self, Layout},
};
use crate::{Error, Hash, Owner, Result, TREE_BYTES_MAX, Tree};

/// Open uploads whose manifests stay decoded between batches. Others are read from disk again.
const CACHED_UPLOADS_MAX: usize = 16;

pub(super) struct Catalog {
    layout: Layout,
    entries: Mutex<BTreeMap<Hash, Entry>>,
    uploads: Mutex<VecDeque<Arc<Tree>>>,
    pub(super) usage: Usage,
}

struct Entry {
    owner: Owner,
    charged_bytes: u64,
    committed: bool,
    used: Instant,
    /// All users share one decoded copy, so its reference count tells whether the tree is in use.
    decoded: Weak<Tree>,
    /// The packs' epoch in which all chunks were last found.
    complete_in: Option<u64>,
}

impl Entry {
    fn new(owner: Owner, charged_bytes: u64, committed: bool) -> Self {
        Self { owner, charged_bytes, committed, used: Instant::now(), decoded: Weak::new(), complete_in: None }
    }

    fn share(&mut self, tree: Arc<Tree>) -> Arc<Tree> {
        let tree = self.decoded.upgrade().unwrap_or(tree);
        self.decoded = Arc::downgrade(&tree);
        tree
    }

    fn is_idle(&self, grace: Duration) -> bool {
        self.decoded.strong_count() == 0 && self.used.elapsed() >= grace
    }
}

/// Manifests count in whole disk blocks, so that a quota also bounds their number.
pub(super) fn charge(manifest_bytes: u64) -> u64 {
    manifest_bytes.next_multiple_of(4096)
}

impl Catalog {
    pub(super) fn open(layout: Layout) -> Result<Self> {
        let (mut entries, usage) = (BTreeMap::new(), Usage::default());
        for committed in [false, true] {
            for (owner, root, bytes) in layout::list::<Hash>(&layout.manifests(committed))? {
                // A crash during a commit can leave the manifest under both names.
                match entries.insert(root, Entry::new(owner, charge(bytes), committed)) {
                    Some(_) => layout::remove(&layout.manifest(owner, root, false))?,
                    None => usage.add(owner, charge(bytes)),
                }
            }
        }
        if !entries.is_empty() {
            // The previous process may have died between a rename and its fsync.
            layout::sync(&layout.manifests(true))?;
        }
        Ok(Self { layout, entries: Mutex::new(entries), uploads: Mutex::default(), usage })
    }

    fn with<T>(&self, root: Hash, action: impl FnOnce(&mut Entry) -> T) -> Option<T> {
        lock(&self.entries).get_mut(&root).map(action)
    }

    pub(super) fn touch(&self, root: Hash) {
        self.with(root, |entry| entry.used = Instant::now());
    }

    pub(super) fn is_committed(&self, root: Hash) -> bool {
        self.with(root, |entry| entry.committed) == Some(true)
    }

    pub(super) fn complete_in(&self, root: Hash) -> Option<u64> {
        self.with(root, |entry| entry.complete_in)?
    }

    pub(super) fn set_complete_in(&self, root: Hash, epoch: u64) {
        self.with(root, |entry| entry.complete_in = Some(epoch));
    }

    pub(super) fn roots(&self, owner: Owner) -> Vec<Hash> {
        lock(&self.entries).iter().filter(|(_, entry)| entry.owner == owner).map(|(root, _)| *root).collect()
    }

    pub(super) fn has_only(&self, roots: &HashSet<Hash>) -> bool {
        lock(&self.entries).keys().all(|root| roots.contains(root))
    }

    /// `None` if the manifest is unknown or corrupt. A corrupt one keeps its entry until it is replaced or expires.
    pub(super) fn load(&self, root: Hash) -> Result<Option<Arc<Tree>>> {
        let Some((owner, decoded)) = self.with(root, |entry| (entry.owner, entry.decoded.upgrade())) else {
            return Ok(None);
        };
        if decoded.is_some() {
            return Ok(decoded);
        }
        // In this order, a concurrent commit cannot hide the file.
        for committed in [false, true] {
            let bytes = layout::read_or_empty(&self.layout.manifest(owner, root, committed))?;
            if blake3::hash(&bytes) == root.0 {
                let tree = Arc::new(Tree::decode(&bytes)?);
                return Ok(self.with(root, |entry| entry.share(tree)));
            }
        }
        if self.with(root, |entry| entry.complete_in = None).is_some() {
            tracing::warn!(%root, "a blob manifest is corrupt and must be fetched again");
        }
        Ok(None)
    }

    /// Stores a new manifest as an open upload, or replaces a corrupt one.
    pub(super) fn insert(&self, tree: Arc<Tree>) -> Result<Arc<Tree>> {
        let (owner, root, encoded) = (tree.owner(), tree.root(), tree.encode());
        self.layout.write_atomically(&self.layout.manifest(owner, root, self.is_committed(root)), &encoded)?;
        let mut entries = lock(&self.entries);
        let entry = entries.entry(root).or_insert_with(|| Entry::new(owner, 0, false));
        self.usage.subtract(owner, entry.charged_bytes);
        entry.charged_bytes = charge(encoded.len() as u64);
        self.usage.add(owner, entry.charged_bytes);
        Ok(entry.share(tree))
    }

    pub(super) fn commit(&self, tree: &Tree) -> Result<()> {
        let [open, committed] = [false, true].map(|state| self.layout.manifest(tree.owner(), tree.root(), state));
        if !committed.exists() && fs::rename(&open, &committed).is_err() {
            // The file was lost while the decoded copy was in use.
            self.layout.write_atomically(&committed, &tree.encode())?;
        }
        layout::sync(&self.layout.manifests(true))?;
        self.with(tree.root(), |entry| entry.committed = true).ok_or(Error::UnknownTree(tree.root()))?;
        lock(&self.uploads).retain(|other| other.root() != tree.root());
        Ok(())
    }

    pub(super) fn cache(&self, tree: &Arc<Tree>) {
        let mut uploads = lock(&self.uploads);
        uploads.retain(|other| other != tree);
        uploads.push_back(tree.clone());
        while uploads.len() > CACHED_UPLOADS_MAX
            || uploads.iter().map(|tree| tree.encode().len()).sum::<usize>() > TREE_BYTES_MAX
        {
            uploads.pop_front();
        }
    }

    /// Restarts the grace period of the live trees, and lists the trees whose period has passed.
    pub(super) fn idle(&self, live: &HashSet<Hash>, grace: Duration) -> Vec<Hash> {
        lock(&self.uploads).clear();
        let mut idle = Vec::new();
        for (root, entry) in lock(&self.entries).iter_mut() {
            if live.contains(root) {
                entry.used = Instant::now();
            } else if entry.is_idle(grace) {
                idle.push(*root);
            }
        }
        idle
    }

    /// Returns the owner and the bytes freed.
    pub(super) fn remove_if_idle(&self, root: Hash, grace: Duration) -> Result<Option<(Owner, u64)>> {
        let removed = lock(&self.entries).extract_if(root..=root, |_, entry| entry.is_idle(grace)).next();
        let Some((_, entry)) = removed else { return Ok(None) };
        if let Err(error) = layout::remove(&self.layout.manifest(entry.owner, root, entry.committed)) {
            lock(&self.entries).insert(root, entry);
            return Err(error);
        }
        self.usage.subtract(entry.owner, entry.charged_bytes);
        Ok(Some((entry.owner, entry.charged_bytes)))
    }
}
