//! Archives for [`bocage_workload::MountSource::Files`]. Owners and most mode bits do not affect their digests.
//! The seed of a volume keeps them.

use std::{
    fs::{self, File},
    io::{self, BufWriter, Write},
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use bocage_workload::Layer;
use tar::{EntryType, Header};
use walkdir::{DirEntry, WalkDir};

use crate::{
    Error,
    cache::{self, Cache},
    layer::{BUFFER_BYTES, Region},
};

/// The files of one mount.
const FILES_BYTES_MAX: u64 = 8 << 30;
/// The name of a single file within its seed.
pub const SEED_FILE: &str = "file";
const TOP: &str = "data";
/// 2000-01-01. Some programs take zero for a missing file, and zip rejects times before 1980.
const MODIFIED: u64 = 946_684_800;

type Builder<'a> = tar::Builder<BufWriter<&'a File>>;

/// Packs a file or directory, without `.git`, sockets, pipes and devices. Only `path` itself is followed if it is a
/// link. This blocks.
pub fn pack_files(path: &Path, cache: &Path) -> Result<(Layer, PathBuf), Error> {
    pack_except(path, &[], cache)
}

/// As [`pack_files`], but these paths below `path` are empty. A missing one becomes a directory.
pub fn pack_except(path: &Path, emptied: &[PathBuf], cache: &Path) -> Result<(Layer, PathBuf), Error> {
    pack_tree(path, emptied, cache, false)
}

/// Packs the first contents of a volume, with `.git`, modes and owners. This blocks.
pub fn pack_seed(path: &Path, cache: &Path) -> Result<(Layer, PathBuf), Error> {
    pack_tree(path, &[], cache, true).map_err(|error| {
        let help = "Move it aside and deploy. Then archive it, as root if need be, for `bocage volumes import`.";
        Error::new(error.code, error.message, help)
    })
}

fn pack_tree(path: &Path, emptied: &[PathBuf], cache: &Path, is_seed: bool) -> Result<(Layer, PathBuf), Error> {
    let (root, cache) = (path.canonicalize().map_err(Error::io(path))?, Cache::open(cache)?);
    if !root.is_dir() && !root.is_file() {
        return Err(Error::io(path)(io::Error::other("not a regular file or directory")));
    }
    let is_shipped =
        |it: &DirEntry| (is_seed || it.depth() == 0 || it.file_name() != ".git") && it.path() != cache.directory;
    pack(&cache, |builder| {
        let (mut total, mut top) = (0, PathBuf::from(TOP));
        if is_seed && root.is_file() {
            builder
                .append_data(&mut header(EntryType::Directory, 0o755, 0), TOP, io::empty())
                .map_err(Error::io(path))?;
            top.push(SEED_FILE);
        }
        let mut entries = WalkDir::new(&root).sort_by_file_name().into_iter().filter_entry(is_shipped);
        while let Some(entry) = entries.next() {
            let entry = entry.map_err(|error| Error::io(path)(error.into()))?;
            let metadata = fs::symlink_metadata(entry.path()).map_err(Error::io(entry.path()))?;
            let mut name = top.clone();
            name.extend(entry.path().strip_prefix(&root).expect("the walk stays below its root"));
            if entry.depth() > 0 && emptied.iter().any(|it| it == entry.path()) {
                if metadata.is_file() {
                    builder
                        .append_data(&mut header(EntryType::Regular, 0o644, 0), name, io::empty())
                        .map_err(Error::io(path))?;
                    continue;
                }
                if metadata.is_dir() {
                    entries.skip_current_dir();
                }
            }
            total += metadata.len();
            if total > FILES_BYTES_MAX {
                return Err(Error::too_large(format!("{} holds over {} GiB", path.display(), FILES_BYTES_MAX >> 30)));
            }
            append(builder, &name, entry.path(), &metadata, is_seed)?;
        }
        for missing in emptied.iter().filter(|it| it.symlink_metadata().is_err()).flat_map(|it| it.strip_prefix(&root))
        {
            builder
                .append_data(&mut header(EntryType::Directory, 0o755, 0), top.join(missing), io::empty())
                .map_err(Error::io(path))?;
        }
        Ok(())
    })
}

/// Packs one file with this content. This blocks.
pub fn pack_bytes(bytes: &[u8], cache: &Path) -> Result<(Layer, PathBuf), Error> {
    let mut header = header(EntryType::Regular, 0o644, bytes.len() as u64);
    pack(&Cache::open(cache)?, |builder| builder.append_data(&mut header, TOP, bytes).map_err(Error::io(cache)))
}

fn pack(cache: &Cache, fill: impl FnOnce(&mut Builder<'_>) -> Result<(), Error>) -> Result<(Layer, PathBuf), Error> {
    let file = cache.temporary()?;
    let mut builder = Builder::new(BufWriter::with_capacity(BUFFER_BYTES, file.as_file()));
    fill(&mut builder)?;
    builder.into_inner().and_then(|mut writer| writer.flush()).map_err(Error::io(file.path()))?;
    let layer = Region::open(file.path())?.check(None, cache)?.layer;
    let path = cache::persist(file, cache.blob(&layer.digest))?;
    Ok((layer, path))
}

fn append(
    builder: &mut Builder<'_>,
    name: &Path,
    path: &Path,
    metadata: &fs::Metadata,
    is_seed: bool,
) -> Result<(), Error> {
    let ownership = bocage_system::ownership(path, metadata);
    let header = |kind, mode, size| {
        let mut header = header(kind, mode, size);
        if is_seed {
            header.set_mode(ownership.mode);
            header.set_uid(ownership.user.into());
            header.set_gid(ownership.group.into());
        }
        header
    };
    let result = if metadata.is_dir() {
        builder.append_data(&mut header(EntryType::Directory, 0o755, 0), name, io::empty())
    } else if metadata.is_symlink() {
        fs::read_link(path)
            .and_then(|target| builder.append_link(&mut header(EntryType::Symlink, 0o777, 0), name, target))
    } else if metadata.is_file() {
        let mode = if ownership.is_executable() { 0o755 } else { 0o644 };
        let content = Region::open(path)?;
        let mut header = header(EntryType::Regular, mode, content.length);
        // Web servers derive their validators from it.
        let modified = metadata.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        header.set_mtime(modified.unwrap_or_default().as_secs().max(MODIFIED));
        builder.append_data(&mut header, name, content)
    } else {
        Ok(())
    };
    result.map_err(Error::io(path))
}

fn header(kind: EntryType, mode: u32, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(MODIFIED);
    header
}
