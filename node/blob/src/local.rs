//! A tree on the client, whose chunks stay in their source files until they are uploaded.

use std::{
    collections::HashMap,
    env, fmt, fs,
    io::{self, Read, Seek, SeekFrom, Write},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use bocage_task::lock;
use bytes::Bytes;

use crate::{Chunk, Error, Hash, Owner, Result, Tree, batch, chunker, tree::Draft};

/// Makes a [`Local`] tree. The order of additions does not affect the root, and a failed addition adds nothing.
pub struct Builder {
    draft: Draft,
    extents: HashMap<Hash, Extent>,
    spool: Option<Arc<Mutex<fs::File>>>,
}

/// A tree and the sources of its chunks. Cheap to clone.
#[derive(Clone)]
pub struct Local {
    tree: Arc<Tree>,
    extents: Arc<HashMap<Hash, Extent>>,
}

struct Extent {
    source: Arc<Source>,
    offset: u64,
    size: u32,
}

enum Source {
    File(PathBuf),
    Memory(Bytes),
    Spool(Arc<Mutex<fs::File>>),
}

impl Builder {
    #[must_use]
    pub fn new(owner: Owner) -> Self {
        Self { draft: Draft::new(owner), extents: HashMap::new(), spool: None }
    }

    /// Hashes a regular file, which must stay unchanged until the upload ends.
    pub fn add_file(&mut self, path: &str, source: &Path) -> Result<()> {
        let mut file = open_regular(source).map_err(Error::io("read", source))?;
        self.add(path, source, &mut file, Source::File(source.to_owned()), 0)
    }

    /// Adds content that stays in memory.
    pub fn add_bytes(&mut self, path: &str, bytes: Bytes) -> Result<()> {
        self.add(path, Path::new(path), &mut &bytes.clone()[..], Source::Memory(bytes), 0)
    }

    /// Adds generated content, and holds it in an unnamed temporary file instead of memory.
    pub fn add_spooled(&mut self, path: &str, mut bytes: &[u8]) -> Result<()> {
        let (source, offset) = self.spool(bytes).map_err(Error::io("write a temporary file in", &env::temp_dir()))?;
        self.add(path, Path::new(path), &mut bytes, source, offset)
    }

    /// The manifest's size so far, which [`crate::TREE_BYTES_MAX`] limits.
    #[must_use]
    pub fn manifest_bytes(&self) -> usize {
        self.draft.encoded_bytes
    }

    #[must_use]
    pub fn finish(self) -> Local {
        Local { tree: Arc::new(self.draft.finish()), extents: Arc::new(self.extents) }
    }

    fn add(&mut self, path: &str, origin: &Path, input: &mut dyn Read, source: Source, mut offset: u64) -> Result<()> {
        let (source, mut extents) = (Arc::new(source), Vec::new());
        chunker::add(&mut self.draft, path, origin, input, |chunk, _| {
            extents.push((chunk.hash, Extent { source: source.clone(), offset, size: chunk.size }));
            offset += u64::from(chunk.size);
            Ok(())
        })?;
        self.extents.extend(extents);
        Ok(())
    }

    fn spool(&mut self, bytes: &[u8]) -> io::Result<(Source, u64)> {
        let spool = match &mut self.spool {
            Some(spool) => spool,
            empty @ None => empty.insert(Arc::new(Mutex::new(tempfile::tempfile()?))),
        };
        let mut file = lock(spool);
        let offset = file.seek(SeekFrom::End(0))?;
        file.write_all(bytes)?;
        Ok((Source::Spool(spool.clone()), offset))
    }
}

impl Local {
    #[must_use]
    pub fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Reads the `missing` chunks from their sources, one batch for [`crate::Store::put_batch`] at a time.
    /// The iterator blocks, borrows nothing, and ends after an error.
    pub fn batches(&self, missing: &[Hash]) -> impl Iterator<Item = Result<Bytes>> + Send + use<> {
        let local = self.clone();
        let mut pending = Some(self.resolve(missing));
        std::iter::from_fn(move || match pending.take()? {
            Err(error) => Some(Err(error)),
            Ok(chunks) if chunks.is_empty() => None,
            Ok(mut chunks) => {
                let count = batch::prefix(&chunks).len();
                let mut out = Vec::new();
                let result = batch::encode(&chunks[..count], &mut out, |chunk, out| local.append(chunk, out));
                chunks.drain(..count);
                pending = result.is_ok().then_some(Ok(chunks));
                Some(result.map(|()| out.into()))
            }
        })
    }

    /// The total length of [`Self::batches`], for a progress bar.
    #[must_use]
    pub fn upload_bytes(&self, missing: &[Hash]) -> u64 {
        let chunks = self.resolve(missing).unwrap_or_default();
        let (mut rest, mut bytes) = (&chunks[..], 0);
        while !rest.is_empty() {
            let next = batch::prefix(rest);
            bytes += batch::size_bytes(next) as u64;
            rest = &rest[next.len()..];
        }
        bytes
    }

    fn resolve(&self, hashes: &[Hash]) -> Result<Vec<Chunk>> {
        let chunk = |&hash: &Hash| match self.extents.get(&hash) {
            Some(extent) => Ok(Chunk { hash, size: extent.size }),
            None => Err(Error::invalid("chunk", format!("{hash} is not part of tree {}", self.tree.root()))),
        };
        hashes.iter().map(chunk).collect()
    }

    fn append(&self, chunk: &Chunk, out: &mut Vec<u8>) -> Result<()> {
        let Extent { source, offset, size } = &self.extents[&chunk.hash];
        let mut read = |file: &fs::File| batch::read_chunk(file, *offset, self.tree.owner(), chunk, out);
        let (intact, path) = match &**source {
            Source::File(path) => (open_regular(path).and_then(|file| read(&file)), path.as_path()),
            Source::Spool(file) => (read(&lock(file)), Path::new("a temporary file")),
            Source::Memory(bytes) => {
                let start = usize::try_from(*offset).expect("the offset lies in memory");
                out.extend_from_slice(&bytes[start..][..*size as usize]);
                return Ok(());
            }
        };
        match intact {
            Ok(true) => Ok(()),
            Err(cause) if cause.kind() != io::ErrorKind::NotFound => Err(Error::io("read", path)(cause)),
            Ok(false) | Err(_) => Err(Error::Changed(path.to_owned())),
        }
    }
}

impl fmt::Debug for Local {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.tree.fmt(f)
    }
}

/// Opening a FIFO would block, and a device might never end.
fn open_regular(path: &Path) -> io::Result<fs::File> {
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    fs::File::open(path)
}
