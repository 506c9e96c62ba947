//! The redb database that maps chunks to their places in packs.
//!
//! Every key starts with the owner. Owners are public, so a keyed hash alone would not stop a tenant from listing
//! another tenant's chunk in a manifest.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use redb::{Database, Durability, ReadableDatabase, ReadableTable, TableDefinition};

use super::layout::{self, PackId};
use crate::tree::take;
use crate::{Chunk, Error, Owner, Result};

const CACHE_BYTES: usize = 4 << 20;
/// Bounds the packs that are scanned after a crash, and redb's memory for commits that are not durable yet.
const VOLATILE_COMMITS_MAX: u64 = 32;

type Raw = &'static [u8];
type Table<'a> = redb::Table<'a, Raw, Raw>;

/// Owner, hash and size to pack number and offset.
const CHUNKS: TableDefinition<Raw, Raw> = TableDefinition::new("chunks");
/// Owner and pack number to the pack's size and the chunks that were written to it.
const PACKS: TableDefinition<Raw, Raw> = TableDefinition::new("packs");

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Location {
    pub(super) pack: PackId,
    pub(super) offset: u64,
}

#[derive(Default)]
pub(super) struct Contents {
    pub(super) bytes: u64,
    /// With their offsets.
    pub(super) chunks: Vec<(Chunk, u64)>,
}

pub(super) struct Index {
    database: Database,
    commits: AtomicU64,
}

pub(super) struct Snapshot(redb::ReadOnlyTable<Raw, Raw>);

impl Snapshot {
    pub(super) fn locate(&self, owner: Owner, chunk: &Chunk) -> Result<Option<Location>> {
        locate(&self.0, owner, chunk)
    }
}

impl Index {
    /// Starts again with an empty index if the file is corrupt.
    pub(super) fn open(path: &Path) -> Result<Self> {
        let open = || Database::builder().set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true).create(path);
        let database = match open().map_err(redb::Error::from) {
            Err(error) if is_corruption(&error) => {
                tracing::warn!(%error, "rebuilding the corrupt blob index");
                layout::remove(path)?;
                open().map_err(Error::index)?
            }
            result => result.map_err(Error::index)?,
        };
        let index = Self { database, commits: AtomicU64::new(1) };
        // Creates the tables.
        index.change(|_, _| Ok(()))?;
        Ok(index)
    }

    pub(super) fn snapshot(&self) -> Result<Snapshot> {
        self.table(CHUNKS).map(Snapshot)
    }

    /// What `keep` makes of each pack and its size, for one owner or for all.
    pub(super) fn packs<T>(
        &self,
        owner: Option<Owner>,
        mut keep: impl FnMut(PackId, u64) -> Option<T>,
    ) -> Result<Vec<T>> {
        let first = pack_key(PackId { owner: owner.unwrap_or(Owner([0; 32])), number: 0 });
        let last = pack_key(PackId { owner: owner.unwrap_or(Owner([0xff; 32])), number: u64::MAX });
        let (table, mut packs) = (self.table(PACKS)?, Vec::new());
        for entry in table.range(first.as_slice()..=last.as_slice()).map_err(Error::index)? {
            let (key, value) = entry.map_err(Error::index)?;
            let key = &mut key.value();
            packs.extend(keep(PackId { owner: Owner(take(key)?), number: number(key)? }, number(&mut value.value())?));
        }
        Ok(packs)
    }

    /// The pack's size and chunks, without a lookup of each. Some may have moved to another pack.
    pub(super) fn listed(&self, pack: PackId) -> Result<(u64, Vec<Chunk>)> {
        Ok(listed(&self.table(PACKS)?, pack)?.unwrap_or_default())
    }

    /// Omits the chunks that were forgotten or have moved to another pack.
    pub(super) fn contents(&self, pack: PackId) -> Result<Contents> {
        let ((bytes, listed), snapshot) = (self.listed(pack)?, self.snapshot()?);
        let mut contents = Contents { bytes, chunks: Vec::new() };
        for chunk in listed {
            let here = snapshot.locate(pack.owner, &chunk)?.filter(|location| location.pack == pack);
            contents.chunks.extend(here.map(|location| (chunk, location.offset)));
        }
        Ok(contents)
    }

    pub(super) fn insert(&self, pack: PackId, contents: &Contents) -> Result<()> {
        self.change(|chunks, packs| {
            let mut list = contents.bytes.to_le_bytes().to_vec();
            for (chunk, offset) in &contents.chunks {
                let location = [pack.number.to_le_bytes(), offset.to_le_bytes()];
                let key = chunk_key(pack.owner, chunk);
                chunks.insert(key.as_slice(), location.as_flattened()).map_err(Error::index)?;
                list.extend_from_slice(&chunk.encode());
            }
            packs.insert(pack_key(pack).as_slice(), list.as_slice()).map_err(Error::index)?;
            Ok(())
        })
    }

    /// Also shortens the pack's list to the chunks that are still read from it.
    pub(super) fn forget(&self, pack: PackId, lost: &[(Chunk, u64)]) -> Result<()> {
        self.change(|chunks, packs| {
            remove_chunks(chunks, pack, lost)?;
            let Some((bytes, listed)) = listed(packs, pack)? else { return Ok(()) };
            let mut list = bytes.to_le_bytes().to_vec();
            for chunk in listed {
                if locate(chunks, pack.owner, &chunk)?.is_some_and(|location| location.pack == pack) {
                    list.extend_from_slice(&chunk.encode());
                }
            }
            packs.insert(pack_key(pack).as_slice(), list.as_slice()).map(drop).map_err(Error::index)
        })
    }

    pub(super) fn remove(&self, pack: PackId) -> Result<()> {
        let contents = self.contents(pack)?;
        self.change(|chunks, packs| {
            packs.remove(pack_key(pack).as_slice()).map_err(Error::index)?;
            remove_chunks(chunks, pack, &contents.chunks)
        })
    }

    /// Makes all earlier changes durable.
    pub(super) fn sync(&self) -> Result<()> {
        self.database.begin_write().map_err(Error::index)?.commit().map_err(Error::index)
    }

    fn table(&self, table: TableDefinition<Raw, Raw>) -> Result<redb::ReadOnlyTable<Raw, Raw>> {
        self.database.begin_read().map_err(Error::index)?.open_table(table).map_err(Error::index)
    }

    fn change(&self, action: impl FnOnce(&mut Table<'_>, &mut Table<'_>) -> Result<()>) -> Result<()> {
        let mut transaction = self.database.begin_write().map_err(Error::index)?;
        if !self.commits.fetch_add(1, Ordering::Relaxed).is_multiple_of(VOLATILE_COMMITS_MAX) {
            transaction.set_durability(Durability::None).map_err(Error::index)?;
        }
        let open = |table| transaction.open_table(table).map_err(Error::index);
        action(&mut open(CHUNKS)?, &mut open(PACKS)?)?;
        transaction.commit().map_err(Error::index)
    }
}

/// Spares a chunk that a concurrent repair or compaction has put in another pack.
fn remove_chunks(table: &mut Table<'_>, pack: PackId, chunks: &[(Chunk, u64)]) -> Result<()> {
    for (chunk, _) in chunks {
        if locate(table, pack.owner, chunk)?.is_some_and(|location| location.pack == pack) {
            table.remove(chunk_key(pack.owner, chunk).as_slice()).map_err(Error::index)?;
        }
    }
    Ok(())
}

fn listed(table: &impl ReadableTable<Raw, Raw>, pack: PackId) -> Result<Option<(u64, Vec<Chunk>)>> {
    let Some(value) = table.get(pack_key(pack).as_slice()).map_err(Error::index)? else { return Ok(None) };
    let mut value = value.value();
    Ok(Some((number(&mut value)?, Chunk::decode_list(value)?)))
}

fn locate(table: &impl ReadableTable<Raw, Raw>, owner: Owner, chunk: &Chunk) -> Result<Option<Location>> {
    let Some(value) = table.get(chunk_key(owner, chunk).as_slice()).map_err(Error::index)? else { return Ok(None) };
    let value = &mut value.value();
    Ok(Some(Location { pack: PackId { owner, number: number(value)? }, offset: number(value)? }))
}

fn chunk_key(owner: Owner, chunk: &Chunk) -> Vec<u8> {
    [&owner.0[..], &chunk.encode()].concat()
}

fn pack_key(pack: PackId) -> Vec<u8> {
    [&pack.owner.0[..], &pack.number.to_le_bytes()].concat()
}

fn number(input: &mut &[u8]) -> Result<u64> {
    take(input).map(u64::from_le_bytes)
}

fn is_corruption(error: &redb::Error) -> bool {
    match error {
        redb::Error::Corrupted(_) | redb::Error::UpgradeRequired(_) => true,
        redb::Error::Io(cause) => matches!(cause.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof),
        _ => false,
    }
}
