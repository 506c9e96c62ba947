//! A replica's own history: a journal of the batches that it has applied, and the *origin* that they start from.
//!
//! The history shrinks by applying its oldest segment to the origin. It never fails the replica: after an error it is
//! deleted, and starts again from the current state.
mod segment;
mod journal;
mod origin;
mod reading;
mod transfer;
#[cfg(test)]
mod tests;

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use self::{
    journal::{Journal, mark},
    origin::Origin,
    segment::Layout,
};
pub(crate) use self::{
    reading::{Changes, Past},
    transfer::{Excerpt, receive},
};
use crate::{
    batch::Batch,
    host::{Scratch, random_id, remove_directory},
    replica::control::Control,
    store::{Store, image::estimate_trees},
};

pub(crate) const DIRECTORY: &str = "history";
const ORIGIN: &str = "origin";
const RETRY_MS: u64 = 10_000;
/// A segment covers at most this fraction of the window, which bounds how long data outlives it.
const SEGMENTS_PER_WINDOW: u64 = 16;
/// The origin grows by up to this many segments before they are deleted.
const SEGMENTS_PER_STEP: usize = 16;

/// What the history may keep.
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    pub window_ms: u64,
    pub bytes: u64,
    /// The index of the replica's last checkpoint. A restart needs the journal from there on.
    pub saved: u64,
}

/// A batch, encoded for the journal before the store consumes it.
pub(crate) struct Record {
    bytes: Vec<u8>,
    weight: usize,
}

pub(crate) struct Recorder {
    directory: PathBuf,
    /// Emptied at each start of the service.
    scratch: PathBuf,
    /// Without room for an origin, the journal still supplies change streams.
    origin: Option<Origin>,
    journal: Option<Journal>,
    /// The replica's running time, which its owner updates.
    pub uptime_ms: u64,
    retry_ms: u64,
    /// Appended since its owner last checked the room on the disk.
    pub unchecked_bytes: u64,
    /// Each reader of a past state holds a clone.
    readers: Arc<()>,
}

impl Recorder {
    pub(crate) fn open(generation: &Path, checkpoint: &Control, uptime_ms: u64) -> Self {
        let (directory, scratch) = (generation.join(DIRECTORY), generation.with_file_name("scratch"));
        let mut recorder = Self {
            directory,
            scratch,
            origin: None,
            journal: None,
            uptime_ms,
            retry_ms: 0,
            unchecked_bytes: 0,
            readers: Arc::default(),
        };
        match Journal::open(&recorder.directory, checkpoint) {
            Ok(journal) => {
                recorder.origin = Origin::open(&recorder.directory.join(ORIGIN), journal.parts.iter()).ok();
                recorder.journal = Some(journal);
                if recorder.origin.is_none() {
                    recorder.delete(&recorder.directory.join(ORIGIN));
                }
            }
            Err(_) => recorder.delete(&recorder.directory),
        }
        recorder
    }

    pub(crate) fn prepare(&self, batch: &Batch, control: &Control) -> Option<Record> {
        self.journal.as_ref().filter(|journal| journal.last().end != mark(control))?;
        let weight = batch.weight();
        let mut encoder = minicbor::Encoder::new(Vec::with_capacity(weight));
        encoder.encode(mark(control)).and_then(|it| it.encode(batch)).expect("encoding to memory cannot fail");
        Some(Record { bytes: encoder.into_writer(), weight })
    }

    pub(crate) fn append(&mut self, record: Option<Record>, control: &Control) {
        let (Some(journal), Some(record)) = (&mut self.journal, record) else { return };
        self.unchecked_bytes += record.bytes.len() as u64;
        let result = match journal.append(mark(control), &record.bytes, record.weight) {
            Ok(true) => journal.rotate(control, self.uptime_ms),
            result => result.map(drop),
        };
        self.heed(result);
    }

    /// Call this when the layout or the chain may have changed.
    pub(crate) fn changed(&mut self, control: &Control) {
        if let Some(journal) = &mut self.journal
            && (journal.last().end != mark(control) || journal.last().start().layout != Layout::of(control))
        {
            let result = journal.rotate(control, self.uptime_ms);
            self.heed(result);
        }
    }

    /// The work that makes the journal durable. If it fails, the checksums reveal any loss.
    pub(crate) fn sync(&mut self) -> impl FnOnce() + use<> {
        let segments = self.journal.as_mut().map(Journal::take_unsynced).unwrap_or_default();
        move || drop(segments.iter().try_for_each(|segment| segment.sync()))
    }

    /// Starts or shortens the history. Returns whether it is waiting for a checkpoint of the replica.
    pub(crate) fn tick(&mut self, store: &Arc<Store>, control: &Control, bounds: Bounds) -> bool {
        if control.timeline.is_some() && self.uptime_ms >= self.retry_ms {
            let result = self.extend(store, control, bounds).and_then(|()| self.shorten(bounds));
            self.heed(result);
        }
        self.origin.as_ref().is_some_and(|origin| origin.segment.start.applied > bounds.saved)
    }

    /// Shortens a history that has ended.
    pub(crate) fn age(&mut self, uptime_ms: u64, window_ms: u64) {
        self.uptime_ms = uptime_ms;
        let result = self.shorten(Bounds { window_ms, bytes: u64::MAX, saved: u64::MAX });
        self.heed(result);
    }

    fn extend(&mut self, store: &Arc<Store>, control: &Control, bounds: Bounds) -> io::Result<()> {
        let journal = match &mut self.journal {
            Some(journal) => journal,
            none => none.insert(Journal::create(&self.directory, control, self.uptime_ms)?),
        };
        let last = journal.last();
        let needed = estimate_trees(store, last.start().layout.trees.iter().copied())?;
        // With a margin, so that an origin which barely fits is not copied again and again.
        let starts_origin = self.origin.is_none() && needed + needed / 4 <= bounds.bytes;
        let is_old = self.uptime_ms.saturating_sub(last.start().uptime_ms) > bounds.window_ms / SEGMENTS_PER_WINDOW;
        if (starts_origin || is_old) && last.end != last.start().mark {
            journal.rotate(control, self.uptime_ms)?;
        }
        if starts_origin {
            let (view, segment) = (store.view(Control::default()), journal.last().segment.clone());
            self.origin = Some(Origin::create(&self.directory.join(ORIGIN), view, segment)?);
        } else if self.origin_bytes().min(needed) > bounds.bytes {
            self.origin = None;
            self.delete(&self.directory.join(ORIGIN));
        }
        Ok(())
    }

    fn shorten(&mut self, bounds: Bounds) -> io::Result<()> {
        let mut excess = self.bytes().saturating_sub(bounds.bytes);
        if let Some(origin) = &mut self.origin {
            origin.finish()?;
            origin.store.trim();
        }
        let first = self.origin_index();
        let Some(journal) = &mut self.journal else { return Ok(()) };
        let pairs = journal.parts.iter().zip(journal.parts.iter().skip(1)).take(SEGMENTS_PER_STEP);
        let due = pairs.take_while(|(part, next)| {
            let is_due = excess > 0 || self.uptime_ms.saturating_sub(next.start().uptime_ms) > bounds.window_ms;
            excess = excess.saturating_sub(part.bytes);
            is_due && next.start().applied <= bounds.saved
        });
        let due = due.count();
        let unused = first.map_or(due, |first| first.min(due));
        journal.expire(unused);
        match &mut self.origin {
            Some(origin) if due > unused && !origin.is_busy() => {
                origin.advance(journal.parts.range(..=due - unused).cloned().collect())
            }
            _ => Ok(()),
        }
    }

    /// Of the part that starts at the origin.
    fn origin_index(&self) -> Option<usize> {
        usize::try_from(self.origin.as_ref()?.segment.number - self.journal.as_ref()?.parts[0].segment.number).ok()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.journal.as_ref().map_or(0, |journal| journal.bytes) + self.origin_bytes()
    }

    fn origin_bytes(&self) -> u64 {
        let estimate = |it: &Origin| estimate_trees(&it.store, it.segment.start.layout.trees.iter().copied()).ok();
        self.origin.as_ref().and_then(estimate).unwrap_or(0)
    }

    /// While it is, shortening it frees no space.
    pub(crate) fn is_being_read(&self) -> bool {
        Arc::strong_count(&self.readers) > 1
    }

    fn heed(&mut self, result: io::Result<()>) {
        if let Err(error) = result {
            tracing::warn!(path = %self.directory.display(), %error, "the history of volumes failed and starts again");
            self.clear();
            // The journal may have failed while it was being created.
            self.delete(&self.directory);
            self.retry_ms = self.uptime_ms + RETRY_MS;
        }
    }

    pub(crate) fn clear(&mut self) {
        if self.journal.take().is_some() {
            tracing::info!(path = %self.directory.display(), "deleting the history of volumes");
            (self.origin, self.retry_ms) = (None, self.uptime_ms + RETRY_MS);
            self.delete(&self.directory);
        }
    }

    /// In the background if possible, because it can take longer than a lease.
    fn delete(&self, directory: &Path) {
        let moved = Scratch(self.scratch.join(format!("{:x}", random_id())));
        if fs::rename(directory, &moved.0).is_ok() {
            let _ = std::thread::Builder::new().spawn(|| drop(moved));
        } else {
            let _ = remove_directory(directory);
        }
    }
}
