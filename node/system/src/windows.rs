//! Windows, which has access lists instead of modes. The functions are documented in `unix.rs`.
#![expect(clippy::unnecessary_wraps, reason = "the signatures are those of Unix")]

use std::{
    fs::{self, File, Metadata},
    io::{self, Read as _},
    os::windows::fs::{FileExt as _, FileTypeExt as _, symlink_dir, symlink_file},
    path::Path,
    process::Command,
};

use crate::Ownership;

/// The well-known security identifier that stands for an object's owner.
const OWNER: &str = "*S-1-3-4";
/// `ERROR_CRC` and `ERROR_IO_DEVICE`.
const DEVICE_ERRORS: [i32; 2] = [23, 1_117];

pub fn create_private_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    fs::create_dir_all(path)?;
    make_directory_private(path)
}

pub fn create_private_file(path: &Path) -> io::Result<File> {
    let file = File::create_new(path)?;
    if let Err(error) = grant_only_owner(path, "F") {
        drop(file);
        return fs::remove_file(path).and(Err(error));
    }
    Ok(file)
}

pub fn make_directory_private(path: &Path) -> io::Result<()> {
    grant_only_owner(path, "(OI)(CI)F")
}

/// Replaces the inherited access list.
fn grant_only_owner(path: &Path, rights: &str) -> io::Result<()> {
    let grant = format!("{OWNER}:{rights}");
    let output = Command::new("icacls").arg(path).args(["/inheritance:r", "/grant:r", &grant]).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(format!("icacls cannot make it private: {}", String::from_utf8_lossy(&output.stderr).trim())))
}

/// Access lists are not read, so a file that was copied here counts as private.
pub fn mode_if_shared(path: &Path) -> io::Result<Option<u32>> {
    fs::metadata(path).map(|_| None)
}

/// Scripts and Linux programs count as executable.
#[must_use]
pub fn ownership(path: &Path, metadata: &Metadata) -> Ownership {
    let mut head = Vec::new();
    let is_program = File::open(path).and_then(|file| file.take(4).read_to_end(&mut head)).is_ok()
        && (head.starts_with(b"#!") || head == b"\x7fELF");
    Ownership { mode: if metadata.is_dir() || is_program { 0o755 } else { 0o644 }, user: 0, group: 0 }
}

/// No directory above a user's files is writable by all.
#[must_use]
pub fn has_trusted_owner(path: &Path, _: &Path) -> bool {
    path.exists()
}

/// NTFS journals a directory's entries, and flushes only a file that is open for writing.
pub fn sync(path: &Path) -> io::Result<()> {
    if path.is_dir() { Ok(()) } else { File::options().write(true).open(path)?.sync_all() }
}

pub fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    file.seek_read(buffer, offset)
}

pub fn link_file(target: &Path, link: &Path) -> io::Result<()> {
    symlink_file(target, link)
}

pub fn copy_link(from: &Path, to: &Path) -> io::Result<()> {
    let target = fs::read_link(from)?;
    if from.symlink_metadata()?.file_type().is_symlink_dir() {
        symlink_dir(target, to)
    } else {
        symlink_file(target, to)
    }
}

#[must_use]
pub fn free_bytes(_: &Path) -> Option<u64> {
    None
}

#[must_use]
pub fn is_device_error(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| DEVICE_ERRORS.contains(&code))
}
