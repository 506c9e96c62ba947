//! Replaces files so that a power cut leaves either the old contents or the new.
use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, fchown},
    path::Path,
};

/// Writes a temporary file, syncs it and renames it over `path`. An existing file keeps its mode and owner.
pub fn write(path: &Path, contents: impl AsRef<[u8]>) -> io::Result<()> {
    let next = path.with_added_extension("next");
    let mut file = File::create(&next)?;
    let mut replace = || {
        if let Ok(old) = fs::metadata(path) {
            // Only root can give a file away, and only root needs to: it edits the service user's files.
            let _ = fchown(&file, Some(old.uid()), Some(old.gid()));
            file.set_permissions(old.permissions())?;
        }
        file.write_all(contents.as_ref())?;
        file.sync_all()?;
        rename(&next, path)
    };
    replace().inspect_err(|_| drop(fs::remove_file(&next)))
}

/// Renames a file that is already synced, then syncs the destination directory.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    let parent = to.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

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
