//! redb's file, with a checksum for each page in a second file. redb itself verifies nothing on an ordinary read.
//!
//! redb syncs new pages before the header that refers to them, so a reachable page always has its checksum on disk.
//! The header is exempt: it is rewritten in place and has checksums of its own.
use std::{
    fs::File,
    io,
    os::{
        fd::{AsRawFd, RawFd},
        unix::fs::FileExt,
    },
    path::Path,
    sync::{Arc, OnceLock},
};

use redb::{BackendError, StorageBackend};

use crate::{
    codec::{Sum, corrupt, sum},
    host::{open_file, read_file},
};

pub(super) const PAGE_BYTES: usize = 4096;

#[cfg(test)]
thread_local!(pub(super) static ACCESSES_LEFT: std::cell::Cell<usize> = const { std::cell::Cell::new(usize::MAX) });

#[derive(Clone, Debug)]
pub(super) struct Pages(Arc<Files>);

#[derive(Debug)]
struct Files {
    pages: File,
    sums: File,
    /// The first failure on any thread. All later access fails with it.
    failure: OnceLock<(io::ErrorKind, String)>,
}

impl Pages {
    pub(super) fn open(directory: &Path, create: bool) -> io::Result<Self> {
        let (pages, sums) = (open_file(&directory.join("index"), create)?, open_file(&directory.join("sums"), create)?);
        Ok(Self(Arc::new(Files { pages, sums, failure: OnceLock::new() })))
    }

    pub(super) fn open_read_only(directory: &Path) -> io::Result<Self> {
        let (pages, sums) = (read_file(&directory.join("index"))?, read_file(&directory.join("sums"))?);
        Ok(Self(Arc::new(Files { pages, sums, failure: OnceLock::new() })))
    }

    pub(super) fn descriptors(&self) -> [RawFd; 2] {
        [self.0.pages.as_raw_fd(), self.0.sums.as_raw_fd()]
    }

    pub(super) fn check(&self) -> io::Result<()> {
        self.0.failure.get().map_or(Ok(()), |(kind, text)| Err(io::Error::new(*kind, text.clone())))
    }

    pub(super) fn fail(&self, error: &io::Error) {
        self.0.failure.get_or_init(|| (error.kind(), error.to_string()));
    }

    fn access<T>(&self, action: impl FnOnce(&Files) -> io::Result<T>) -> Result<T, BackendError> {
        #[cfg(test)]
        if ACCESSES_LEFT.replace(ACCESSES_LEFT.get().saturating_sub(1)) == 0 {
            self.fail(&io::Error::other("an injected crash"));
        }
        self.check()?;
        Ok(action(&self.0).inspect_err(|error| self.fail(error))?)
    }
}

/// The checksums of whole pages, and their offset in the second file.
fn checksums(offset: u64, pages: &[u8]) -> io::Result<(Vec<u8>, u64)> {
    if offset == 0 && pages.len() <= PAGE_BYTES {
        return Ok((Vec::new(), 0));
    }
    if !offset.is_multiple_of(PAGE_BYTES as u64) || !pages.len().is_multiple_of(PAGE_BYTES) {
        return Err(io::Error::other(format!("the index accessed part of a page at offset {offset}")));
    }
    let sums: Vec<Sum> = pages.chunks(PAGE_BYTES).map(sum).collect();
    Ok((sums.into_flattened(), offset / (PAGE_BYTES / size_of::<Sum>()) as u64))
}

fn read(file: &File, offset: u64, out: &mut [u8]) -> io::Result<()> {
    match file.read_exact_at(out, offset) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(corrupt("the index is truncated")),
        result => result,
    }
}

impl StorageBackend for Pages {
    fn len(&self) -> Result<u64, BackendError> {
        self.access(|files| Ok(files.pages.metadata()?.len()))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.access(|files| {
            read(&files.pages, offset, out)?;
            let (actual, at) = checksums(offset, out)?;
            let mut expected = vec![0; actual.len()];
            read(&files.sums, at, &mut expected)?;
            if actual == expected { Ok(()) } else { Err(corrupt(format!("the index is damaged at offset {offset}"))) }
        })
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.access(|files| files.pages.set_len(length))
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.access(|files| files.sums.sync_data().and_then(|()| files.pages.sync_data()))
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.access(|files| {
            let (sums, at) = checksums(offset, data)?;
            files.sums.write_all_at(&sums, at)?;
            files.pages.write_all_at(data, offset)
        })
    }
}
