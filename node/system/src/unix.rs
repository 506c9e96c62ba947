//! Linux and macOS.

use std::{
    fs::{self, DirBuilder, File, Metadata},
    io,
    os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
};

use crate::Ownership;

/// Creates it and its missing parents, so that only their owner can enter them.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Creates a file that only its owner can read. It fails if `path` exists.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

/// Gives a directory's owner all rights to it, and others none.
pub fn make_directory_private(path: &Path) -> io::Result<()> {
    fs::set_permissions(path, fs::Permissions::from_mode(0o700))
}

/// The file's mode, if that gives others than its owner any right.
pub fn mode_if_shared(path: &Path) -> io::Result<Option<u32>> {
    Ok(Some(fs::metadata(path)?.mode() & 0o777).filter(|mode| mode & 0o077 != 0))
}

#[must_use]
pub fn ownership(_: &Path, metadata: &Metadata) -> Ownership {
    Ownership { mode: metadata.mode() & 0o7777, user: metadata.uid(), group: metadata.gid() }
}

/// Whether a file belongs to this process's user, or to the owner of `trusted`.
#[must_use]
pub fn has_trusted_owner(path: &Path, trusted: &Path) -> bool {
    let owner = |path: &Path| path.metadata().ok().map(|metadata| metadata.uid());
    [owner(trusted), Some(rustix::process::getuid().as_raw())].contains(&owner(path))
}

/// Makes a file's contents, or a directory's entries, survive a power cut.
pub fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

pub fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    file.read_at(buffer, offset)
}

/// Creates a link at `to` with the same target as the link at `from`.
pub fn copy_link(from: &Path, to: &Path) -> io::Result<()> {
    std::os::unix::fs::symlink(fs::read_link(from)?, to)
}

/// Creates a symbolic link at `link` to the file `target`.
pub fn link_file(target: &Path, link: &Path) -> io::Result<()> {
    std::os::unix::fs::symlink(target, link)
}

/// `None` if the file system does not report its size.
#[must_use]
pub fn free_bytes(path: &Path) -> Option<u64> {
    let status = rustix::fs::statvfs(path).ok().filter(|status| status.f_blocks > 0)?;
    Some(status.f_bavail.saturating_mul(status.f_frsize))
}

/// Whether the device could not read or write.
#[must_use]
pub fn is_device_error(error: &io::Error) -> bool {
    rustix::io::Errno::from_io_error(error) == Some(rustix::io::Errno::IO)
}
