//! One flat directory of layers, scan results and locks, evicted by last use.
//!
//! Nothing is synced to disk, because every file is verified when it is used.

use std::{
    fs::{self, File, TryLockError},
    io::{self, Write},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use bocage_workload::Digest;
use tempfile::NamedTempFile;

use crate::{
    Error,
    layer::{Checked, Region},
};

/// Exceeded only by files within their grace period.
pub(crate) const CACHE_BYTES_MAX: u64 = 10 << 30;
/// Another process may still be uploading a file that it resolved this recently.
const GRACE: Duration = Duration::from_hours(6);
const LOCK_POLL: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub(crate) struct Cache {
    pub(crate) directory: PathBuf,
}

impl Cache {
    pub(crate) fn open(root: &Path) -> Result<Self, Error> {
        let directory = root.join("layers-v1");
        // Private images and shipped files may hold secrets.
        bocage_system::create_private_directory(&directory).map_err(Error::io(&directory))?;
        Ok(Self { directory: directory.canonicalize().map_err(Error::io(&directory))? })
    }

    pub(crate) fn blob(&self, digest: &Digest) -> PathBuf {
        self.claim(digest.hex())
    }

    /// A file's path. If the file exists, its grace period restarts.
    fn claim(&self, name: &str) -> PathBuf {
        let path = self.directory.join(name);
        let _not_trimming = File::open(&self.directory).and_then(|it| it.lock_shared().map(|()| it));
        _ = File::open(&path).and_then(|file| file.set_modified(SystemTime::now()));
        path
    }

    /// Excludes other downloads of the blob until the result is dropped.
    pub(crate) async fn lock(&self, digest: &Digest) -> Result<File, Error> {
        let path = self.claim(&format!("{}.lock", digest.hex()));
        let file = File::create(&path).map_err(Error::io(&path))?;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) => tokio::time::sleep(LOCK_POLL).await,
                Err(TryLockError::Error(error)) => return Err(Error::io(&path)(error)),
            }
        }
    }

    pub(crate) fn temporary(&self) -> Result<NamedTempFile, Error> {
        NamedTempFile::new_in(&self.directory).map_err(Error::io(&self.directory))
    }

    /// Copies a layer out of an archive, unless an intact copy is here.
    pub(crate) fn store(&self, region: &Region, checked: &Checked) -> Result<PathBuf, Error> {
        let path = self.blob(&checked.layer.digest);
        if Region::open(&path).and_then(|copy| copy.fingerprint()).is_ok_and(|it| it == checked.fingerprint) {
            return Ok(path);
        }
        let mut file = self.temporary()?;
        io::copy(&mut region.reader(), &mut file).map_err(Error::io(&path))?;
        persist(file, path)
    }

    pub(crate) fn recall(&self, fingerprint: &str) -> Option<Checked> {
        let bytes = fs::read(self.claim(&format!("{fingerprint}.scan"))).ok()?;
        let (checksum, record) = bytes.split_first_chunk::<32>()?;
        serde_json::from_slice(record).ok().filter(|_| blake3::hash(record) == *checksum)
    }

    pub(crate) fn remember(&self, checked: &Checked) -> Result<(), Error> {
        let (mut file, record) = (self.temporary()?, serde_json::to_vec(checked).expect("all keys are strings"));
        file.write_all(&[blake3::hash(&record).as_bytes(), &record[..]].concat())
            .map_err(Error::io(&self.directory))?;
        persist(file, self.claim(&format!("{}.scan", checked.fingerprint))).map(drop)
    }

    /// Best effort: a file that cannot be removed must not fail a deploy.
    pub(crate) fn trim(&self, bytes_max: u64) {
        let Ok(_lock) = File::open(&self.directory).and_then(|it| it.lock().map(|()| it)) else { return };
        let describe = |entry: fs::DirEntry| {
            let metadata = entry.metadata().ok()?;
            Some((metadata.modified().ok()?.elapsed().unwrap_or_default(), metadata.len(), entry.file_name()))
        };
        let mut files: Vec<_> =
            fs::read_dir(&self.directory).into_iter().flatten().flatten().filter_map(describe).collect();
        files.sort();
        let mut total = 0;
        for (age, bytes, name) in files {
            if age > GRACE && name.as_encoded_bytes().starts_with(b".tmp") {
                _ = fs::remove_file(self.directory.join(name));
                continue;
            }
            total += bytes;
            if age > GRACE && total > bytes_max {
                _ = fs::remove_file(self.directory.join(name));
            }
        }
    }
}

pub(crate) fn persist(file: NamedTempFile, path: PathBuf) -> Result<PathBuf, Error> {
    file.persist(&path).map_err(|failure| Error::io(&path)(failure.error))?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trimming_removes_the_least_recently_used_but_nothing_in_use() {
        let root = tempfile::tempdir().unwrap();
        let cache = Cache::open(root.path()).unwrap();
        let files = [("new", 1), (".tmp1", 7), ("old", 8), ("older", 9), ("reused", 10)];
        for (name, hours) in files {
            let file = File::create(cache.directory.join(name)).unwrap();
            file.set_len(10).unwrap();
            file.set_modified(SystemTime::now() - Duration::from_hours(hours)).unwrap();
        }
        cache.claim("reused");
        let left = || files.map(|(name, _)| cache.directory.join(name).exists());
        cache.trim(30);
        assert_eq!(left(), [true, false, true, false, true]);
        cache.trim(0);
        assert_eq!(left(), [true, false, false, false, true]);
    }
}
