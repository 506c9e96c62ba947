//! A replica's real disk: the log and the store, and the upkeep that bounds both.
use std::{
    collections::BTreeMap,
    io,
    ops::RangeInclusive,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use raft::eraftpb::{Entry, HardState};

use super::Group;
use crate::{
    GroupId,
    batch::{Batch, Key},
    fair::Share,
    history::{Bounds, Recorder},
    host::boot_time,
    replica::{
        control::Control,
        disk::{Contents, Disk},
    },
    store::{Repair, Store, View, wal::Wal},
};

const CHECKPOINT_EVERY: Duration = Duration::from_secs(10);
const SCRUB_EVERY: Duration = Duration::from_hours(7 * 24);
/// After a start, and after a pass that found damage.
const SCRUB_SOON: Duration = Duration::from_hours(1);

pub(super) struct Files {
    group: GroupId,
    pub share: Share,
    written_bytes: Arc<AtomicU64>,
    /// Two views of each new cut: one for its root, and one for its image.
    pub frozen: Vec<[View; 2]>,
    pub store: Arc<Store>,
    pub wal: Wal,
    pub history: Recorder,
    /// The control state has changed in more than a sequence number.
    pub changed: bool,
    sizes: BTreeMap<u64, u64>,
    has_garbage: bool,
    /// The index of the last checkpoint, and the running one, which returns its own.
    saved: u64,
    saving: Option<JoinHandle<io::Result<u64>>>,
    save_at: Duration,
    /// Free space is about to be reused until then, so it is not trimmed.
    busy_until: Duration,
    scrub_at: Duration,
    scrub_cursor: Key,
    scrub_found_damage: bool,
}

impl Files {
    pub(super) fn open(group: &Group, directory: &Path, repair: Repair, uptime_ms: u64) -> io::Result<(Self, Control)> {
        let (store, control) = Store::open(directory, repair)?;
        let now = boot_time();
        let files = Self {
            group: group.id,
            share: group.share(),
            written_bytes: group.written_bytes.clone(),
            frozen: Vec::new(),
            store,
            wal: Wal::open(directory)?,
            history: Recorder::open(directory, &control, uptime_ms),
            changed: true,
            sizes: control.trees(),
            has_garbage: true,
            saved: control.applied,
            saving: None,
            save_at: now + CHECKPOINT_EVERY,
            busy_until: now,
            scrub_at: now + SCRUB_SOON,
            scrub_cursor: Key::default(),
            scrub_found_damage: false,
        };
        Ok((files, control))
    }

    /// Does a bounded amount of upkeep. Returns whether to call `save`.
    pub(super) fn tick(&mut self, now: Duration, applied: u64, floor: u64, log_bytes_max: u64) -> io::Result<bool> {
        self.store.check()?;
        self.finish_saving(false)?;
        if self.wal.has_old_segments() {
            while boot_time() < now + crate::replica::TICK && self.wal.compact(self.saved, floor, log_bytes_max)? {}
        }
        if self.has_garbage && self.store.backlog() < Some(1) {
            self.has_garbage = self.store.sweep(&self.sizes)?;
        }
        if now >= self.busy_until {
            self.store.trim();
        }
        if now >= self.scrub_at {
            self.scrub(now)?;
        }
        let backlog = self.store.backlog();
        Ok(self.saving.is_none()
            && (backlog > Some(0) || (now >= self.save_at && (backlog.is_some() || applied > self.saved))))
    }

    /// Frees all that the last checkpoint has made unnecessary, even the log that a lagging member needs.
    pub(super) fn reclaim(&mut self) -> io::Result<()> {
        while self.wal.compact(self.saved, 0, 0)? {}
        self.store.trim();
        Ok(())
    }

    pub(super) fn tend_history(&mut self, control: &Control, window_ms: u64, bytes: u64) {
        if self.history.tick(&self.store, control, Bounds { window_ms, bytes, saved: self.saved }) {
            self.save_at = Duration::ZERO;
        }
    }

    fn scrub(&mut self, now: Duration) -> io::Result<()> {
        self.scrub_found_damage |= self.store.scrub(&mut self.scrub_cursor)?;
        if self.scrub_cursor == Key::END {
            self.scrub_cursor = Key::default();
            self.scrub_at = now + if std::mem::take(&mut self.scrub_found_damage) { SCRUB_SOON } else { SCRUB_EVERY };
        }
        Ok(())
    }

    /// Starts a checkpoint in the background.
    pub(super) fn save(&mut self, control: &Control) -> io::Result<()> {
        let (share, bytes) = (self.share.clone(), self.store.unsaved_bytes());
        let (checkpoint, index) = (self.store.checkpoint(control), control.applied);
        let sync_history = self.history.sync();
        let save = move || {
            let _turn = share.turn(bytes);
            sync_history();
            checkpoint().map(|()| index)
        };
        self.saving = Some(std::thread::Builder::new().name("volume-save".into()).spawn(save)?);
        self.save_at = boot_time() + CHECKPOINT_EVERY;
        Ok(())
    }

    pub(super) fn finish_saving(&mut self, wait: bool) -> io::Result<()> {
        if let Some(thread) = self.saving.take_if(|thread| wait || thread.is_finished()) {
            self.saved = thread.join().map_err(|_| io::Error::other("a checkpoint panicked"))??;
        }
        Ok(())
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        let _ = self.finish_saving(true);
        self.store.close();
    }
}

impl Disk for Files {
    fn hard_state(&self) -> HardState {
        self.wal.hard_state()
    }

    fn range(&self) -> RangeInclusive<u64> {
        self.wal.range()
    }

    fn term(&self, index: u64) -> Option<u64> {
        self.wal.term(index)
    }

    fn entry(&self, index: u64) -> io::Result<Entry> {
        self.wal.entry(index)
    }

    fn freeze(&mut self, control: &Control) {
        self.frozen.push([(); 2].map(|()| self.store.view(control.clone())));
    }

    fn append(&mut self, entries: &[Entry], state: &HardState) -> io::Result<()> {
        let bytes = entries.iter().map(|entry| entry.data.len()).sum();
        let _turn = self.share.turn(bytes);
        self.written_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.wal.append(entries, state)
    }
}

impl Contents for Files {
    fn group(&self) -> GroupId {
        self.group
    }

    fn write(&mut self, batch: Batch, control: &Control) -> io::Result<bool> {
        let record = self.history.prepare(&batch, control);
        if !self.store.apply(batch, &self.sizes)? {
            return Ok(false);
        }
        self.history.append(record, control);
        if let Some(backlog @ 1..) = self.store.backlog() {
            self.busy_until = boot_time() + CHECKPOINT_EVERY;
            // A disk that cannot keep up slows the writer down.
            self.finish_saving(backlog > 1)?;
            if self.saving.is_none() {
                self.save(control)?;
            }
        }
        Ok(true)
    }

    fn changed(&mut self, control: &Control) {
        self.history.changed(control);
        self.store.admit(control.streams().map(|stream| stream.id).collect());
        (self.sizes, self.changed, self.has_garbage) = (control.trees(), true, true);
    }
}
