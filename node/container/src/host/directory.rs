//! The runner's directory, and the removal of what a killed runner left.
//!
//! Processes, mounts and loop devices vanish with the runner. Only empty cgroups and temporary files outlive it.

use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::cgroup::Cgroups;
use super::child;
use super::privilege::{self, Mode};
use crate::api::Context;
use crate::{Error, Result};

/// The names carry the versions of their formats.
const LAYERS: &str = "layers-v1";
const CGROUPS: &str = "cgroups-v1.json";
const TEMPORARY: &str = "tmp";

pub(crate) struct Directory {
    path: PathBuf,
    _lock: File,
}

impl Directory {
    /// Takes the directory over from any earlier runner.
    pub(crate) fn open(path: &Path, cgroups: &Cgroups) -> Result<Self> {
        // Layers hold setuid files, which no other user may reach.
        let create = |path: &Path| {
            DirBuilder::new().recursive(true).mode(0o700).create(path).or_cannot(format!("create {}", path.display()))
        };
        create(path)?;
        let directory = Self::lock(path)?;
        if !directory.layers().exists() && directory.temporary().exists() {
            return Err(Error::host(format!("{} holds other files: choose an empty directory", path.display())));
        }
        directory.sweep()?;
        create(&directory.layers())?;
        create(&directory.temporary())?;
        let record = serde_json::to_vec(cgroups).or_cannot("encode the cgroups")?;
        fs::write(path.join(CGROUPS), record).or_cannot(format_args!("write to {}", path.display()))?;
        Ok(directory)
    }

    fn lock(path: &Path) -> Result<Self> {
        let file = File::open(path).or_cannot(format_args!("open {}", path.display()))?;
        // A runner that was just killed may not have exited yet.
        for _ in 0..100 {
            if file.try_lock().is_ok() {
                return Ok(Self { path: path.canonicalize().or_cannot("resolve the directory")?, _lock: file });
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Err(Error::host(format!("another runner is using {}: stop it first", path.display())))
    }

    pub(crate) fn layers(&self) -> PathBuf {
        self.path.join(LAYERS)
    }

    pub(crate) fn temporary(&self) -> PathBuf {
        self.path.join(TEMPORARY)
    }

    pub(crate) fn sweep(&self) -> Result<()> {
        let record = self.path.join(CGROUPS);
        if let Ok(cgroups) = serde_json::from_str::<Cgroups>(&super::read(&record)) {
            cgroups.remove(cgroups.prefix());
            fs::remove_file(record).or_cannot("remove the record of cgroups")?;
        }
        remove_tree(&self.temporary())
    }
}

/// Removes what a killed runner left, and nothing else in `dir`. It blocks, and fails if the runner is alive.
///
/// Without root it also removes the layer cache, whose files belong to subordinate ids.
pub fn clean(dir: impl AsRef<Path>) -> Result<()> {
    let dir = dir.as_ref();
    if !dir.join(LAYERS).exists() {
        Ok(())
    } else if nix::unistd::geteuid().is_root() {
        Directory::lock(dir)?.sweep()
    } else {
        child::run(child::role("clean").arg(dir), "")
    }
}

/// A child role.
pub(crate) fn clean_rootless(dir: &Path) -> Result<()> {
    privilege::enter_user_namespace(Mode::current())?;
    let directory = Directory::lock(dir)?;
    directory.sweep()?;
    remove_tree(&directory.layers())
}

/// `fs::remove_dir_all` recurses, so a tenant's deep tree could overflow the runner's stack.
pub(crate) fn remove_tree(path: &Path) -> Result<()> {
    if !path.exists() || fs::remove_dir(path).is_ok() {
        return Ok(());
    }
    child::run(child::tool("rm").args(["-rf", "--"]).arg(path), "")
}
