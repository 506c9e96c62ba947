//! Keeps the queue of a pod's loop device short, so that its scratch space cannot fill the queue of the node's disk.
//!
//! A commit then waits behind a few small requests, and busy pods get equal shares. Unlike a cgroup's limit this needs
//! no rate, which would depend on the disk, and it covers writeback, which cgroup v1 charges to no container.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{major, minor};

use super::read;

/// In flight to the node's disk for one pod. The kernel accepts no fewer.
const REQUESTS_MAX: &str = "4";
const REQUEST_KIB_MAX: &str = "64";

/// The settings outlive the pod, so dropping this restores them. That and [`Self::apply`] wait for requests in flight.
pub(crate) struct ShortQueue {
    /// Each file, with what it held.
    previous: Vec<(PathBuf, String)>,
    /// Keeps another pod from getting the device before they are restored.
    _device: File,
}

impl ShortQueue {
    pub(crate) fn apply(device: u64) -> io::Result<Self> {
        let directory = fs::canonicalize(format!("/sys/dev/block/{}:{}", major(device), minor(device)))?;
        let device = File::open(Path::new("/dev").join(directory.file_name().unwrap_or_default()))?;
        let mut queue = Self { previous: Vec::new(), _device: device };
        for (name, value) in [("nr_requests", REQUESTS_MAX), ("max_sectors_kb", REQUEST_KIB_MAX)] {
            let path = directory.join("queue").join(name);
            let previous = read(&path);
            fs::write(&path, value)?;
            queue.previous.push((path, previous));
        }
        Ok(queue)
    }
}

impl Drop for ShortQueue {
    fn drop(&mut self) {
        for (path, value) in &self.previous {
            if let Err(error) = fs::write(path, value) {
                tracing::debug!(path = %path.display(), %error, "cannot restore a setting of a loop device");
            }
        }
    }
}
