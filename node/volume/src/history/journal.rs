//! The applied batches, as an unbroken run of segments.
//!
//! Appending syncs nothing. The journal is synced before each checkpoint of the replica, and cut back to the last one
//! when it is opened. Replaying the log then appends the rest again.
use std::{
    collections::{BTreeSet, VecDeque},
    fs::{self, File},
    io::{self, Seek},
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use super::segment::{self, Layout, Segment, Start};
use crate::{
    codec::corrupt,
    host::{random_id, sync_directory, unix_ms},
    replica::{control::Control, timeline::Mark},
};

/// Bounds the memory that applying a segment takes.
const SEGMENT_WEIGHT: usize = 4 << 20;
/// Charged for each segment, so that the quota bounds their number too.
const OVERHEAD_BYTES: u64 = 32 << 10;

/// A segment, as far as it had been written.
#[derive(Clone)]
pub(super) struct Part {
    pub segment: Arc<Segment>,
    pub end: Mark,
    pub bytes: u64,
}

impl Part {
    fn new(segment: Segment, end: Mark) -> io::Result<Self> {
        Ok(Self { bytes: segment.path.metadata()?.len() + OVERHEAD_BYTES, segment: Arc::new(segment), end })
    }

    pub(super) fn start(&self) -> &Start {
        &self.segment.start
    }
}

pub(super) struct Journal {
    directory: PathBuf,
    /// Oldest first, and never empty. The last one is `file`.
    pub parts: VecDeque<Part>,
    pub bytes: u64,
    file: File,
    weight: usize,
    /// The number of the first segment that may not be durable.
    unsynced: u64,
}

/// Meaningless before log version 3, when there is no journal.
pub(super) fn mark(control: &Control) -> Mark {
    control.timeline.as_ref().map(|timeline| timeline.mark).unwrap_or_default()
}

fn start(control: &Control, previous: Mark, uptime_ms: u64) -> Start {
    let wall_ms = control.is_guarded().then(unix_ms);
    Start { applied: control.applied, mark: mark(control), previous, layout: Layout::of(control), uptime_ms, wall_ms }
}

impl Journal {
    pub(super) fn create(directory: &Path, control: &Control, uptime_ms: u64) -> io::Result<Self> {
        fs::create_dir(directory)?;
        sync_directory(&directory.join(".."))?;
        // A reader of an earlier journal must not find its segments' names in use.
        let (segment, file) = Segment::create(directory, random_id() >> 2, start(control, mark(control), uptime_ms))?;
        Ok(Self::assemble(directory, [Part::new(segment, mark(control))?].into(), file, 0))
    }

    /// Fails unless the journal reaches the replica's `checkpoint`. It deletes what precedes a gap.
    pub(super) fn open(directory: &Path, checkpoint: &Control) -> io::Result<Self> {
        let (mut numbers, mut parts) = (BTreeSet::new(), VecDeque::<Part>::new());
        for file in fs::read_dir(directory)? {
            numbers.extend(file?.file_name().to_str().and_then(|name| name.parse::<u64>().ok()));
        }
        for number in numbers.into_iter().rev() {
            let is_adjacent = parts.front().is_none_or(|next| next.segment.number == number + 1);
            let end = parts.front().map_or(mark(checkpoint), |next| next.start().previous);
            match Segment::open(directory, number) {
                Ok(segment) if is_adjacent && segment.start.applied <= checkpoint.applied => {
                    parts.push_front(Part::new(segment, end)?);
                }
                _ => fs::remove_file(directory.join(number.to_string()))?,
            }
        }
        let last = parts.back_mut().ok_or_else(|| corrupt("the history starts after the last checkpoint"))?;
        let length = last.segment.read(last.end, |_, _| Ok(()))?;
        let mut file = File::options().write(true).open(&last.segment.path)?;
        file.set_len(length)?;
        last.bytes = file.seek(io::SeekFrom::End(0))? + OVERHEAD_BYTES;
        // The weight is unknown, so the next batch ends the segment.
        Ok(Self::assemble(directory, parts, file, SEGMENT_WEIGHT))
    }

    fn assemble(directory: &Path, parts: VecDeque<Part>, file: File, weight: usize) -> Self {
        let (bytes, unsynced) = (parts.iter().map(|part| part.bytes).sum(), parts[parts.len() - 1].segment.number);
        Self { directory: directory.into(), parts, bytes, file, weight, unsynced }
    }

    pub(super) fn last(&self) -> &Part {
        self.parts.back().expect("a journal has a segment")
    }

    /// Returns whether the segment is full.
    pub(super) fn append(&mut self, end: Mark, record: &[u8], weight: usize) -> io::Result<bool> {
        let bytes = segment::append(&mut self.file, record)?;
        let last = self.parts.back_mut().expect("a journal has a segment");
        (last.end, last.bytes) = (end, last.bytes + bytes);
        (self.bytes, self.weight) = (self.bytes + bytes, self.weight + weight);
        Ok(self.weight >= SEGMENT_WEIGHT)
    }

    /// Starts a segment at the current state.
    pub(super) fn rotate(&mut self, control: &Control, uptime_ms: u64) -> io::Result<()> {
        let (number, start) = (self.last().segment.number + 1, start(control, self.last().end, uptime_ms));
        let (segment, file) = Segment::create(&self.directory, number, start)?;
        self.parts.push_back(Part::new(segment, mark(control))?);
        (self.bytes, self.file, self.weight) = (self.bytes + self.last().bytes, file, 0);
        Ok(())
    }

    pub(super) fn expire(&mut self, count: usize) {
        for part in self.parts.drain(..count) {
            part.segment.is_expired.store(true, Ordering::Relaxed);
            self.bytes -= part.bytes;
        }
    }

    pub(super) fn take_unsynced(&mut self) -> Vec<Arc<Segment>> {
        let last = self.last().segment.number;
        let first = std::mem::replace(&mut self.unsynced, last);
        self.parts.iter().rev().map(|part| &part.segment).take_while(|it| it.number >= first).cloned().collect()
    }
}
