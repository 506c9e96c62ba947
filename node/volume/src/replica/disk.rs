//! What a replica needs from storage. The service supplies files, and the simulation supplies memory.
use std::{cell::Cell, io, ops::RangeInclusive};

use raft::{
    GetEntriesContext, RaftState, StorageError,
    eraftpb::{Entry, EntryType, HardState, Snapshot},
};

use super::{
    command::{Change, Command, read_stamped},
    control::Control,
    version,
};
use crate::{
    GroupId,
    batch::Batch,
    codec::{check_version, decode},
};

// Raft looks only at an entry's type. All payloads are our own CBOR.
pub(crate) const COMMAND: EntryType = EntryType::EntryNormal;
pub(crate) const CHANGE: EntryType = EntryType::EntryConfChangeV2;
/// The wire format cannot express this type.
pub(crate) const GENESIS: EntryType = EntryType::EntryConfChange;

pub(crate) trait Disk: Contents {
    fn hard_state(&self) -> HardState;
    /// The indexes in the log. Of the first, only the term is known.
    fn range(&self) -> RangeInclusive<u64>;
    fn term(&self, index: u64) -> Option<u64>;
    fn entry(&self, index: u64) -> io::Result<Entry>;
    /// Replaces the log from the first of `entries` on. Durable on return.
    fn append(&mut self, entries: &[Entry], state: &HardState) -> io::Result<()>;
    /// Keeps a view of the contents at a cut. The driver then calls `measured` and, for a snapshot, `stored`.
    fn freeze(&mut self, control: &Control);
}

/// The part of a disk that entries are applied to.
pub(crate) trait Contents {
    fn group(&self) -> GroupId;
    /// Stores a committed batch. Returns false, on every replica alike, if its writer has ignored a size limit.
    fn write(&mut self, batch: Batch, control: &Control) -> io::Result<bool>;
    /// Called after each entry other than a stored batch, and before one that starts a new chain.
    fn changed(&mut self, control: &Control);
}

/// Applies a committed entry. A malformed one changes nothing but the applied index, and a newer version is an error.
pub(crate) fn apply(disk: &mut impl Contents, control: &mut Control, entry: &Entry) -> io::Result<Applied> {
    if let Some(raised) =
        version::raised_by(entry).filter(|raised| *raised > control.version() && !control.is_guarded())
    {
        check_version("the volume's log", raised, version::LATEST)?;
    }
    (control.applied, control.term) = (entry.index, entry.term);
    control.extend_digest(entry);
    let mut applied = Applied::Other;
    match entry.entry_type {
        GENESIS => control.begin(decode(&entry.data)?),
        CHANGE => {
            if let Ok(change) = decode(&entry.data)
                && control.change(change)
            {
                applied = Applied::Change(change);
            }
        }
        COMMAND => {
            if let Some((command, stamp)) = read_stamped(&entry.data)
                && let Some(command) = control.unseal(disk.group(), command)
                && let Some(stream) = execute(disk, control, command, stamp)?
            {
                return Ok(Applied::Write(stream));
            }
        }
    }
    check_version("the volume's log", control.version(), version::LATEST)?;
    disk.changed(control);
    Ok(applied)
}

/// Returns the stream, if the command is a write that was stored.
fn execute(
    disk: &mut impl Contents,
    control: &mut Control,
    command: Command,
    stamp: Option<u64>,
) -> io::Result<Option<u64>> {
    if stamp.is_some_and(|stamp| control.follow_clock(stamp)) {
        disk.changed(control);
    }
    let stamp = stamp.unwrap_or(0);
    let Some((stream, batch)) = control.apply(command) else {
        control.mark_command(stamp);
        return Ok(None);
    };
    let before = control.timeline.clone();
    control.mark_write(&batch, stamp);
    if disk.write(batch, control)? {
        return Ok(Some(stream));
    }
    control.timeline = before;
    control.fence(stream);
    Ok(None)
}

pub(crate) enum Applied {
    Write(u64),
    Change(Change),
    Other,
}

/// Presents a [`Disk`] to Raft.
pub(super) struct Log<D> {
    pub disk: D,
    pub initial: RaftState,
    /// Raft cannot pass a read error on, so it is left here.
    pub failure: Cell<Option<io::Error>>,
}

impl<D: Disk> raft::Storage for Log<D> {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(self.initial.clone())
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        bytes_max: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= *self.disk.range().start() {
            return Err(StorageError::Compacted.into());
        }
        let mut room = bytes_max.into().unwrap_or(u64::MAX);
        let mut entries = Vec::new();
        for index in low..high {
            let entry = self.disk.entry(index).map_err(|error| {
                self.failure.set(Some(error));
                StorageError::LogTemporarilyUnavailable
            })?;
            room = room.saturating_sub(entry.data.len() as u64 + 32);
            entries.push(entry);
            if room == 0 {
                break;
            }
        }
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        self.disk.term(index).ok_or(StorageError::Compacted.into())
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.disk.range().start() + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(*self.disk.range().end())
    }

    fn snapshot(&self, _: u64, _: u64) -> raft::Result<Snapshot> {
        let mut snapshot = Snapshot::default();
        let metadata = snapshot.mut_metadata();
        metadata.index = *self.disk.range().start();
        metadata.term = self.term(metadata.index)?;
        Ok(snapshot)
    }
}
