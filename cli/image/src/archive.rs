//! Walking tar files with bounded memory. Nothing is ever extracted by name.

use std::{
    cell::Cell,
    collections::BTreeMap,
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    path::Path,
};

use bocage_workload::Compression;

use crate::{
    Error,
    cache::Cache,
    layer::Region,
    manifest::IMAGE_BYTES_MAX,
    paths,
    scan::{self, Stream},
};

/// One entry's pax records, long names and sparse map, which the tar parser holds in memory.
const HEADER_BYTES_MAX: usize = 1 << 20;
/// Files in an image archive, which has a few per layer.
const MEMBERS_MAX: usize = 10_000;

/// Meters reads. The parser reads only headers, and seeks past content.
pub(crate) struct Headers<'a, R> {
    inner: R,
    read_bytes: &'a Cell<usize>,
}

impl<R: Read> Read for Headers<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.read_bytes.update(|bytes| bytes + count);
        if self.read_bytes.get() > HEADER_BYTES_MAX {
            return Err(io::Error::other(Error::too_large(format!("a tar header exceeds {HEADER_BYTES_MAX} bytes"))));
        }
        Ok(count)
    }
}

impl<R: Seek> Seek for Headers<'_, R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.inner.seek(to)
    }
}

/// Visits each entry, and returns the offset at which the last one's content should end.
pub(crate) fn walk<R: Read + Seek>(
    reader: R,
    entries_max: usize,
    mut visit: impl FnMut(&mut tar::Entry<'_, Headers<'_, R>>) -> Result<(), Error>,
) -> Result<u64, Error> {
    let (read_bytes, mut end) = (Cell::new(0), 0);
    let mut archive = tar::Archive::new(Headers { inner: reader, read_bytes: &read_bytes });
    for (index, entry) in archive.entries_with_seek().map_err(Error::tar)?.enumerate() {
        if index == entries_max {
            return Err(Error::too_large(format!("it has over {entries_max} entries")));
        }
        let mut entry = entry.map_err(Error::tar)?;
        let header = entry.header();
        let stored =
            if header.entry_type().is_gnu_sparse() { header.entry_size().map_err(Error::tar)? } else { entry.size() };
        end = entry.raw_file_position().saturating_add(stored);
        visit(&mut entry)?;
        read_bytes.set(0);
    }
    Ok(end)
}

/// The files of an image archive, by normalized name.
pub(crate) fn members(path: &Path, cache: &Cache) -> Result<BTreeMap<Vec<u8>, Region>, Error> {
    let mut whole = Region::open(path)?;
    let (compression, decoder) = scan::decompress(whole.reader())?;
    // The manifest usually comes last, so a compressed archive is expanded for random access.
    let expanded = if compression == Compression::None { None } else { Some(cache.temporary()?) };
    if let Some(expanded) = &expanded {
        let mut stream = Stream::new(decoder, expanded.as_file(), scan::limit(whole.length, IMAGE_BYTES_MAX));
        let end = walk(&mut stream, MEMBERS_MAX, |_| Ok(()))?;
        stream.finish(end)?;
        whole = Region::open(expanded.path())?;
    }
    let file = File::open(expanded.as_ref().map_or(path, |it| it.path())).map_err(Error::io(path))?;
    let (mut members, mut links) = (BTreeMap::new(), Vec::new());
    walk(file, MEMBERS_MAX, |entry| {
        let (name, kind) = (normalize(&entry.path_bytes())?, entry.header().entry_type());
        let target = entry.link_name_bytes().unwrap_or_default();
        scan::check_size(&name, entry.size(), IMAGE_BYTES_MAX)?;
        // Docker stores a repeated layer as a link.
        if kind.is_symlink() && !target.starts_with(b"/") {
            links.push((normalize(&[&name[..], b"/../", &target].concat())?, name));
        } else if kind.is_hard_link() {
            links.push((normalize(&target)?, name));
        } else if kind.is_file() {
            members.insert(name, whole.slice(entry.raw_file_position(), entry.size()).ok_or_else(scan::truncated)?);
        }
        Ok(())
    })?;
    for (target, name) in links {
        if let Some(region) = members.get(&target).cloned() {
            members.insert(name, region);
        }
    }
    Ok(members)
}

/// Resolves `.` and `..` in the name of an archive's or layout's file.
pub(crate) fn normalize(name: &[u8]) -> Result<Vec<u8>, Error> {
    let mut kept = Vec::new();
    for part in paths::components(name)? {
        if name.starts_with(b"/") || (part == b".." && kept.pop().is_none()) {
            return Err(paths::escapes(name, "is outside the archive"));
        } else if part != b".." {
            kept.push(part);
        }
    }
    Ok(kept.join(&b'/'))
}
