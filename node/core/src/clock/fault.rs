//! A wall clock that is wrong on purpose, for one process: what a machine without NTP suffers, and a simulated one by `[clock]`. For
//! tests and benches only: off unless `BOCAGE_CLOCK_FAULTS` names a file, and then loud.
//!
//! ```toml
//! ahead_ms = -262_000       # negative: it is behind
//! ```
//!
//! The file is looked at whenever the clock is read, so that the clock of a running node can be made to jump; no file: the clock is
//! right. A path that is not absolute lies in the node's folder. What does not read keeps the node from starting; later, the clock
//! stays as wrong as it was. Guests, certificates of relays and logs read the machine's own clock.
use std::{
    ffi::OsStr,
    fs, io,
    path::{Path, PathBuf},
    sync::{Mutex, OnceLock, PoisonError},
    time::SystemTime,
};

use serde::Deserialize;

/// Names the file.
const VARIABLE: &str = "BOCAGE_CLOCK_FAULTS";
/// A longer file is none of ours.
const FILE_BYTES_MAX: u64 = 4 << 10;

/// A process has one wall clock, so this is its.
static FAULT: OnceLock<Mutex<FaultFile>> = OnceLock::new();

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fault {
    ahead_ms: i64,
}

/// How a file looked when it was read last: inode, length, and when it was written.
type Look = (u64, u64, Option<SystemTime>);

#[derive(Debug)]
struct FaultFile {
    path: PathBuf,
    looked: Option<Look>,
    now: Fault,
}

/// By how much this process's wall clock is ahead; usually nothing.
pub(super) fn ahead_ms() -> i64 {
    // Nothing between locking and unlocking is left half done.
    FAULT.get().map_or(0, |file| file.lock().unwrap_or_else(PoisonError::into_inner).ahead_ms())
}

/// Does what the environment asks for, from now on.
///
/// # Errors
/// When the file does not read.
pub fn begin(node: &Path) -> io::Result<()> {
    let Some(name) = std::env::var_os(VARIABLE) else { return Ok(()) };
    let file = FaultFile::open(node, &name)?;
    tracing::warn!(
        file = %file.path.display(),
        "{VARIABLE} is set: clock faults are injected from this file. Do not use in production"
    );
    // A second node of this process has the same clock.
    let _ = FAULT.set(Mutex::new(file));
    Ok(())
}

#[cfg(unix)]
fn inode(file: &fs::Metadata) -> u64 {
    std::os::unix::fs::MetadataExt::ino(file)
}

#[cfg(not(unix))]
fn inode(_: &fs::Metadata) -> u64 {
    0
}

impl FaultFile {
    fn open(node: &Path, name: &OsStr) -> io::Result<Self> {
        let mut this = Self { path: node.join(name), looked: None, now: Fault::default() };
        this.look()?;
        Ok(this)
    }

    fn ahead_ms(&mut self) -> i64 {
        if let Err(error) = self.look() {
            tracing::warn!(%error, "cannot apply the clock fault; the clock is unchanged");
        }
        self.now.ahead_ms
    }

    /// Reads the file if it changed since.
    fn look(&mut self) -> io::Result<()> {
        let found = match fs::metadata(&self.path) {
            Ok(found) => found,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                (self.looked, self.now) = (None, Fault::default());
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        let look = Some((inode(&found), found.len(), found.modified().ok()));
        if look == self.looked {
            return Ok(());
        }
        self.looked = look;
        let wrong = |why: String| io::Error::new(io::ErrorKind::InvalidData, format!("{}: {why}", self.path.display()));
        if found.len() > FILE_BYTES_MAX {
            return Err(wrong(format!("it is longer than {FILE_BYTES_MAX} bytes")));
        }
        self.now =
            toml::from_str(&fs::read_to_string(&self.path)?).map_err(|error| wrong(error.message().to_owned()))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_jumps_when_its_file_says_so_and_is_right_without_one() {
        let folder = tempfile::tempdir().unwrap();
        let name = OsStr::new("clock.toml");
        let path = folder.path().join(name);
        let mut file = FaultFile::open(folder.path(), name).unwrap();
        assert_eq!(file.ahead_ms(), 0);
        fs::write(&path, "ahead_ms = -262_000").unwrap();
        assert_eq!(file.ahead_ms(), -262_000);
        fs::write(&path, "ahead_ms = a lot").unwrap();
        assert_eq!(file.ahead_ms(), -262_000, "as wrong as it was");
        assert!(FaultFile::open(folder.path(), name).is_err(), "and no node starts so");
        fs::remove_file(&path).unwrap();
        assert_eq!(file.ahead_ms(), 0);
    }
}
