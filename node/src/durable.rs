//! Replaces files so that a power cut leaves either the old contents or the new.
use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown},
    path::Path,
};

use rustix::{fs::OFlags, process::geteuid};

/// The home of the packaged service's user, which has no node directory until that is set up.
pub const SERVICE_HOME: &str = "/var/lib/bocage";
/// Root must not follow a link that a directory's owner has left.
const NO_FOLLOW: i32 = OFlags::NOFOLLOW.bits().cast_signed();

/// Writes a temporary file, syncs it and renames it over `path`. An existing file keeps its mode and owner.
pub fn write(path: &Path, contents: impl AsRef<[u8]>) -> io::Result<()> {
    let next = path.with_added_extension("next");
    let mut file = File::options().write(true).create(true).truncate(true).custom_flags(NO_FOLLOW).open(&next)?;
    let mut replace = || {
        if let Ok(old) = fs::metadata(path) {
            // Only root can give a file away, and only root needs to: it edits the service user's files.
            let _ = fchown(&file, Some(old.uid()), Some(old.gid()));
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
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    let written = give_to_node(&file, path).and_then(|()| file.write_all(contents)).and_then(|()| file.sync_all());
    written.inspect_err(|_| drop(fs::remove_file(path)))
}

/// Creates the missing directories above `path`.
pub fn create_parents(path: &Path) -> io::Result<()> {
    let missing: Vec<_> = path.ancestors().skip(1).take_while(|it| *it != Path::new("") && !it.exists()).collect();
    missing.into_iter().rev().try_for_each(|directory| {
        fs::create_dir_all(directory)?;
        give_to_node(&File::options().read(true).custom_flags(NO_FOLLOW).open(directory)?, directory)
    })
}

/// A file that root creates in a node's directory gets the owner of its parent, or the node could not read it.
fn give_to_node(file: &File, path: &Path) -> io::Result<()> {
    if !geteuid().is_root() {
        return Ok(());
    }
    let parent = parent_of(path).canonicalize()?;
    let owner = parent.metadata()?;
    let is_node = |directory: &Path| directory.join("bocage.toml").is_file() && directory.join("keys").is_dir();
    if owner.uid() != 0 && (parent.starts_with(SERVICE_HOME) || parent.ancestors().any(is_node)) {
        fchown(file, Some(owner.uid()), Some(owner.gid()))?;
    }
    Ok(())
}

fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Renames a file that is already synced, then syncs the destination directory.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    File::open(parent_of(to))?.sync_all()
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
