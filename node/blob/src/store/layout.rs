//! The store's directory: file names and durable file operations.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use crate::{Error, Hash, Owner, Result};

const FORMAT: &str = "bocage blobs 1\n";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PackId {
    pub(super) owner: Owner,
    pub(super) number: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Layout(PathBuf);

impl Layout {
    pub(super) fn open(dir: &Path) -> Result<Self> {
        let path = dir.join("format");
        let format = read_or_empty(&path)?;
        if !format.is_empty() && format != FORMAT.as_bytes() {
            let reason = format!(
                "{} does not contain {FORMAT:?}\nRun the version of Bocage that wrote this directory.",
                path.display()
            );
            return Err(Error::invalid("blob store", reason));
        }
        Ok(Self(std::path::absolute(dir).map_err(Error::io("open", dir))?))
    }

    pub(super) fn create(&self) -> Result<()> {
        let created = self.0.ancestors().take_while(|dir| !dir.exists()).count();
        for dir in [self.packs(), self.manifests(false), self.manifests(true)] {
            bocage_system::create_private_directory(&dir).map_err(Error::io("create", &dir))?;
        }
        let format = self.0.join("format");
        if !format.exists() {
            self.write_atomically(&format, FORMAT.as_bytes())?;
        }
        self.0.ancestors().take(created + 1).try_for_each(sync)
    }

    pub(super) fn exists(&self) -> bool {
        self.0.join("format").exists() || self.packs().exists()
    }

    pub(super) fn index(&self) -> PathBuf {
        self.0.join("index.redb")
    }

    pub(super) fn packs(&self) -> PathBuf {
        self.0.join("packs")
    }

    pub(super) fn pack(&self, pack: PackId) -> PathBuf {
        self.packs().join(format!("{}-{}", pack.owner, pack.number))
    }

    pub(super) fn manifests(&self, committed: bool) -> PathBuf {
        self.0.join(if committed { "trees" } else { "uploads" })
    }

    pub(super) fn manifest(&self, owner: Owner, root: Hash, committed: bool) -> PathBuf {
        self.manifests(committed).join(format!("{owner}-{root}"))
    }

    /// Callers are serialised, so one temporary name suffices and crashes cannot accumulate files.
    pub(super) fn write_atomically(&self, path: &Path, bytes: &[u8]) -> Result<()> {
        let temporary = self.0.join("incoming");
        write(&temporary, |file| file.write_all(bytes))?;
        fs::rename(&temporary, path).map_err(Error::io("write", path))
    }

    /// Unlimited if the file system does not report its size.
    pub(super) fn free_bytes(&self) -> u64 {
        bocage_system::free_bytes(&self.0).unwrap_or(u64::MAX)
    }
}

/// The files named `OWNER-ID`, with their sizes. Other files are left alone.
pub(super) fn list<Id: FromStr>(dir: &Path) -> Result<Vec<(Owner, Id, u64)>> {
    let entries = match fs::read_dir(dir) {
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(Error::io("list", dir))?,
    };
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry.map_err(Error::io("list", dir))?;
        if let Some((owner, id)) = entry.file_name().to_str().and_then(|name| name.split_once('-'))
            && let (Ok(owner), Ok(id)) = (owner.parse(), id.parse())
        {
            found.push((owner, id, entry.metadata().map_err(Error::io("list", dir))?.len()));
        }
    }
    Ok(found)
}

/// Creates, fills and fsyncs a file. A failure removes it.
pub(super) fn write(path: &Path, fill: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> Result<()> {
    let result = fs::File::create(path).and_then(|file| {
        let mut buffered = io::BufWriter::with_capacity(64 << 10, file);
        fill(&mut buffered)?;
        buffered.into_inner()?.sync_data()
    });
    result.inspect_err(|_| _ = fs::remove_file(path)).map_err(Error::io("write", path))
}

pub(super) fn sync(path: &Path) -> Result<()> {
    bocage_system::sync(path).map_err(Error::io("sync", path))
}

pub(super) fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result.map_err(Error::io("remove", path)),
    }
}

/// A lost file reads as empty, and then fails verification like a corrupt one.
pub(super) fn read_or_empty(path: &Path) -> Result<Vec<u8>> {
    match fs::read(path) {
        Err(cause) if is_loss(&cause) => Ok(Vec::new()),
        result => result.map_err(Error::io("read", path)),
    }
}

/// Tells lost data from temporary failures, such as running out of file descriptors.
pub(super) fn is_loss(cause: &io::Error) -> bool {
    cause.kind() == io::ErrorKind::NotFound || bocage_system::is_device_error(cause)
}
