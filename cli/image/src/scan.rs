//! One streaming pass over a layer, for its unpacked size, its uncompressed digest and unsafe entries.

use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};

use bocage_workload::{Compression, Digest};

use crate::{
    Error, archive,
    layer::{BUFFER_BYTES, Hasher},
    paths::{self, Paths},
};

/// One layer, stored or unpacked.
pub(crate) const LAYER_BYTES_MAX: u64 = 64 << 30;
/// Entries in one layer.
const ENTRIES_MAX: usize = 2_000_000;
/// Real layers expand under tenfold, except for preallocated files of zeros, for which the allowance is.
const EXPANSION_MAX: u64 = 100;
const ALLOWANCE_BYTES: u64 = 3 << 30;
/// Padding after the end of an archive.
const TRAILER_BYTES_MAX: u64 = 16 << 20;

/// Checks a plain, gzip or zstd tar archive as [`crate::resolve`] does, and returns its unpacked length.
pub fn scan_layer(bytes: &[u8]) -> Result<u64, Error> {
    Ok(scan(bytes, bytes.len() as u64)?.0)
}

/// The unpacked length and digest.
pub(crate) fn scan(reader: impl BufRead, stored_bytes: u64) -> Result<(u64, Digest), Error> {
    let limit = limit(stored_bytes, LAYER_BYTES_MAX);
    let (mut hasher, mut paths, mut total) = (Hasher::default(), Paths::default(), 0_u64);
    let mut stream = Stream::new(decompress(reader)?.1, &mut hasher, limit);
    let end = archive::walk(&mut stream, ENTRIES_MAX, |entry| {
        let (mut name, mut size, kind) = (entry.path_bytes().into_owned(), entry.size(), entry.header().entry_type());
        // The parser cannot split records with a newline in a binary attribute, so those errors are skipped.
        for record in entry.pax_extensions().map_err(Error::tar)?.into_iter().flatten().flatten() {
            match record.key_bytes() {
                b"GNU.sparse.name" => {
                    paths.add(&name, kind, b"")?;
                    name = record.value_bytes().into();
                }
                b"GNU.sparse.size" | b"GNU.sparse.realsize" => {
                    size = size.max(record.value().ok().and_then(|it| it.parse().ok()).unwrap_or(u64::MAX));
                }
                _ => {}
            }
        }
        total = total.saturating_add(size);
        check_size(&name, total, limit)?;
        paths.add(&name, kind, &entry.link_name_bytes().unwrap_or_default())
    })?;
    Ok((stream.finish(end)?, hasher.finish()))
}

/// The most that an archive of this size may unpack to.
pub(crate) fn limit(stored_bytes: u64, ceiling: u64) -> u64 {
    stored_bytes.saturating_mul(EXPANSION_MAX).saturating_add(ALLOWANCE_BYTES).min(ceiling)
}

pub(crate) fn check_size(name: &[u8], bytes: u64, limit: u64) -> Result<(), Error> {
    if bytes > limit { Err(oversized(bytes, limit).within(paths::quoted(name))) } else { Ok(()) }
}

fn oversized(bytes: u64, limit: u64) -> Error {
    Error::too_large(format!(
        "the archive is too large: it unpacks to {} MiB or more, and its limit is {} MiB",
        bytes >> 20,
        limit >> 20
    ))
}

pub(crate) fn truncated() -> Error {
    Error::invalid("the archive is truncated")
}

/// Goes by content, as Docker does, because media types are often wrong.
pub(crate) fn decompress<'a>(mut reader: impl BufRead + 'a) -> Result<(Compression, Box<dyn Read + 'a>), Error> {
    Ok(match reader.fill_buf().map_err(Error::tar)? {
        [0x1f, 0x8b, ..] => (Compression::Gzip, Box::new(flate2::bufread::MultiGzDecoder::new(reader))),
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            (Compression::Zstd, Box::new(zstd::Decoder::with_buffer(reader).map_err(Error::tar)?))
        }
        [0xfd, b'7', b'z', b'X', b'Z', ..] | [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..] => {
            return Err(Error::new(
                "image-invalid",
                "xz and bzip2 are not supported",
                "Decompress it, or use gzip or zstd.",
            ));
        }
        _ => (Compression::None, Box::new(reader)),
    })
}

/// Copies all that passes to a sink. It seeks forward by reading, but rejects a seek past the limit at once.
pub(crate) struct Stream<'a, W> {
    source: BufReader<Box<dyn Read + 'a>>,
    sink: W,
    position: u64,
    limit: u64,
}

impl<'a, W: Write> Stream<'a, W> {
    pub(crate) fn new(source: Box<dyn Read + 'a>, sink: W, limit: u64) -> Self {
        Self { source: BufReader::with_capacity(BUFFER_BYTES, source), sink, position: 0, limit }
    }

    /// The total length. Like Go's reader, this accepts the missing padding and trailer of `umoci insert`.
    pub(crate) fn finish(mut self, content_end: u64) -> Result<u64, Error> {
        let most = self.position + TRAILER_BYTES_MAX;
        self.skip_to(most).map_err(Error::tar)?;
        if self.position == most {
            return Err(Error::too_large(format!("over {} MiB follow the archive's end", TRAILER_BYTES_MAX >> 20)));
        }
        if self.position < content_end { Err(truncated()) } else { Ok(self.position) }
    }

    fn skip_to(&mut self, target: u64) -> io::Result<()> {
        while self.position < target && !self.source.fill_buf()?.is_empty() {
            self.pass(self.source.buffer().len().min((target - self.position).try_into().unwrap_or(usize::MAX)))?;
        }
        Ok(())
    }

    fn pass(&mut self, count: usize) -> io::Result<()> {
        let written = self.sink.write_all(&self.source.buffer()[..count]);
        written.map_err(Error::io("the image cache".as_ref())).map_err(io::Error::other)?;
        self.source.consume(count);
        self.position += count as u64;
        Ok(())
    }
}

impl<W: Write> Read for Stream<'_, W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.source.fill_buf()?.read(buffer)?;
        self.pass(count)?;
        Ok(count)
    }
}

impl<W: Write> Seek for Stream<'_, W> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let SeekFrom::Current(distance @ 0..) = to else { return Err(io::ErrorKind::Unsupported.into()) };
        let target = self.position.saturating_add_signed(distance);
        if target > self.limit {
            return Err(io::Error::other(oversized(target, self.limit)));
        }
        self.skip_to(target)?;
        Ok(target)
    }
}
