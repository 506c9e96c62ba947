//! A file that a replica gives up when its disk is full, so that it can still commit deletions.
use std::{
    fs,
    io::{self, Read},
    path::{Path, PathBuf},
    time::Duration,
};

use rustix::{
    fs::{FallocateFlags, fallocate},
    io::Errno,
};

use crate::host::open_file;

const BALLAST_BYTES: u64 = 24 << 20;
/// Enough for the largest batch, in the log and in the store, and for a checkpoint.
const FREE_BYTES_MIN: u64 = 12 << 20;
/// The part of it that is not offered to the writer.
const CHECKPOINT_BYTES: u64 = 4 << 20;
const RETRY_AFTER: Duration = Duration::from_secs(2);

pub(super) struct Ballast {
    path: PathBuf,
    is_held: bool,
    retry_at: Duration,
}

pub(super) const fn is_exhausted(free: u64) -> bool {
    free < FREE_BYTES_MIN
}

/// The free space that writers may use.
pub(super) const fn writable(free: u64) -> u64 {
    free.saturating_sub(CHECKPOINT_BYTES)
}

impl Ballast {
    pub(super) fn new(directory: &Path) -> Self {
        let path = directory.join("ballast");
        Self { is_held: path.metadata().is_ok_and(|file| file.len() == BALLAST_BYTES), path, retry_at: Duration::ZERO }
    }

    /// Gives it up or takes it again, as the free space requires. Returns whether the disk is full.
    pub(super) fn tick(&mut self, now: Duration, free: u64) -> io::Result<bool> {
        if self.is_held && is_exhausted(free) {
            self.release(now);
        } else if !self.is_held && now >= self.retry_at && free >= BALLAST_BYTES + 2 * FREE_BYTES_MIN {
            match self.allocate().inspect_err(|_| self.release(now)) {
                // A disk quota does not show in the free space.
                Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {}
                result => self.is_held = result.map(|()| true)?,
            }
        }
        Ok(!self.is_held)
    }

    pub(super) fn release(&mut self, now: Duration) {
        let _ = fs::remove_file(&self.path);
        (self.is_held, self.retry_at) = (false, now + RETRY_AFTER);
    }

    fn allocate(&self) -> io::Result<()> {
        let mut file = open_file(&self.path, true)?;
        match fallocate(&file, FallocateFlags::empty(), 0, BALLAST_BYTES) {
            Err(Errno::OPNOTSUPP) => io::copy(&mut io::repeat(1).take(BALLAST_BYTES), &mut file).map(drop),
            result => Ok(result?),
        }
    }
}
