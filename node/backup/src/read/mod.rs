//! Listing and reading entries with the repository's secret.
mod stream;
mod verify;
pub(crate) mod plan;

use std::{
    fmt,
    ops::{Range, RangeBounds},
    path::PathBuf,
    sync::{Arc, Mutex},
};

use bocage_task::{blocking, lock};
pub use stream::StreamReader;

use crate::{
    Entry, Error, Kind, Listing, Result, Stream, Writer, WriterKey,
    archive::Archive,
    error::ALTERED,
    keys::Secret,
    manifest::{Contents, Section},
    name::EntryName,
    pack::{Chunk, Pack},
    store::Store,
};

type Loaded = (EntryName, Arc<Contents>);

#[derive(Clone)]
pub struct Reader {
    archive: Archive,
    secret: Secret,
    /// A restore reads many streams of one entry.
    last: Arc<Mutex<Option<Loaded>>>,
}

/// Where a pack is: an object of its own, or the end of a manifest.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    object: String,
    object_bytes: u64,
    start: u64,
    sealed_key: Vec<u8>,
}

impl Reader {
    pub(crate) fn new(store: Arc<dyn Store>, secret: Secret) -> Self {
        Self { archive: Archive { store, key: secret.writer_key() }, secret, last: Arc::default() }
    }

    #[must_use]
    pub fn writer_key(&self) -> WriterKey {
        self.archive.key.clone()
    }

    /// See [`crate::Repository::writer`]. Pruning does not touch `cache_dir`.
    pub fn writer(&self, cache_dir: impl Into<PathBuf>) -> Writer {
        Writer::new(self.archive.clone(), cache_dir.into())
    }

    /// The entries whose `time_ms` is in `times`. Each costs one small request.
    pub async fn list(&self, kind: Kind, times: impl RangeBounds<u64>) -> Result<Listing> {
        self.archive.list(kind, times).await
    }

    /// Every entry's `time_ms`, oldest first. They come from object names alone, and are not authenticated.
    pub async fn times(&self, kind: Kind) -> Result<Vec<u64>> {
        Ok(self.archive.store.entries(kind, ..).await?.keys().map(|name| name.time_ms).collect())
    }

    /// Sorted by name.
    pub async fn streams(&self, entry: &Entry) -> Result<Vec<Stream>> {
        let contents = self.contents(entry).await?;
        let streams = contents.streams.iter().map(|(name, chunks)| Stream {
            name: name.clone(),
            size_bytes: chunks.iter().map(|at| u64::from(contents.chunk(*at).plain_bytes)).sum(),
        });
        Ok(streams.collect())
    }

    /// Packs are fetched from the first read on.
    pub async fn read(&self, entry: &Entry, name: &str) -> Result<StreamReader> {
        let contents = self.contents(entry).await?;
        let Some(chunks) = contents.streams.get(name).cloned() else {
            return Err(Error::NoStream { entry: entry.id.to_string(), stream: name.into() });
        };
        Ok(StreamReader::new(self.clone(), entry.clone(), contents, chunks))
    }

    pub(crate) fn store(&self) -> &dyn Store {
        &*self.archive.store
    }

    async fn contents(&self, entry: &Entry) -> Result<Arc<Contents>> {
        if let Some((_, contents)) = lock(&self.last).as_ref().filter(|(name, _)| *name == entry.name) {
            return Ok(contents.clone());
        }
        let contents = Arc::new(self.load(entry).await?);
        *lock(&self.last) = Some((entry.name, contents.clone()));
        Ok(contents)
    }

    async fn load(&self, entry: &Entry) -> Result<Contents> {
        let (archive, secret) = (&self.archive, self.secret.clone());
        let (packs, streams) =
            tokio::try_join!(archive.section(entry, Section::Index), archive.section(entry, Section::Streams))?;
        blocking(move || Contents::open(&secret, packs, streams))
            .await
            .ok_or_else(|| Error::damaged(entry.name, ALTERED))
    }

    /// Fetches chunks of one pack in one request, and maps each one's plaintext, or `None` if it is damaged.
    async fn fetch<T: Send + 'static>(
        &self,
        place: &Place,
        chunks: Vec<Chunk>,
        map: fn(Chunk, Option<Vec<u8>>) -> T,
    ) -> Result<Vec<T>> {
        let first = chunks.iter().map(|chunk| chunk.offset).min().unwrap_or(0);
        let end = chunks.iter().map(|chunk| chunk.range().end).max().unwrap_or(0);
        let range = Range { start: place.start + u64::from(first), end: place.start + end };
        let bytes = self.archive.store.read(&place.object, range, place.object_bytes).await?;
        let (secret, sealed_key, ids) =
            (self.secret.clone(), place.sealed_key.clone(), self.archive.key.derive("chunk"));
        Ok(blocking(move || {
            let key = secret.unseal(&sealed_key);
            let open = |chunk: Chunk| map(chunk, key.as_ref().and_then(|key| chunk.open(key, &ids, &bytes, first)));
            chunks.into_iter().map(open).collect()
        })
        .await)
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.archive.store.target().fmt(f)
    }
}

impl Place {
    fn of(entry: &Entry, pack: &Pack) -> Self {
        let (object, object_bytes, start) = match pack.object() {
            Some((name, size)) => (name.to_string(), size, 0),
            None => (entry.name.to_string(), entry.layout.size(), entry.layout.range(Section::Inline).start),
        };
        Self { object, object_bytes, start, sealed_key: pack.sealed_key.clone() }
    }
}
