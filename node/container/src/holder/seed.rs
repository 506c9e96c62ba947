//! A child role: copies the first files into a new volume, as the pod's root and confined to those two directories.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};

use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::{setgid, setgroups, setuid};
use serde::{Deserialize, Serialize};

use super::mounts::Owner;
use super::{created, staged, user_namespace};
use crate::api::Context;
use crate::host::{child, sys};
use crate::{Error, Result};

#[derive(Serialize, Deserialize)]
pub(super) struct Job {
    pub(super) from: PathBuf,
    pub(super) to: PathBuf,
    /// Replaces the owner of every file.
    pub(super) owner: Option<Owner>,
    /// Every user may write to the top directory.
    pub(super) is_open: bool,
}

pub(crate) fn main(job: &OsStr) -> Result<()> {
    let job: Job = serde_json::from_slice(job.as_encoded_bytes()).or_cannot("decode the job")?;
    confine(&job.from, &job.to).or_cannot("confine the copying process")?;
    let (from, to) = (Path::new("/from"), Path::new("/to"));
    match empty(to).and_then(|()| copy(from, to, job.owner, &mut BTreeMap::new())) {
        Err(error) if error.kind() == io::ErrorKind::StorageFull => {
            Err(Error::app("its initial files do not fit\nRaise the volume's size."))
        }
        Ok(()) if job.is_open => fs::set_permissions(to, Permissions::from_mode(0o777)).or_cannot("set its mode"),
        result => result.or_cannot("copy its initial files into it"),
    }
}

fn confine(from: &Path, to: &Path) -> io::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    sys::bind(from, &created(staged("jail/from"))?)?;
    sys::bind(to, &created(staged("jail/to"))?)?;
    setns(File::open(user_namespace())?, CloneFlags::CLONE_NEWUSER)?;
    // A namespace with a single id forbids this.
    let _ = setgroups(&[]);
    setgid(0.into())?;
    setuid(0.into())?;
    child::confine(&staged("jail"))
}

/// Removes what an interrupted attempt left.
fn empty(directory: &Path) -> io::Result<()> {
    fs::read_dir(directory)?.try_for_each(|entry| {
        let entry = entry?;
        if entry.file_type()?.is_dir() { fs::remove_dir_all(entry.path()) } else { fs::remove_file(entry.path()) }
    })
}

/// `linked` maps files with several names to their copies. The kernel's path limit bounds the recursion.
fn copy(from: &Path, to: &Path, owner: Option<Owner>, linked: &mut BTreeMap<(u64, u64), PathBuf>) -> io::Result<()> {
    let metadata = match from.symlink_metadata() {
        // Overlayfs lists a whiteout that has no lower directory to apply to.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        metadata => metadata?,
    };
    if metadata.is_dir() {
        fs::create_dir_all(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name), owner, linked)?;
        }
    } else if metadata.is_symlink() {
        symlink(from.read_link()?, to)?;
    } else if !metadata.is_file() {
        nix::unistd::mkfifo(to, nix::sys::stat::Mode::empty())?;
    } else if metadata.nlink() > 1
        && let Some(earlier) = linked.insert((metadata.dev(), metadata.ino()), to.into())
    {
        return fs::hard_link(earlier, to);
    } else {
        io::copy(&mut File::open(from)?, &mut File::create_new(to)?)?;
    }
    let (uid, gid) = owner.unwrap_or((metadata.uid(), metadata.gid()));
    lchown(to, Some(uid), Some(gid))?;
    if !metadata.is_symlink() {
        fs::set_permissions(to, metadata.permissions())?;
    }
    sys::set_modified(to, metadata.mtime())
}
