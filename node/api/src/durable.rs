//! Replaces files so that a power cut leaves either the old contents or the new.
use std::{
    fs,
    io::{self, Write as _},
    path::Path,
};

use crate::owners::{give_directory_to_node, give_to_node, keep_owner, not_following};

/// The home of the packaged service's user, which has no node directory until that is set up.
pub const SERVICE_HOME: &str = "/var/lib/bocage";

/// Writes a temporary file, syncs it and renames it over `path`. An existing file keeps its mode and owner.
pub fn write(path: &Path, contents: impl AsRef<[u8]>) -> io::Result<()> {
    let next = path.with_added_extension("next");
    let mut file = not_following().write(true).create(true).truncate(true).open(&next)?;
    let mut replace = || {
        if let Ok(old) = fs::metadata(path) {
            keep_owner(&file, &old);
            file.set_permissions(old.permissions())?;
        } else {
            give_to_node(&file, path)?;
        }
        file.write_all(contents.as_ref())?;
        file.sync_all()?;
        rename(&next, path)
    };
    replace().inspect_err(|_| drop(fs::remove_file(&next)))
}

/// Creates and syncs a file that only its owner can read. It fails if `path` exists.
pub fn create_private(path: &Path, contents: &[u8]) -> io::Result<()> {
    let mut file = bocage_system::create_private_file(path)?;
    let written = give_to_node(&file, path).and_then(|()| file.write_all(contents)).and_then(|()| file.sync_all());
    written.inspect_err(|_| drop(fs::remove_file(path)))
}

/// Creates the missing directories above `path`.
pub fn create_parents(path: &Path) -> io::Result<()> {
    let missing: Vec<_> = path.ancestors().skip(1).take_while(|it| *it != Path::new("") && !it.exists()).collect();
    missing.into_iter().rev().try_for_each(|directory| {
        fs::create_dir_all(directory)?;
        give_directory_to_node(directory)
    })
}

pub(crate) fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Renames a file that is already synced, then syncs the destination directory.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    bocage_system::sync(parent_of(to))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

    use super::*;

    #[test]
    fn a_replaced_file_keeps_its_mode_and_leaves_no_temporary_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("bocage.toml");
        write(&path, "old").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        write(&path, "new").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "new");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o640);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
