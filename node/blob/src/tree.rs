//! The manifest. Each tree has exactly one encoding, so equal content has an equal root.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::sync::OnceLock;

use bytes::Bytes;

use crate::{Error, Hash, Owner, Result};

/// An encoded manifest: 200,000 small files with paths of 125 bytes, or about 250 GiB in large files.
pub const TREE_BYTES_MAX: usize = 32 << 20;
/// A chunk is held in memory while it is verified.
pub const CHUNK_BYTES_MAX: usize = 4 << 20;
/// Bounds the memory of a decoded manifest that lists only empty files.
pub const FILES_MAX: usize = 1_000_000;
/// The same as Linux's `PATH_MAX`.
pub const PATH_BYTES_MAX: usize = 4096;

const MAGIC: [u8; 4] = *b"BOCT";
const VERSION: u8 = 1;
/// Every holder stores every chunk. Other values are reserved for erasure coding.
const CODING_REPLICATED: u8 = 0;
const HEADER_BYTES: usize = 4 + 1 + 1 + 32 + 4;

/// A piece of a file. The size is part of its identity, so a manifest that misstates it can never be completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Chunk {
    pub hash: Hash,
    /// From 1 to [`CHUNK_BYTES_MAX`] bytes.
    pub size: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// Relative and separated by `/`, without empty, `.` or `..` components.
    pub path: String,
    /// The sum of the chunks' sizes, in bytes.
    pub size: u64,
    pub chunks: Vec<Chunk>,
}

/// An immutable, validated manifest of one owner's files.
#[derive(Clone)]
pub struct Tree {
    encoded: Bytes,
    root: Hash,
    owner: Owner,
    files: Vec<File>,
    size_bytes: u64,
    /// Built on demand, since only transfers need it.
    chunk_set: OnceLock<HashSet<Chunk>>,
}

impl Tree {
    /// Parses and validates an untrusted manifest.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let mut input = bytes;
        if take(&mut input)? != MAGIC {
            return Err(invalid("it does not start with BOCT"));
        }
        let [version, coding] = take(&mut input)?;
        if (version, coding) != (VERSION, CODING_REPLICATED) {
            return Err(invalid(format!("version {version} with coding {coding} is not supported\nUpgrade Bocage.")));
        }
        let owner = Owner(take(&mut input)?);
        let count = u32::from_le_bytes(take(&mut input)?) as usize;
        check_limits(count, bytes.len())?;
        let mut files: Vec<File> = Vec::new();
        for _ in 0..count {
            let file = File::decode(&mut input)?;
            if files.last().is_some_and(|last| last.path >= file.path) {
                return Err(invalid(format!("{:?} is a duplicate or out of order", file.path)));
            }
            files.push(file);
        }
        if !input.is_empty() {
            return Err(invalid("data follows the last file"));
        }
        Ok(Self::new(owner, files, Bytes::copy_from_slice(bytes)))
    }

    fn new(owner: Owner, mut files: Vec<File>, encoded: Bytes) -> Self {
        files.shrink_to_fit();
        let size_bytes = encoded.len() as u64 + files.iter().map(|file| file.size).sum::<u64>();
        let root = Hash(blake3::hash(&encoded).into());
        Self { encoded, root, owner, files, size_bytes, chunk_set: OnceLock::new() }
    }

    /// Shares the encoding without copying it.
    pub fn encode(&self) -> Bytes {
        self.encoded.clone()
    }

    /// The plain BLAKE3 hash of the encoding.
    pub fn root(&self) -> Hash {
        self.root
    }

    pub fn owner(&self) -> Owner {
        self.owner
    }

    /// The files plus the manifest, before deduplication.
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Sorted by path.
    pub fn files(&self) -> &[File] {
        &self.files
    }

    pub fn file(&self, path: &str) -> Option<&File> {
        self.position(path).map(|position| &self.files[position])
    }

    /// The index of `path` in [`Self::files`].
    pub fn position(&self, path: &str) -> Option<usize> {
        self.files.binary_search_by(|file| file.path.as_str().cmp(path)).ok()
    }

    /// In file order, with repetitions.
    pub(crate) fn chunks(&self) -> impl Iterator<Item = Chunk> {
        self.files.iter().flat_map(|file| &file.chunks).copied()
    }

    pub(crate) fn check_member(&self, chunk: &Chunk) -> Result<()> {
        if self.chunk_set.get_or_init(|| self.chunks().collect()).contains(chunk) {
            return Ok(());
        }
        Err(Error::invalid("chunk", format!("{} is not part of tree {}", chunk.hash, self.root)))
    }
}

impl PartialEq for Tree {
    fn eq(&self, other: &Self) -> bool {
        self.root == other.root
    }
}

impl Eq for Tree {}

impl fmt::Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tree({}, {} files)", self.root, self.files.len())
    }
}

impl File {
    fn new(path: String, mut chunks: Vec<Chunk>) -> Self {
        chunks.shrink_to_fit();
        Self { path, size: chunks.iter().map(|chunk| u64::from(chunk.size)).sum(), chunks }
    }

    fn decode(input: &mut &[u8]) -> Result<Self> {
        let length = usize::from(u16::from_le_bytes(take(input)?));
        let path = input.split_off(..length).ok_or_else(truncated)?;
        let path = str::from_utf8(path).map_err(|_| invalid("a path is not UTF-8"))?;
        check_path(path)?;
        let count = u32::from_le_bytes(take(input)?) as usize;
        let chunks = input.split_off(..count.saturating_mul(Chunk::ENCODED_BYTES)).ok_or_else(truncated)?;
        Ok(Self::new(path.to_owned(), Chunk::decode_list(chunks)?))
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&u16::try_from(self.path.len()).expect("paths are bounded").to_le_bytes());
        out.extend_from_slice(self.path.as_bytes());
        out.extend_from_slice(&u32::try_from(self.chunks.len()).expect("manifests are bounded").to_le_bytes());
        for chunk in &self.chunks {
            out.extend_from_slice(&chunk.encode());
        }
    }
}

impl Chunk {
    pub(crate) const ENCODED_BYTES: usize = 36;

    #[must_use]
    pub fn of(owner: Owner, data: &[u8]) -> Self {
        let size = u32::try_from(data.len()).expect("chunks are bounded");
        Self { hash: Hash(blake3::keyed_hash(&owner.0, data).into()), size }
    }

    pub(crate) fn encode(&self) -> [u8; Self::ENCODED_BYTES] {
        let mut out = [0; Self::ENCODED_BYTES];
        out[..32].copy_from_slice(&self.hash.0);
        out[32..].copy_from_slice(&self.size.to_le_bytes());
        out
    }

    pub(crate) fn decode(input: &mut &[u8]) -> Result<Self> {
        let (hash, size) = (Hash(take(input)?), u32::from_le_bytes(take(input)?));
        if size == 0 || size as usize > CHUNK_BYTES_MAX {
            return Err(Error::invalid("chunk", format!("{hash} has {size} bytes, not 1 to {CHUNK_BYTES_MAX}")));
        }
        Ok(Self { hash, size })
    }

    pub(crate) fn decode_list(mut input: &[u8]) -> Result<Vec<Self>> {
        let mut chunks = Vec::with_capacity(input.len() / Self::ENCODED_BYTES);
        while !input.is_empty() {
            chunks.push(Self::decode(&mut input)?);
        }
        Ok(chunks)
    }
}

/// A tree under construction. It is always valid, so finishing cannot fail.
pub(crate) struct Draft {
    pub(crate) owner: Owner,
    pub(crate) encoded_bytes: usize,
    files: BTreeMap<String, Vec<Chunk>>,
}

impl Draft {
    pub(crate) fn new(owner: Owner) -> Self {
        Self { owner, encoded_bytes: HEADER_BYTES, files: BTreeMap::new() }
    }

    /// Checks that a file of so many chunks can be added, and returns the manifest's size with it.
    pub(crate) fn check(&self, path: &str, chunks: usize) -> Result<usize> {
        check_path(path)?;
        if self.files.contains_key(path) {
            return Err(Error::invalid("path", format!("{path:?} was added twice")));
        }
        let bytes = self.encoded_bytes + 2 + path.len() + 4 + chunks * Chunk::ENCODED_BYTES;
        check_limits(self.files.len() + 1, bytes)?;
        Ok(bytes)
    }

    pub(crate) fn insert(&mut self, path: &str, mut chunks: Vec<Chunk>) -> Result<()> {
        self.encoded_bytes = self.check(path, chunks.len())?;
        chunks.shrink_to_fit();
        self.files.insert(path.to_owned(), chunks);
        Ok(())
    }

    pub(crate) fn finish(self) -> Tree {
        let files: Vec<_> = self.files.into_iter().map(|(path, chunks)| File::new(path, chunks)).collect();
        let mut out = Vec::with_capacity(self.encoded_bytes);
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&[VERSION, CODING_REPLICATED]);
        out.extend_from_slice(&self.owner.0);
        out.extend_from_slice(&u32::try_from(files.len()).expect("files are bounded").to_le_bytes());
        for file in &files {
            file.encode(&mut out);
        }
        Tree::new(self.owner, files, out.into())
    }
}

fn check_limits(files: usize, bytes: usize) -> Result<()> {
    if files <= FILES_MAX && bytes <= TREE_BYTES_MAX {
        return Ok(());
    }
    Err(invalid(format!(
        "listing {files} files takes {bytes} bytes; the limits are {FILES_MAX} files and {TREE_BYTES_MAX} bytes\n\
         Use fewer or smaller files."
    )))
}

fn check_path(path: &str) -> Result<()> {
    if path.len() > PATH_BYTES_MAX {
        let start = &path[..path.floor_char_boundary(80)];
        return Err(Error::invalid("path", format!("{start:?}... is longer than {PATH_BYTES_MAX} bytes")));
    }
    if path.contains('\0') || path.split('/').any(|part| matches!(part, "" | "." | "..")) {
        let reason = format!("{path:?} must be relative, without NUL and without empty, `.` or `..` components");
        return Err(Error::invalid("path", reason));
    }
    Ok(())
}

/// Removes a fixed-size field from the front of `input`.
pub(crate) fn take<const N: usize>(input: &mut &[u8]) -> Result<[u8; N]> {
    let (field, rest) = input.split_first_chunk().ok_or_else(truncated)?;
    *input = rest;
    Ok(*field)
}

pub(crate) fn truncated() -> Error {
    Error::invalid("blob data", "it is truncated")
}

fn invalid(reason: impl Into<String>) -> Error {
    Error::invalid("blob manifest", reason)
}
