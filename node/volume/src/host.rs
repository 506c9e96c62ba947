//! Clocks, randomness and file operations of the host.
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use rustix::time::{ClockId, clock_gettime};

use crate::{Error, codec::corrupt};

/// Unlike `Instant`, this advances while the machine is suspended, as leases require.
pub(crate) fn boot_time() -> Duration {
    clock_gettime(ClockId::Boottime).try_into().expect("the time since boot is positive")
}

pub(crate) fn unix_seconds() -> u64 {
    unix_ms() / 1000
}

/// By this machine's clock, unless the daemon has reported that its peers contradict that.
pub(crate) fn unix_ms() -> u64 {
    bocage_task::internal::agreed::now_ms()
}

pub(crate) fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

pub(crate) fn show_time(unix_ms: u64) -> String {
    let time = i64::try_from(unix_ms).ok().and_then(|time| jiff::Timestamp::from_millisecond(time).ok());
    time.map_or_else(|| format!("{unix_ms} ms after 1970"), |time| time.to_string())
}

/// Never zero, and never one of the small Raft ids of founders.
pub(crate) fn random_id() -> u64 {
    getrandom::u64().expect("the kernel supplies random numbers") | 1 << 63
}

impl From<bocage_task::Interrupted> for Error {
    fn from(_: bocage_task::Interrupted) -> Self {
        Self::stopped()
    }
}

/// Opens one of a replica's files. A missing one counts as corruption.
pub(crate) fn open_file(path: &Path, create: bool) -> io::Result<File> {
    explain(File::options().read(true).write(true).create(create).truncate(create).open(path), path, create)
}

/// Like [`open_file`], for reading only.
pub(crate) fn read_file(path: &Path) -> io::Result<File> {
    explain(File::open(path), path, false)
}

fn explain(opened: io::Result<File>, path: &Path, create: bool) -> io::Result<File> {
    opened.map_err(|error| {
        if error.kind() == io::ErrorKind::NotFound && !create {
            return corrupt(format!("{} is missing", path.display()));
        }
        io::Error::new(error.kind(), format!("cannot open {}: {error}", path.display()))
    })
}

/// Practically unlimited if the file system does not report its size.
pub(crate) fn free_bytes(path: &Path) -> io::Result<u64> {
    let status = rustix::fs::statvfs(path)?;
    Ok(if status.f_blocks == 0 { 1 << 52 } else { status.f_bavail.saturating_mul(status.f_frsize) })
}

pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// A directory that is deleted when dropped, unless it has been moved.
pub(crate) struct Scratch(pub PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = remove_directory(&self.0);
    }
}

/// Durable on return.
pub(crate) fn erase_directory(path: &Path) -> io::Result<()> {
    if !path.try_exists()? {
        return Ok(());
    }
    remove_directory(path)?;
    path.parent().map_or(Ok(()), sync_directory)
}

pub(crate) fn remove_directory(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
