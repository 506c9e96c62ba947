//! The file system's logic for one volume. It turns operations into batches, for a mount or for an import.
//!
//! The kernel checks permissions, keeps locks, and rejects the renaming of a directory into itself.
mod names;
mod data;
pub(crate) mod xattrs;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
    sync::Arc,
};

use rustix::io::{Errno, Result};

pub(crate) use self::names::Rename;
use crate::{
    batch::{BLOCK, Batch, FILE_BLOCKS_MAX, Header, Inode, Key, ROOT, Time, files_max, table},
    codec::{Data, decode},
    overlay::Overlay,
};

const EVICTED_MAX: usize = 256;

pub(crate) struct Fs {
    overlay: Arc<Overlay>,
    tree: u64,
    header: Header,
    /// The changes of the operation in progress.
    draft: Batch,
    /// The inodes that the kernel has references to.
    held: BTreeMap<u64, Held>,
    /// Held inodes without a name.
    orphans: BTreeSet<u64>,
    /// The last synced files that the kernel has forgotten, as it may between a `close` and an `unlink`.
    evicted: VecDeque<u64>,
}

#[derive(Default)]
struct Held {
    lookups: u64,
    synced: bool,
}

pub(crate) struct Space {
    pub blocks: u64,
    pub free_blocks: u64,
    pub files: u64,
    pub free_files: u64,
}

impl Fs {
    /// Creates the root of an empty tree, and deletes the files that the last writer had unlinked but kept open.
    pub(crate) fn open(overlay: Arc<Overlay>, tree: u64) -> Result<Self> {
        let header =
            overlay.row(Key::header(tree))?.map_or(Ok(Header::default()), |row| decode(&row.0)).or(Err(Errno::IO))?;
        let mut fs = Self {
            overlay,
            tree,
            header,
            draft: Batch::default(),
            held: BTreeMap::new(),
            orphans: BTreeSet::new(),
            evicted: VecDeque::new(),
        };
        if header.last_inode == 0 {
            fs.transact(|fs| {
                (fs.header.last_inode, fs.header.files) = (ROOT, 1);
                fs.put(ROOT, &Inode::directory());
                Ok(())
            })?;
        }
        let mut orphans = Vec::new();
        fs.each(fs.orphan_key(0)..fs.orphan_key(u64::MAX), |key, _| {
            orphans.push(key.index);
            Ok(true)
        })?;
        orphans.into_iter().try_for_each(|number| fs.reap(number))?;
        Ok(fs)
    }

    /// Runs an operation that takes effect entirely or not at all.
    fn transact<T>(&mut self, operation: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let before = self.header;
        let result = operation(self);
        let mut draft = std::mem::take(&mut self.draft);
        if self.header != before {
            draft.rows.insert(Key::header(self.tree), Some(Data::of(&self.header)));
        }
        result.and_then(|value| self.overlay.push(draft).map(|()| value)).inspect_err(|_| self.header = before)
    }

    fn row(&self, key: Key) -> Result<Option<Data>> {
        self.draft.rows.get(&key).map_or_else(|| self.overlay.row(key), |row| Ok(row.clone()))
    }

    /// Visits rows while `visit` returns true. It does not see the draft.
    fn each(&self, mut range: Range<Key>, mut visit: impl FnMut(Key, &Data) -> Result<bool>) -> Result<()> {
        while !range.is_empty() {
            let page = self.overlay.scan(range.clone())?;
            for (key, row) in &page.rows {
                if !visit(*key, row)? {
                    return Ok(());
                }
            }
            range.start = page.range.end;
        }
        Ok(())
    }

    pub(crate) fn inode(&self, number: u64) -> Result<Inode> {
        self.row(Key::new(self.tree, number, table::INODE))?.as_ref().and_then(Inode::parse).ok_or(Errno::IO)
    }

    fn put(&mut self, number: u64, inode: &Inode) {
        self.draft.rows.insert(Key::new(self.tree, number, table::INODE), Some(Data::of(inode)));
    }

    fn update(&mut self, number: u64, change: impl FnOnce(&mut Self, &mut Inode) -> Result<()>) -> Result<Inode> {
        let mut inode = self.inode(number)?;
        inode.changed = Time::now();
        change(self, &mut inode)?;
        self.put(number, &inode);
        Ok(inode)
    }

    /// Sets the size, if given, and then changes the owner, mode or times.
    pub(crate) fn set_attributes(
        &mut self,
        number: u64,
        size: Option<u64>,
        change: impl FnOnce(&mut Inode),
    ) -> Result<Inode> {
        self.transact(|fs| {
            fs.update(number, |fs, inode| {
                if let Some(size) = size {
                    fs.truncate(number, inode, size)?;
                }
                change(inode);
                Ok(())
            })
        })
    }

    pub(crate) fn space(&self) -> Space {
        let size = self.overlay.size(self.tree);
        let (blocks, files) = (size / BLOCK, files_max(size));
        Space {
            blocks,
            free_blocks: blocks.saturating_sub(self.header.blocks),
            files,
            free_files: files.saturating_sub(self.header.files),
        }
    }

    pub(crate) fn is_seeded(&self) -> bool {
        self.header.seeded
    }

    pub(crate) fn mark_seeded(&mut self) -> Result<()> {
        self.transact(|fs| {
            fs.header.seeded = true;
            Ok(())
        })
    }

    /// Keeps the inode alive, even without a name, until it is forgotten.
    pub(crate) fn hold(&mut self, number: u64) {
        self.held.entry(number).or_default().lookups += 1;
    }

    pub(crate) fn forget(&mut self, number: u64, lookups: u64) -> Result<()> {
        let Some(held) = self.held.get_mut(&number) else { return Ok(()) };
        held.lookups = held.lookups.saturating_sub(lookups);
        if held.lookups > 0 {
            return Ok(());
        }
        if held.synced && !self.orphans.contains(&number) {
            self.evicted.push_front(number);
            self.evicted.truncate(EVICTED_MAX);
        }
        self.held.remove(&number);
        if self.orphans.remove(&number) { self.reap(number) } else { Ok(()) }
    }

    pub(crate) fn has_orphans(&self) -> bool {
        !self.orphans.is_empty()
    }

    pub(crate) fn note_synced(&mut self, number: u64) {
        self.held.entry(number).and_modify(|held| held.synced = true);
    }

    pub(crate) fn was_synced(&self, number: u64) -> bool {
        self.held.get(&number).is_some_and(|held| held.synced) || self.evicted.contains(&number)
    }

    fn orphan_key(&self, number: u64) -> Key {
        Key::new(self.tree, 0, table::ORPHAN).at(number)
    }

    fn block_key(&self, number: u64, block: u64) -> Key {
        Key::new(self.tree, number, table::BLOCK).at(block)
    }

    fn reap(&mut self, number: u64) -> Result<()> {
        self.transact(|fs| {
            fs.draft.rows.insert(fs.orphan_key(number), None);
            let inode = fs.inode(number)?;
            if inode.links == 0 {
                fs.delete(number, &inode);
            }
            Ok(())
        })
    }

    fn delete(&mut self, number: u64, inode: &Inode) {
        self.draft.rows.insert(Key::new(self.tree, number, table::INODE), None);
        self.free_xattrs(number, inode);
        if inode.blocks > 0 {
            self.draft.holes.push((self.block_key(number, 0), FILE_BLOCKS_MAX));
        }
        self.header.blocks = self.header.blocks.saturating_sub(inode.blocks);
        self.header.files = self.header.files.saturating_sub(1);
    }
}
