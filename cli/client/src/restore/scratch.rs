//! The directory in which a restore assembles its files.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use tempfile::TempDir;

/// Dropping it deletes what is left, also below restored directories whose modes keep their owner out.
pub(super) struct Scratch(TempDir);

impl Scratch {
    pub(super) fn inside(directory: &Path) -> io::Result<Self> {
        tempfile::Builder::new().prefix("incomplete-").tempdir_in(directory).map(Self)
    }

    pub(super) fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let mut pending = vec![self.path().to_owned()];
        while let Some(directory) = pending.pop() {
            pending.extend(open_up(&directory).unwrap_or_default());
        }
    }
}

/// Returns its subdirectories, without symbolic links.
fn open_up(directory: &Path) -> io::Result<Vec<PathBuf>> {
    bocage_system::make_directory_private(directory)?;
    let mut subdirectories = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            subdirectories.push(entry.path());
        }
    }
    Ok(subdirectories)
}
