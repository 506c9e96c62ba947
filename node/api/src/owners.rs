//! Keeps files with the user of the packaged service when root edits them. Windows has no such service.

pub(crate) use system::*;

#[cfg(unix)]
mod system {
    use std::{
        fs::{File, Metadata, OpenOptions},
        io,
        os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown, lchown},
        path::Path,
    };

    use rustix::{fs::OFlags, process::geteuid};

    use crate::durable::{SERVICE_HOME, parent_of};

    /// Root must not follow a link that a directory's owner has left.
    pub(crate) fn not_following() -> OpenOptions {
        File::options().custom_flags(OFlags::NOFOLLOW.bits().cast_signed()).clone()
    }

    /// Only root can give a file away, and only root needs to.
    pub(crate) fn keep_owner(file: &File, old: &Metadata) {
        let _ = fchown(file, Some(old.uid()), Some(old.gid()));
    }

    pub(crate) fn keep_owner_at(path: &Path, old: &Metadata) {
        let _ = lchown(path, Some(old.uid()), Some(old.gid()));
    }

    pub(crate) fn give_directory_to_node(directory: &Path) -> io::Result<()> {
        give_to_node(&not_following().read(true).open(directory)?, directory)
    }

    /// A file that root creates in a node's directory gets the owner of its parent, or the node could not read it.
    pub(crate) fn give_to_node(file: &File, path: &Path) -> io::Result<()> {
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
}

#[cfg(not(unix))]
#[expect(clippy::unnecessary_wraps, reason = "the signatures are those of Unix")]
mod system {
    use std::{
        fs::{File, Metadata, OpenOptions},
        io,
        path::Path,
    };

    pub(crate) fn not_following() -> OpenOptions {
        File::options()
    }

    pub(crate) fn keep_owner(_: &File, _: &Metadata) {}

    pub(crate) fn keep_owner_at(_: &Path, _: &Metadata) {}

    pub(crate) fn give_directory_to_node(_: &Path) -> io::Result<()> {
        Ok(())
    }

    pub(crate) fn give_to_node(_: &File, _: &Path) -> io::Result<()> {
        Ok(())
    }
}
