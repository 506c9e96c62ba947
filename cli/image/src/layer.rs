//! Verifying a stored layer.
//!
//! Every use rereads the file, so corruption is always caught. The results of SHA-256 and of the scan are remembered
//! under the content's BLAKE3 hash, which is several times faster than either.

use std::{
    fs::{self, File},
    io::{self, BufReader, Read, Write},
    path::Path,
    sync::Arc,
};

use bocage_workload::{Compression, Digest, Layer};
use rustls::crypto::{hash, ring::cipher_suite::TLS13_AES_128_GCM_SHA256};
use serde::{Deserialize, Serialize};

use crate::{Error, cache::Cache, scan};

pub(crate) const BUFFER_BYTES: usize = 256 << 10;

#[derive(Serialize, Deserialize)]
pub(crate) struct Checked {
    pub(crate) layer: Layer,
    /// The digest of the uncompressed archive.
    pub(crate) diff_id: Digest,
    /// The BLAKE3 hash of the stored bytes.
    pub(crate) fingerprint: String,
}

/// Part of an open file. Reading consumes it, and clones are independent.
#[derive(Clone)]
pub(crate) struct Region {
    file: Arc<File>,
    path: Arc<Path>,
    start: u64,
    pub(crate) length: u64,
}

impl Region {
    pub(crate) fn open(path: &Path) -> Result<Self, Error> {
        let failed = Error::io(path);
        // Opening a pipe would block.
        if !fs::metadata(path).map_err(failed)?.is_file() {
            return Err(failed(io::Error::other("not a regular file")));
        }
        let file = File::open(path).map_err(failed)?;
        Ok(Self { length: file.metadata().map_err(failed)?.len(), file: file.into(), path: path.into(), start: 0 })
    }

    pub(crate) fn slice(&self, offset: u64, length: u64) -> Option<Self> {
        (offset.checked_add(length)? <= self.length).then(|| Self {
            start: self.start + offset,
            length,
            ..self.clone()
        })
    }

    pub(crate) fn check(&self, expected: Option<&Digest>, cache: &Cache) -> Result<Checked, Error> {
        let verify = |actual: &Digest| match expected {
            Some(expected) if expected != actual => Err(Error::digest(expected, actual)),
            _ => Ok(()),
        };
        let fingerprint = self.fingerprint()?;
        if let Some(checked) = cache.recall(&fingerprint) {
            return verify(&checked.layer.digest).map(|()| checked);
        }
        let compression = scan::decompress(self.reader())?.0;
        let (scanned, digest) = std::thread::scope(|scope| {
            let hashing = (compression != Compression::None).then(|| scope.spawn(|| self.sha256()));
            let scanned = scan::scan(self.reader(), self.length);
            let digest = match (hashing, &scanned) {
                (Some(thread), _) => thread.join().expect("hashing does not panic"),
                (None, Ok((_, diff_id))) => Ok(diff_id.clone()),
                (None, Err(_)) => self.sha256(),
            };
            (scanned, digest)
        });
        // Corruption also fails the scan, but the digest is the better explanation.
        let digest = digest?;
        verify(&digest)?;
        let (unpacked_bytes, diff_id) = scanned?;
        let checked = Checked {
            layer: Layer { digest, size_bytes: self.length, compression, unpacked_bytes },
            diff_id,
            fingerprint,
        };
        cache.remember(&checked)?;
        Ok(checked)
    }

    pub(crate) fn fingerprint(&self) -> Result<String, Error> {
        let mut hasher = blake3::Hasher::new();
        io::copy(&mut self.reader(), &mut hasher).map_err(Error::io(&self.path))?;
        Ok(hasher.finalize().to_string())
    }

    fn sha256(&self) -> Result<Digest, Error> {
        let mut hasher = Hasher::default();
        io::copy(&mut self.reader(), &mut hasher).map_err(Error::io(&self.path))?;
        Ok(hasher.finish())
    }

    pub(crate) fn reader(&self) -> BufReader<Self> {
        BufReader::with_capacity(BUFFER_BYTES, self.clone())
    }
}

impl Read for Region {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = buffer.len().min(self.length.try_into().unwrap_or(usize::MAX));
        let count = bocage_system::read_at(&self.file, &mut buffer[..wanted], self.start)?;
        if count == 0 && wanted > 0 {
            return Err(io::Error::other("the file shrank while it was read"));
        }
        self.start += count as u64;
        self.length -= count as u64;
        Ok(count)
    }
}

/// SHA-256 from ring, by way of rustls. Its assembly is faster than `sha2` on CPUs without SHA instructions.
pub(crate) struct Hasher(Box<dyn hash::Context>);

impl Default for Hasher {
    fn default() -> Self {
        Self(TLS13_AES_128_GCM_SHA256.tls13().expect("it is a TLS 1.3 suite").common.hash_provider.start())
    }
}

impl Hasher {
    pub(crate) fn finish(self) -> Digest {
        <[u8; 32]>::try_from(self.0.finish().as_ref()).expect("SHA-256 has 32 bytes").into()
    }
}

impl Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
