//! Where a node keeps its settings and its control socket.

use std::{
    fs::File,
    path::{Path, PathBuf},
};

/// The name of the file.
pub const FILE: &str = "bocage.toml";

/// A socket's address holds no longer path, whatever the file system allows (`sun_path`, less its last zero).
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// A name of a socket that fits into a socket's address, however deep its folder lies; good while the folder is held open.
///
/// # Errors
/// When the folder cannot be opened.
pub fn fitting(path: &Path) -> std::io::Result<(PathBuf, Option<File>)> {
    let (Some(folder), Some(name)) = (path.parent(), path.file_name()) else { return Ok((path.to_owned(), None)) };
    if path.as_os_str().len() <= SOCKET_PATH_BYTES_MAX {
        return Ok((path.to_owned(), None));
    }
    let folder = File::open(folder)?;
    Ok((path_of(&folder)?.join(name), Some(folder)))
}

#[cfg(target_os = "linux")]
#[expect(clippy::unnecessary_wraps, reason = "it fails on other systems")]
fn path_of(directory: &File) -> std::io::Result<PathBuf> {
    Ok(format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(directory)).into())
}

#[cfg(not(target_os = "linux"))]
fn path_of(_: &File) -> std::io::Result<PathBuf> {
    Err(std::io::Error::other("the socket's path is too long"))
}

/// The path of a node's own socket.
#[must_use]
pub fn socket_of(folder: &Path) -> PathBuf {
    folder.join("control.sock")
}
