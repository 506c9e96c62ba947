//! A child role: unpacks a layer from standard input into the form that overlayfs reads.
//!
//! The process is confined to the layer's directory. The checks on paths exist to explain a bad archive.

use std::cell::Cell;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, BufReader, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Component, Path, PathBuf};

use bocage_workload::{Compression, Layer};
use rustix::fs::{CWD, FileType, Mode, ResolveFlags, XattrFlags};
use serde::{Deserialize, Serialize};
use tar::{Entry, EntryType};

use crate::api::Context;
use crate::host::privilege::IDS;
use crate::host::{child, sys};
use crate::{Error, Result};

/// Files and directories in one layer.
const INODES_MAX: u64 = 2_000_000;
/// Components of a path.
const DEPTH_MAX: usize = 256;
/// One entry's long names and attributes, which the `tar` crate reads into memory.
const HEADER_BYTES_MAX: u64 = 1 << 20;
/// Owns the files whose ids are outside a pod's range.
const NOBODY: u32 = 65_534;

#[derive(Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) layer: Layer,
    pub(crate) single_id: bool,
}

pub(crate) fn main(dir: &Path, job: &OsStr) -> Result<()> {
    let job: Job = serde_json::from_slice(job.as_bytes()).or_cannot("decode the job")?;
    fs::create_dir_all(dir).and_then(|()| child::confine(dir)).or_cannot("confine the unpacker")?;
    unpack(&job).map_err(|error| match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::Unsupported => {
            Error::host(format!("the node's disk cannot store it: {error}"))
        }
        _ => Error::app(format!("{error}\nCorrect or rebuild the image, then deploy again.")),
    })
}

fn unpack(job: &Job) -> io::Result<()> {
    let input = BufReader::with_capacity(64 << 10, io::stdin());
    let inner: Box<dyn Read> = match job.layer.compression {
        Compression::None => Box::new(input),
        Compression::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(input)),
        Compression::Zstd => Box::new(zstd::Decoder::with_buffer(input)?),
    };
    let (bytes_left, header_left) = (job.layer.unpacked_bytes, Cell::new(HEADER_BYTES_MAX));
    // Each entry takes a 512-byte header. The extra is for directories that the archive only implies.
    let inodes_left = (bytes_left / 512 + 1_024).min(INODES_MAX);
    let mut tree = Tree { single_id: job.single_id, bytes_left, inodes_left };
    let inner = BufReader::with_capacity(64 << 10, inner);
    let mut archive = tar::Archive::new(Bounded { inner, bytes_left, header_left: &header_left });
    for entry in archive.entries()? {
        let mut entry = match entry {
            // Some tools write neither the last file's padding nor a trailer. The digest rules out truncation.
            Err(error) if error.to_string() == "unexpected EOF during skip" => break,
            entry => entry?,
        };
        if entry.header().entry_type().is_pax_global_extensions() {
            continue;
        }
        header_left.set(u64::MAX);
        tree.add(&mut entry).map_err(|error| {
            let name: String = String::from_utf8_lossy(&entry.path_bytes()).chars().take(300).collect();
            io::Error::new(error.kind(), format!("entry {name:?}: {error}"))
        })?;
        header_left.set(HEADER_BYTES_MAX);
    }
    Ok(())
}

struct Bounded<'a, R> {
    inner: R,
    bytes_left: u64,
    header_left: &'a Cell<u64>,
}

impl<R: Read> Read for Bounded<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        self.bytes_left = spend(self.bytes_left, length as u64, OVERSIZED)?;
        self.header_left.set(spend(self.header_left.get(), length as u64, "an entry's header exceeds 1 MiB")?);
        Ok(length)
    }
}

const OVERSIZED: &str = "the archive unpacks to more than its declared size";

fn spend(left: u64, amount: u64, message: &str) -> io::Result<u64> {
    left.checked_sub(amount).ok_or_else(|| io::Error::other(message))
}

/// The layer so far, in the current directory.
struct Tree {
    single_id: bool,
    /// Counted apart from the archive's length because sparse entries expand.
    bytes_left: u64,
    inodes_left: u64,
}

impl Tree {
    fn add(&mut self, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let path = relative(&entry.path()?)?;
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return Ok(()) };
        self.ensure_directory(parent)?;
        self.count_inode()?;
        let modified = parent.metadata()?.mtime();
        match name.as_bytes().strip_prefix(b".wh.") {
            Some(b".wh..opq") => make_opaque(parent)?,
            Some(b"" | b"." | b"..") => return Err(io::Error::other("it is a whiteout that names no file")),
            Some(hidden) => white_out(&parent.join(OsStr::from_bytes(hidden)))?,
            None => self.create(&path, entry)?,
        }
        // Caches such as fontconfig's compare the times of directories.
        sys::set_modified(parent, modified)
    }

    fn count_inode(&mut self) -> io::Result<()> {
        self.inodes_left = spend(self.inodes_left, 1, "the archive creates too many files and directories")?;
        Ok(())
    }

    fn ensure_directory(&mut self, path: &Path) -> io::Result<()> {
        match beneath(path) {
            Ok(found) if found.metadata()?.file_type().is_char_device() => {}
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                self.ensure_directory(path.parent().ok_or(error)?)?;
            }
            found => return found.map(drop),
        }
        self.count_inode()?;
        make_directory(path)
    }

    fn create(&mut self, path: &Path, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let kind = match entry.header().entry_type() {
            EntryType::Regular if entry.path_bytes().ends_with(b"/") => EntryType::Directory,
            kind => kind,
        };
        match path.symlink_metadata() {
            Ok(old) if !kind.is_dir() && old.is_dir() => fs::remove_dir_all(path)?,
            Ok(_) if !kind.is_dir() => fs::remove_file(path)?,
            _ => {}
        }
        let target = entry.link_name()?.unwrap_or_default().into_owned();
        match kind {
            EntryType::Directory => make_directory(path)?,
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                self.bytes_left = spend(self.bytes_left, entry.size(), OVERSIZED)?;
                if io::copy(entry, &mut File::create_new(path)?)? != entry.size() {
                    return Err(io::Error::other("the archive ends within it"));
                }
            }
            EntryType::Symlink => symlink(target, path)?,
            EntryType::Link => {
                let target = relative(&target)?;
                beneath(target.parent().unwrap_or(&target))?;
                return fs::hard_link(target, path);
            }
            EntryType::Fifo => rustix::fs::mknodat(CWD, path, FileType::Fifo, Mode::empty(), 0)?,
            // Old base images carry devices, but the runtime provides /dev.
            EntryType::Char | EntryType::Block => return Ok(()),
            _ => return Err(io::Error::other(format!("its type {kind:?} is not supported"))),
        }
        self.set_attributes(path, entry)
    }

    /// The owner comes first, because changing it clears setuid bits and capabilities.
    fn set_attributes(&self, path: &Path, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let header = entry.header();
        if !self.single_id {
            let id = |id: io::Result<u64>| u32::try_from(id.unwrap_or(0)).ok().filter(|id| *id < IDS).or(Some(NOBODY));
            lchown(path, id(header.uid()), id(header.gid()))?;
        }
        sys::set_modified(path, header.mtime().unwrap_or(0).cast_signed())?;
        if header.entry_type().is_symlink() {
            return Ok(());
        }
        fs::set_permissions(path, Permissions::from_mode(header.mode()? & 0o7777))?;
        // No other attribute is restored: those of overlayfs would let an archive steer the kernel.
        for extension in entry.pax_extensions()?.into_iter().flatten().flatten() {
            if extension.key_bytes() == b"SCHILY.xattr.security.capability" {
                // Revision 3 appends the id that root had on the build machine, so it is cut down to revision 2.
                let mut value = extension.value_bytes().to_vec();
                if value.len() == 24 {
                    value.truncate(20);
                    value[3] = 2;
                }
                rustix::fs::lsetxattr(path, "security.capability", &value, XattrFlags::empty())?;
            }
        }
        Ok(())
    }
}

/// A leading `/` is dropped, since several image builders write one.
fn relative(path: &Path) -> io::Result<PathBuf> {
    if path.components().count() > DEPTH_MAX {
        return Err(io::Error::other(format!("it is nested more than {DEPTH_MAX} directories deep")));
    }
    let mut clean = PathBuf::from(".");
    for component in path.components() {
        match component {
            Component::Normal(name) => clean.push(name),
            Component::ParentDir if clean.file_name().is_some() => _ = clean.pop(),
            Component::ParentDir => return Err(io::Error::other("it escapes the layer through \"..\"")),
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
        }
    }
    Ok(clean)
}

fn beneath(path: &Path) -> io::Result<File> {
    sys::resolve(".".as_ref(), path, ResolveFlags::BENEATH).map_err(|error| match error.kind() {
        io::ErrorKind::CrossesDevices => io::Error::other("it escapes the layer through a symbolic link"),
        _ => error,
    })
}

fn make_directory(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(old) if old.is_dir() => Ok(()),
        // What it replaces, usually a whiteout, was hiding the lower layers.
        Ok(_) => fs::remove_file(path).and_then(|()| fs::create_dir(path)).and_then(|()| make_opaque(path)),
        Err(_) => fs::create_dir(path),
    }
}

fn make_opaque(directory: &Path) -> io::Result<()> {
    Ok(rustix::fs::setxattr(directory, "user.overlay.opaque", b"y", XattrFlags::empty())?)
}

/// A whiteout applies to lower layers only, wherever it is in the archive.
fn white_out(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(own) if own.is_dir() => make_opaque(path),
        Ok(_) => Ok(()),
        Err(_) => Ok(rustix::fs::mknodat(CWD, path, FileType::CharacterDevice, Mode::empty(), 0)?),
    }
}
