//! A child role: copies an image's files into a new volume, as the pod's root and confined to those two directories.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, lchown, symlink};
use std::path::{Path, PathBuf};

use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::{setgid, setgroups, setuid};

use super::{created, staged, user_namespace};
use crate::api::Context;
use crate::host::{child, sys};
use crate::{Error, Result};

pub(crate) fn main(from: &Path, to: &Path) -> Result<()> {
    confine(from, to).or_cannot("confine the copying process")?;
    let (from, to) = (Path::new("/from"), Path::new("/to"));
    match empty(to).and_then(|()| copy(from, to, &mut BTreeMap::new())) {
        Err(error) if error.kind() == io::ErrorKind::StorageFull => {
            Err(Error::app("the image's files at its path do not fit\nRaise the volume's size."))
        }
        result => result.or_cannot("copy the image's files into it"),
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
fn copy(from: &Path, to: &Path, linked: &mut BTreeMap<(u64, u64), PathBuf>) -> io::Result<()> {
    let metadata = match from.symlink_metadata() {
        // Overlayfs lists a whiteout that has no lower directory to apply to.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        metadata => metadata?,
    };
    if metadata.is_dir() {
        fs::create_dir_all(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name), linked)?;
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
    lchown(to, Some(metadata.uid()), Some(metadata.gid()))?;
    if !metadata.is_symlink() {
        fs::set_permissions(to, metadata.permissions())?;
    }
    sys::set_modified(to, metadata.mtime())
}
