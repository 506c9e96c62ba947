//! One file of the journal: the state at its start, and then the batches that were applied.
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, BufReader, Read, Seek, Write},
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use minicbor::{Decode, Encode};

use crate::{
    codec::{Sum, check_version, corrupt, decode, encode, frame_prefix, read_frame, sum},
    host::{open_file, read_file, sync_directory},
    replica::{
        control::{Control, Volumes},
        timeline::Mark,
    },
};

const VERSION: u64 = 1;

/// The trees in use. It holds for a whole segment, as does the chain.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub(super) struct Layout {
    #[n(0)]
    pub listed: Volumes,
    /// Also the unlisted and staged ones, which can become listed.
    #[n(1)]
    pub trees: BTreeSet<u64>,
}

impl Layout {
    pub(super) fn of(control: &Control) -> Self {
        let staged = control.stage.iter().flat_map(|stage| stage.volumes.values());
        Self { listed: control.listed(), trees: control.volumes.values().chain(staged).map(|it| it.tree).collect() }
    }
}

#[derive(Encode, Decode)]
pub(super) struct Start {
    /// The log index.
    #[n(0)]
    pub applied: u64,
    #[n(1)]
    pub mark: Mark,
    /// Where the segment before this one ends.
    #[n(2)]
    pub previous: Mark,
    #[n(3)]
    pub layout: Layout,
    /// The replica's running time.
    #[n(4)]
    pub uptime_ms: u64,
    /// The replica's own clock. Since log version 4.
    #[n(5)]
    pub wall_ms: Option<u64>,
}

pub(super) struct Segment {
    pub number: u64,
    pub start: Start,
    pub path: PathBuf,
    /// The file is deleted once its last reader has finished.
    pub is_expired: AtomicBool,
    pub is_damaged: AtomicBool,
}

impl Segment {
    pub(super) fn create(directory: &Path, number: u64, start: Start) -> io::Result<(Self, File)> {
        let segment = Self::new(directory, number, start);
        let mut file = open_file(&segment.path, true)?;
        append(&mut file, &encode(&VERSION))?;
        append(&mut file, &encode(&segment.start))?;
        Ok((segment, file))
    }

    pub(super) fn open(directory: &Path, number: u64) -> io::Result<Self> {
        Ok(Self::new(directory, number, read_start(&mut read_file(&directory.join(number.to_string()))?)?))
    }

    fn new(directory: &Path, number: u64, start: Start) -> Self {
        let path = directory.join(number.to_string());
        Self { number, start, path, is_expired: false.into(), is_damaged: false.into() }
    }

    /// Visits the marks and encoded batches up to `end`, which must be there. Returns the offset after it.
    pub(super) fn read(&self, end: Mark, mut visit: impl FnMut(Mark, &[u8]) -> io::Result<()>) -> io::Result<u64> {
        let damaged = |error: io::Error| {
            tracing::warn!(path = %self.path.display(), %error, "cannot read the history of volumes");
            self.is_damaged.store(true, Ordering::Relaxed);
            io::Error::other("this replica's history is damaged or was deleted for space\nUse another replica.")
        };
        let mut input = BufReader::new(read_file(&self.path).map_err(damaged)?);
        let mut mark = read_start(&mut input).map_err(damaged)?.mark;
        while mark != end {
            let record = read_record(&mut input).map_err(damaged)?;
            let mut decoder = minicbor::Decoder::new(&record);
            mark = decoder.decode().map_err(io::Error::other).map_err(damaged)?;
            visit(mark, &record[decoder.position()..])?;
        }
        input.stream_position()
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        read_file(&self.path)?.sync_data()?;
        self.path.parent().map_or(Ok(()), sync_directory)
    }
}

impl Drop for Segment {
    fn drop(&mut self) {
        if *self.is_expired.get_mut() {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Returns the length on disk.
pub(super) fn append(file: &mut File, record: &[u8]) -> io::Result<u64> {
    let bytes = [&sum(record)[..], &frame_prefix(record)?, record].concat();
    file.write_all(&bytes).map(|()| bytes.len() as u64)
}

fn read_start(input: &mut impl Read) -> io::Result<Start> {
    check_version("the history", decode(&read_record(input)?)?, VERSION)?;
    decode(&read_record(input)?)
}

fn read_record(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut expected = Sum::default();
    input.read_exact(&mut expected)?;
    Some(read_frame(input)?).filter(|record| sum(record) == expected).ok_or_else(|| corrupt("a checksum is wrong"))
}
