//! A batch is a run of chunks, each after its hash and size. Uploads, transfers and pack files share this format.

use std::fs;
use std::io::{self, Read, Seek, SeekFrom};

use crate::tree::truncated;
use crate::{Chunk, Error, Owner, Result};

/// One upload request, and one pack file. It just fits the largest chunk, because it sets a transfer's memory use.
pub const BATCH_BYTES_MAX: usize = crate::tree::CHUNK_BYTES_MAX + 1024;
/// Keeps index transactions and transfer requests small.
pub(crate) const BATCH_CHUNKS_MAX: usize = 2048;
/// The magic and the version.
pub(crate) const HEADER: &[u8] = b"BOCB\x01";

#[derive(Clone, Copy)]
pub(crate) struct Record<'a> {
    pub(crate) chunk: Chunk,
    pub(crate) data: &'a [u8],
}

impl Record<'_> {
    pub(crate) fn is_intact(&self, owner: Owner) -> bool {
        Chunk::of(owner, self.data) == self.chunk
    }
}

/// Parses an untrusted batch, verifies every hash, and lists the chunks.
pub fn verify_batch(owner: Owner, batch: &[u8]) -> Result<Vec<Chunk>> {
    Ok(verified(owner, batch)?.iter().map(|record| record.chunk).collect())
}

pub(crate) fn verified(owner: Owner, batch: &[u8]) -> Result<Vec<Record<'_>>> {
    let invalid = |reason: String| Err(Error::invalid("batch", reason));
    if !batch.starts_with(HEADER) {
        return invalid("its format is unknown\nUse the same version of Bocage at both ends.".into());
    }
    let records = records(batch).take(BATCH_CHUNKS_MAX + 1).collect::<Result<Vec<_>>>()?;
    if batch.len() > BATCH_BYTES_MAX || records.len() > BATCH_CHUNKS_MAX {
        return invalid(format!("it exceeds {BATCH_BYTES_MAX} bytes or {BATCH_CHUNKS_MAX} chunks"));
    }
    match records.iter().find(|record| !record.is_intact(owner)) {
        Some(record) => invalid(format!("chunk {} does not match its hash", record.chunk.hash)),
        None => Ok(records),
    }
}

/// The unverified records after the header. Callers stop at the first error.
pub(crate) fn records(batch: &[u8]) -> impl Iterator<Item = Result<Record<'_>>> {
    let mut input = batch.get(HEADER.len()..).unwrap_or_default();
    std::iter::from_fn(move || (!input.is_empty()).then(|| next_record(&mut input)))
}

fn next_record<'a>(input: &mut &'a [u8]) -> Result<Record<'a>> {
    let chunk = Chunk::decode(input)?;
    Ok(Record { chunk, data: input.split_off(..chunk.size as usize).ok_or_else(truncated)? })
}

pub(crate) fn record_bytes(chunk: &Chunk) -> usize {
    Chunk::ENCODED_BYTES + chunk.size as usize
}

/// The size of a batch of these chunks.
pub(crate) fn size_bytes<'a>(chunks: impl IntoIterator<Item = &'a Chunk>) -> usize {
    chunks.into_iter().map(record_bytes).fold(HEADER.len(), usize::saturating_add)
}

/// The longest prefix of `chunks` that fits in one batch.
pub(crate) fn prefix(chunks: &[Chunk]) -> &[Chunk] {
    let mut bytes = HEADER.len();
    let fitting = chunks.iter().take(BATCH_CHUNKS_MAX).take_while(|chunk| {
        bytes += record_bytes(chunk);
        bytes <= BATCH_BYTES_MAX
    });
    &chunks[..fitting.count()]
}

/// Replaces the contents of `out` with a batch. `append` adds one chunk's data.
pub(crate) fn encode(
    chunks: &[Chunk],
    out: &mut Vec<u8>,
    mut append: impl FnMut(&Chunk, &mut Vec<u8>) -> Result<()>,
) -> Result<()> {
    out.clear();
    // Rounded up, so that a reused buffer is allocated once.
    out.reserve_exact(size_bytes(chunks).next_power_of_two());
    out.extend_from_slice(HEADER);
    chunks.iter().try_for_each(|chunk| {
        out.extend_from_slice(&chunk.encode());
        append(chunk, out)
    })
}

/// Appends the data at `offset` to `out`, and returns whether it is that of `chunk`.
pub(crate) fn read_chunk(
    mut file: &fs::File,
    offset: u64,
    owner: Owner,
    chunk: &Chunk,
    out: &mut Vec<u8>,
) -> io::Result<bool> {
    let start = out.len();
    file.seek(SeekFrom::Start(offset))?;
    file.take(chunk.size.into()).read_to_end(out)?;
    Ok(Chunk::of(owner, &out[start..]) == *chunk)
}
