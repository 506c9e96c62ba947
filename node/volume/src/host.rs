//! Clocks, randomness and file operations of the host.
use std::{
    fs::{self, File},
    io,
    path::Path,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, UNIX_EPOCH},
};

use rustix::time::{ClockId, clock_gettime};

use crate::{Error, Result, codec::corrupt};

/// Unlike `Instant`, this advances while the machine is suspended, as leases require.
pub(crate) fn boot_time() -> Duration {
    clock_gettime(ClockId::Boottime).try_into().expect("the time since boot is positive")
}

pub(crate) fn unix_seconds() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

/// Never zero, and never one of the small Raft ids of founders.
pub(crate) fn random_id() -> u64 {
    getrandom::u64().expect("the kernel supplies random numbers") | 1 << 63
}

/// Ignores poisoning: after a panic the group is torn down and reopened, and that must not panic again.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|_| Error::stopped())?
}

/// Opens one of a replica's files. A missing one counts as corruption.
pub(crate) fn open_file(path: &Path, create: bool) -> io::Result<File> {
    File::options().read(true).write(true).create(create).truncate(create).open(path).map_err(|error| {
        if error.kind() == io::ErrorKind::NotFound && !create {
            return corrupt(format!("{} is missing", path.display()));
        }
        io::Error::new(error.kind(), format!("cannot open {}: {error}", path.display()))
    })
}

pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

pub(crate) fn remove_directory(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
