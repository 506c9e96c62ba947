//! The Raft log on disk: numbered segment files of checksummed records.
//!
//! Each record carries the hard state, so every prefix of the log is consistent. A segment's header notes how much of
//! it has been synced, which tells a torn write (dropped) from damage to acknowledged entries (corruption).
use std::{
    collections::{BTreeMap, VecDeque},
    fs::{self, File},
    io,
    ops::RangeInclusive,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use minicbor::{Decode, Encode};
use protobuf::ProtobufEnum;
use raft::eraftpb::{Entry, EntryType, HardState};

use crate::{
    codec::{self, Data, corrupt, number, small, sum},
    host::{open_file, read_file, sync_directory},
    replica::version,
};

const SEGMENT_BYTES: u64 = 8 << 20;
/// The header has a page to itself, because it is rewritten in place.
const RECORDS_START: u64 = 4096;
/// A record's length and checksum.
const PREFIX_BYTES: usize = 20;
/// Bounds the memory for entries that are kept only for a lagging member, at 24 bytes each.
const ENTRIES_MAX: usize = 1 << 23;
const CACHE_ENTRIES_MAX: usize = 64;

#[derive(Encode, Decode)]
struct Record {
    #[n(0)]
    term: u64,
    #[n(1)]
    vote: u64,
    #[n(2)]
    commit: u64,
    /// Index, term, type and payload. It replaces any earlier entries from that index on.
    #[n(3)]
    entry: Option<(u64, u64, i32, Data)>,
}

#[derive(Clone, Copy)]
struct Place {
    term: u64,
    segment: u64,
    offset: u64,
}

pub(crate) struct Wal {
    directory: PathBuf,
    /// The oldest segment and the one being written, which is `file`.
    oldest: u64,
    newest: u64,
    file: File,
    length: u64,
    /// The index of the first of `places`, which is never empty.
    base: u64,
    places: VecDeque<Place>,
    /// Entries that await their commit.
    cache: BTreeMap<u64, Entry>,
    state: HardState,
    /// In the header, where it keeps out a build that would misread the entries.
    version: u64,
}

impl Wal {
    /// Starts a log that continues after the entry with this index and term.
    pub(crate) fn create(directory: &Path, index: u64, term: u64, state: &HardState) -> io::Result<()> {
        let mut wal = Self::empty(directory, 0, create_segment(directory, 0, version::FIRST)?);
        wal.append(&[Entry { term, index, ..Entry::default() }], state)
    }

    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let mut wal = Self::open_read_only(directory)?;
        wal.file = wal.open_newest()?;
        // Records that were written but never synced are about to be treated as durable.
        wal.file.set_len(wal.length)?;
        wal.file.sync_data()?;
        write_header(&wal.file, wal.version, wal.length)?;
        sync_directory(directory)?;
        Ok(wal)
    }

    pub(crate) fn open_newest(&self) -> io::Result<File> {
        open_file(&segment_path(&self.directory, self.newest), false)
    }

    pub(crate) fn open_read_only(directory: &Path) -> io::Result<Self> {
        let mut numbers = Vec::new();
        for file in fs::read_dir(directory)? {
            numbers.extend(file?.file_name().to_str().and_then(|name| name.strip_prefix("log-")?.parse::<u64>().ok()));
        }
        let (oldest, newest) = (*numbers.iter().min().unwrap_or(&0), *numbers.iter().max().unwrap_or(&0));
        let mut wal = Self::empty(directory, oldest, read_file(&segment_path(directory, newest))?);
        // After a failed sync, the page cache can show records that never reached the disk.
        let _ = rustix::fs::fadvise(&wal.file, 0, None, rustix::fs::Advice::DontNeed);
        for segment in oldest..=newest {
            wal.replay(segment, segment == newest)?;
        }
        if wal.places.is_empty() {
            return Err(corrupt("the log is empty"));
        }
        Ok(wal)
    }

    fn empty(directory: &Path, oldest: u64, file: File) -> Self {
        Self {
            directory: directory.into(),
            oldest,
            newest: oldest,
            file,
            length: RECORDS_START,
            base: 0,
            places: VecDeque::new(),
            cache: BTreeMap::new(),
            state: HardState::default(),
            version: version::FIRST,
        }
    }

    fn replay(&mut self, segment: u64, is_last: bool) -> io::Result<()> {
        let file = read_file(&segment_path(&self.directory, segment))?;
        let (version, mut synced) = read_header(&file)?;
        self.version = self.version.max(version);
        if !is_last {
            synced = synced.max(file.metadata()?.len());
        }
        (self.newest, self.length) = (segment, RECORDS_START);
        while let Some((record, length)) = read_record(&file, self.length)? {
            self.note(&record, length)?;
        }
        if self.length < synced {
            return Err(corrupt(format!("log segment {segment} is damaged at offset {}", self.length)));
        }
        Ok(())
    }

    fn note(&mut self, record: &Record, length: usize) -> io::Result<()> {
        if let Some((index, term, ..)) = record.entry {
            if self.places.is_empty() || index < self.base {
                self.base = index;
            }
            if index - self.base > self.places.len() as u64 {
                return Err(corrupt(format!("the log has a gap before index {index}")));
            }
            self.places.truncate(small(index - self.base));
            self.places.push_back(Place { term, segment: self.newest, offset: self.length });
        }
        (self.state.term, self.state.vote, self.state.commit) = (record.term, record.vote, record.commit);
        self.length += length as u64;
        Ok(())
    }

    /// Durable on return. After an error the log must be opened again.
    pub(crate) fn append(&mut self, entries: &[Entry], state: &HardState) -> io::Result<()> {
        if let Some(raised) = entries.iter().filter_map(version::raised_by).max() {
            self.version = raised.clamp(self.version, version::LATEST);
            write_header(&self.file, self.version, self.length)?;
            self.file.sync_data()?;
        }
        if entries.is_empty() {
            self.write(&Record { term: state.term, vote: state.vote, commit: state.commit, entry: None })?;
        }
        for entry in entries {
            let stored = Some((entry.index, entry.term, entry.entry_type.value(), Data(entry.data.clone())));
            self.write(&Record {
                term: state.term,
                vote: state.vote,
                commit: state.commit.min(entry.index),
                entry: stored,
            })?;
            self.cache.split_off(&entry.index);
            if self.cache.len() < CACHE_ENTRIES_MAX {
                self.cache.insert(entry.index, entry.clone());
            }
        }
        self.file.sync_data()?;
        write_header(&self.file, self.version, self.length)
    }

    fn write(&mut self, record: &Record) -> io::Result<()> {
        if self.length >= SEGMENT_BYTES {
            self.file.sync_data()?;
            self.file = create_segment(&self.directory, self.newest + 1, self.version)?;
            (self.newest, self.length) = (self.newest + 1, RECORDS_START);
        }
        let body = codec::encode(record);
        let bytes = [&codec::frame_prefix(&body)?[..], &sum(&body), &body].concat();
        self.file.write_all_at(&bytes, self.length)?;
        self.note(record, bytes.len())
    }

    pub(crate) fn hard_state(&self) -> HardState {
        self.state.clone()
    }

    pub(crate) fn range(&self) -> RangeInclusive<u64> {
        self.base..=self.base + self.places.len() as u64 - 1
    }

    fn place(&self, index: u64) -> Option<Place> {
        self.places.get(usize::try_from(index.checked_sub(self.base)?).ok()?).copied()
    }

    pub(crate) fn term(&self, index: u64) -> Option<u64> {
        self.place(index).map(|place| place.term)
    }

    pub(crate) fn entry(&self, index: u64) -> io::Result<Entry> {
        if let Some(entry) = self.cache.get(&index) {
            return Ok(entry.clone());
        }
        let damaged = || corrupt(format!("log entry {index} is damaged"));
        let place = self.place(index).ok_or_else(damaged)?;
        let record = read_record(&read_file(&segment_path(&self.directory, place.segment))?, place.offset)?;
        let stored = record.and_then(|(record, _)| record.entry).filter(|entry| entry.0 == index);
        let (_, term, kind, data) = stored.ok_or_else(damaged)?;
        Ok(Entry {
            entry_type: EntryType::from_i32(kind).ok_or_else(damaged)?,
            term,
            index,
            data: data.0,
            ..Entry::default()
        })
    }

    pub(crate) fn evict(&mut self, applied: u64) {
        self.cache.retain(|index, _| *index > applied);
    }

    pub(crate) fn bytes(&self) -> u64 {
        (self.newest - self.oldest) * SEGMENT_BYTES + self.length
    }

    pub(crate) fn entries(&self) -> usize {
        self.places.len()
    }

    pub(crate) fn has_old_segments(&self) -> bool {
        self.oldest < self.newest
    }

    /// Deletes the oldest segment if the checkpoint covers it, and either every member has it (`floor`) or the log
    /// exceeds `bytes_max`. Returns whether it did.
    pub(crate) fn compact(&mut self, checkpoint: u64, floor: u64, bytes_max: u64) -> io::Result<bool> {
        let count = self.places.partition_point(|place| place.segment == self.oldest);
        let base = self.base + count as u64;
        let is_long = (self.newest - self.oldest) * SEGMENT_BYTES > bytes_max || self.places.len() > ENTRIES_MAX;
        if count == self.places.len() || base > checkpoint || (base > floor && !is_long) {
            return Ok(false);
        }
        fs::remove_file(segment_path(&self.directory, self.oldest))?;
        sync_directory(&self.directory)?;
        self.places.drain(..count);
        self.places.shrink_to(2 * self.places.len());
        (self.base, self.oldest) = (base, self.oldest + 1);
        Ok(true)
    }
}

fn segment_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("log-{number:010}"))
}

fn create_segment(directory: &Path, number: u64, version: u64) -> io::Result<File> {
    let draft = directory.join("log-new");
    let file = open_file(&draft, true)?;
    write_header(&file, version, RECORDS_START)?;
    file.sync_data()?;
    fs::rename(draft, segment_path(directory, number))?;
    sync_directory(directory)?;
    Ok(file)
}

fn write_header(file: &File, version: u64, synced: u64) -> io::Result<()> {
    let fields = [version.to_le_bytes(), synced.to_le_bytes()].concat();
    file.write_all_at(&[&fields[..], &sum(&fields)].concat(), 0)
}

/// The version and the synced length.
fn read_header(file: &File) -> io::Result<(u64, u64)> {
    let header = read_at(file, 0, 32)?.filter(|header| sum(&header[..16]) == header[16..]);
    let header = header.ok_or_else(|| corrupt("a log segment's header is damaged"))?;
    codec::check_version("the log", number(&header), version::LATEST)?;
    Ok((number(&header), number(&header[8..])))
}

/// The record and its length on disk, unless it is incomplete or fails its checksum.
fn read_record(file: &File, offset: u64) -> io::Result<Option<(Record, usize)>> {
    let Some(prefix) = read_at(file, offset, PREFIX_BYTES)? else { return Ok(None) };
    let Ok(length) = codec::frame_length([prefix[0], prefix[1], prefix[2], prefix[3]]) else { return Ok(None) };
    let body = read_at(file, offset + PREFIX_BYTES as u64, length)?.filter(|body| sum(body) == prefix[4..]);
    body.map(|body| Ok((codec::decode(&body)?, PREFIX_BYTES + length))).transpose()
}

fn read_at(file: &File, offset: u64, length: usize) -> io::Result<Option<Bytes>> {
    let mut bytes = vec![0; length];
    match file.read_exact_at(&mut bytes, offset) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        result => result.map(|()| Some(bytes.into())),
    }
}
