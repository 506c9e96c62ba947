//! A volume's contents as rows and blocks, and the batches that change them.
//!
//! The writer runs the file system's logic and logs only the results. A replica therefore applies a batch without
//! resolving a name or reading file data, and no byte of a batch ever becomes a path on the host.
use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use minicbor::{Decode, Encode};

use crate::codec::{self, Data};

pub(crate) const BLOCK_BYTES: usize = 4096;
pub(crate) const BLOCK: u64 = BLOCK_BYTES as u64;
pub(crate) static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];
/// The same as ext4's.
pub(crate) const FILE_BYTES_MAX: u64 = 16 << 40;
pub(crate) const FILE_BLOCKS_MAX: u64 = FILE_BYTES_MAX / BLOCK;
pub(crate) const FILE_NAME_BYTES_MAX: usize = 255;
pub(crate) const PATH_BYTES_MAX: usize = 4095;
/// An inode with the longest symbolic link fits.
const ROW_BYTES_MAX: usize = PATH_BYTES_MAX + 256;
/// All extended attributes of one file.
pub(crate) const XATTR_BYTES_MAX: u64 = 128 << 10;
pub(crate) const ROOT: u64 = 1;
const KEY_WEIGHT: usize = 96;

/// Inodes plus additional hard links in a volume of `size` bytes.
pub(crate) fn files_max(size: u64) -> u64 {
    (size / BLOCK).max(1024)
}

/// The kinds of row. Those from `EXTENT` on describe one replica's disk and never travel.
pub(crate) mod table {
    pub(crate) const HEADER: u8 = 0;
    pub(crate) const INODE: u8 = 1;
    pub(crate) const ENTRY: u8 = 2;
    pub(crate) const ORPHAN: u8 = 3;
    pub(crate) const BLOCK: u8 = 4;
    pub(crate) const EXTENT: u8 = 5;
    pub(crate) const USAGE: u8 = 6;
    pub(crate) const FREE: u8 = 7;
    pub(crate) const CHECKPOINT: u8 = 8;
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub(crate) struct Key {
    /// One version of one volume. A restore or import builds a new tree. Tree 0 holds the store's own rows.
    #[n(0)]
    pub tree: u64,
    #[n(1)]
    pub inode: u64,
    #[n(2)]
    pub table: u8,
    #[n(3)]
    pub index: u64,
}

impl Key {
    pub(crate) const END: Self = Self::header(u64::MAX);

    pub(crate) const fn new(tree: u64, inode: u64, table: u8) -> Self {
        Self { tree, inode, table, index: 0 }
    }

    /// The first key of a tree.
    pub(crate) const fn header(tree: u64) -> Self {
        Self::new(tree, 0, table::HEADER)
    }

    /// The name's hash doubles as a stable `readdir` offset, above those of `.` and `..`.
    pub(crate) fn entry(tree: u64, directory: u64, name: &[u8]) -> Self {
        Self::new(tree, directory, table::ENTRY).at((codec::number(&codec::sum(name)) >> 2) + 2)
    }

    pub(crate) const fn at(self, index: u64) -> Self {
        Self { index, ..self }
    }
}

/// Changes that take effect atomically. Holes apply before blocks, and applying a batch twice changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Batch {
    /// `None` deletes the row.
    #[n(0)]
    pub rows: BTreeMap<Key, Option<Data>>,
    /// Deallocates blocks from the key up to, but excluding, the block number.
    #[n(1)]
    pub holes: Vec<(Key, u64)>,
    /// Whole blocks. Trailing zeros may be left out.
    #[n(2)]
    pub blocks: BTreeMap<Key, Data>,
}

impl Batch {
    pub(crate) fn merge(&mut self, later: Self) {
        for (first, end) in &later.holes {
            self.blocks.extract_if(*first..first.at(*end), |_, _| true).for_each(drop);
        }
        self.rows.extend(later.rows);
        self.holes.extend(later.holes);
        self.blocks.extend(later.blocks);
    }

    /// Approximate bytes of memory, and more than the encoded size.
    pub(crate) fn weight(&self) -> usize {
        let data: usize = self.rows.values().flatten().chain(self.blocks.values()).map(|data| data.0.len()).sum();
        data + KEY_WEIGHT * (self.rows.len() + self.holes.len() + self.blocks.len())
    }

    /// The most that it takes on a replica's disk: copies in the log and the history, rows, and whole slots.
    pub(crate) fn footprint(&self) -> u64 {
        let rows: usize = self.rows.values().flatten().map(|row| row.0.len()).sum();
        let keys = self.rows.len() + self.holes.len() + self.blocks.len();
        let slots = self.blocks.values().filter(|block| !block.0.is_empty()).count();
        (2 * self.weight() + rows + KEY_WEIGHT * keys + slots * BLOCK_BYTES) as u64
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.rows.keys().chain(self.blocks.keys()).chain(self.holes.iter().map(|hole| &hole.0))
    }

    /// Whether the store can apply it. The contents of rows are checked when they are read.
    pub(crate) fn is_valid(&self, may_write: impl Fn(u64) -> bool) -> bool {
        let is_block = |key: &Key| key.table == table::BLOCK && key.index < FILE_BLOCKS_MAX;
        self.keys().all(|key| may_write(key.tree))
            && self.rows.keys().all(|key| key.table <= table::ORPHAN)
            && self.rows.values().flatten().all(|row| row.0.len() <= ROW_BYTES_MAX)
            && self.holes.iter().all(|(key, end)| is_block(key) && (key.index..=FILE_BLOCKS_MAX).contains(end))
            && self.blocks.iter().all(|(key, data)| is_block(key) && data.0.len() <= BLOCK_BYTES)
    }

    pub(crate) fn take_tree(&mut self, tree: u64) -> Self {
        if self.keys().all(|key| key.tree == tree) {
            return std::mem::take(self);
        }
        let keys = Key::header(tree)..Key::header(tree + 1);
        Self {
            rows: self.rows.extract_if(keys.clone(), |_, _| true).collect(),
            holes: self.holes.extract_if(.., |hole| hole.0.tree == tree).collect(),
            blocks: self.blocks.extract_if(keys, |_, _| true).collect(),
        }
    }

    pub(crate) fn moved_to(self, tree: u64) -> Self {
        Self {
            rows: self.rows.into_iter().map(|(key, row)| (Key { tree, ..key }, row)).collect(),
            holes: self.holes.into_iter().map(|(key, end)| (Key { tree, ..key }, end)).collect(),
            blocks: self.blocks.into_iter().map(|(key, data)| (Key { tree, ..key }, data)).collect(),
        }
    }
}

/// A tree's counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Header {
    /// Inode numbers are never reused.
    #[n(0)]
    pub last_inode: u64,
    #[n(1)]
    pub blocks: u64,
    /// Inodes plus additional hard links.
    #[n(2)]
    pub files: u64,
    #[n(3)]
    pub seeded: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub(crate) enum Kind {
    #[n(0)]
    File,
    #[n(1)]
    Directory,
    #[n(2)]
    Symlink,
    #[n(3)]
    Fifo,
    #[n(4)]
    Socket,
}

#[derive(Clone, Debug, Encode, Decode)]
pub(crate) struct Inode {
    #[n(0)]
    pub kind: Kind,
    #[n(1)]
    pub mode: u16,
    /// As the container sees it, like `gid`.
    #[n(2)]
    pub uid: u32,
    #[n(3)]
    pub gid: u32,
    #[n(4)]
    pub links: u32,
    #[n(5)]
    pub size: u64,
    #[n(6)]
    pub blocks: u64,
    #[n(7)]
    pub accessed: Time,
    #[n(8)]
    pub modified: Time,
    #[n(9)]
    pub changed: Time,
    /// Meaningful for directories only.
    #[n(10)]
    pub parent: u64,
    #[n(11)]
    pub target: Data,
    /// The encoded length of its extended attributes, if it has any.
    #[n(12)]
    pub xattr_bytes: Option<u64>,
}

impl Inode {
    pub(crate) fn new(kind: Kind, mode: u32, uid: u32, gid: u32) -> Self {
        let now = Time::now();
        let (links, size) = if kind == Kind::Directory { (2, BLOCK) } else { (1, 0) };
        Self {
            kind,
            mode: (mode & 0o7777) as u16,
            uid,
            gid,
            links,
            size,
            blocks: 0,
            accessed: now,
            modified: now,
            changed: now,
            parent: ROOT,
            target: Data::default(),
            xattr_bytes: None,
        }
    }

    pub(crate) fn directory() -> Self {
        Self::new(Kind::Directory, 0o755, 0, 0)
    }

    pub(crate) fn parse(row: &Data) -> Option<Self> {
        let inode: Self = codec::decode(&row.0).ok()?;
        (inode.size <= FILE_BYTES_MAX
            && inode.blocks <= FILE_BLOCKS_MAX
            && inode.mode <= 0o7777
            && inode.xattr_bytes <= Some(XATTR_BYTES_MAX))
        .then_some(inode)
    }

    /// Its mode without the set-id bits that a write or a change of owner clears.
    pub(crate) fn unprivileged_mode(&self) -> u16 {
        match self.kind {
            Kind::Directory => self.mode,
            _ if self.mode & 0o010 == 0 => self.mode & !0o4000,
            _ => self.mode & !0o6000,
        }
    }

    pub(crate) fn touch(&mut self) {
        self.modified = Time::now();
        self.changed = self.modified;
    }
}

/// A name in a directory.
#[derive(Clone, Debug, Encode, Decode)]
pub(crate) struct Entry {
    #[n(0)]
    pub name: Data,
    #[n(1)]
    pub inode: u64,
    #[n(2)]
    pub kind: Kind,
}

impl Entry {
    pub(crate) fn parse(row: &Data) -> Option<Self> {
        codec::decode(&row.0).ok().filter(|entry: &Self| is_file_name(&entry.name.0) && entry.inode > ROOT)
    }
}

pub(crate) fn is_file_name(name: &[u8]) -> bool {
    !matches!(name, b"" | b"." | b"..")
        && name.len() <= FILE_NAME_BYTES_MAX
        && !name.contains(&b'/')
        && !name.contains(&0)
}

/// Nanoseconds since the Unix epoch, clamped to the years 1678 to 2262.
#[derive(Clone, Copy, Debug, Encode, Decode)]
#[cbor(transparent)]
pub(crate) struct Time(#[n(0)] pub i64);

impl Time {
    pub(crate) const SECOND: i64 = 1_000_000_000;

    pub(crate) fn now() -> Self {
        SystemTime::now().into()
    }
}

impl From<SystemTime> for Time {
    fn from(time: SystemTime) -> Self {
        let nanos = |span: Duration| i64::try_from(span.as_nanos()).unwrap_or(i64::MAX);
        Self(time.duration_since(UNIX_EPOCH).map_or_else(|before| -nanos(before.duration()), nanos))
    }
}

impl From<Time> for SystemTime {
    fn from(time: Time) -> Self {
        let span = Duration::from_nanos(time.0.unsigned_abs());
        if time.0 < 0 { UNIX_EPOCH - span } else { UNIX_EPOCH + span }
    }
}
