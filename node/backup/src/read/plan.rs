//! Lets another machine read one stream without the repository's secret or the service's credentials.
//!
//! A plan holds presigned URLs and the keys of the packs that the stream uses. It gives no access to other packs, and
//! nothing with which to write an entry.
use std::{collections::BTreeMap, io, ops::Range, sync::Arc, time::Duration};

use bocage_task::blocking;
use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use minicbor::{Decode, Encode};

use super::{Place, Reader, stream::runs};
use crate::{
    Entry, EntryId, Error, Result,
    error::{ALTERED, WRONG_SIZE},
    keys::{Key, random},
    pack::{CHUNK_BYTES_MAX, Chunk, PACK_BYTES_MAX},
    store::{REQUESTS, TRANSFERS, presigned},
    task::spawn,
};

const CONTEXT: &str = "read plan";
/// The packs stay pinned this much longer than the URLs last, for the difference between clocks.
const PIN_MARGIN: Duration = Duration::from_hours(4);

#[derive(Encode, Decode)]
pub struct ReadPlan {
    /// Checks a chunk's plaintext against its id.
    #[cbor(n(0), with = "minicbor::bytes")]
    ids: [u8; 32],
    #[n(1)]
    packs: Vec<Pack>,
    /// In the order of the stream.
    #[n(2)]
    runs: Vec<Run>,
    /// Further roots to trust for the service, in PEM.
    #[cbor(n(3), with = "minicbor::bytes")]
    pub roots: Option<Vec<u8>>,
}

#[derive(Encode, Decode)]
struct Pack {
    /// The object's name, for errors.
    #[n(0)]
    object: String,
    #[n(1)]
    url: String,
    /// Where the pack starts in the object.
    #[n(2)]
    start: u64,
    #[cbor(n(3), with = "minicbor::bytes")]
    key: [u8; 32],
}

/// Neighbouring chunks of one pack, which one request fetches.
#[derive(Encode, Decode)]
struct Run {
    #[n(0)]
    pack: usize,
    #[n(1)]
    chunks: Vec<Chunk>,
}

impl ReadPlan {
    /// For the stream `name` of each entry in turn. Its packs are pinned while the URLs last.
    pub async fn new(reader: &Reader, entries: &[Entry], name: &str, lasts: Duration) -> Result<Self> {
        let (archive, run_bytes) = (&reader.archive, reader.archive.store.pack_bytes());
        let mut plan = Self { ids: archive.key.derive("chunk").0, packs: Vec::new(), runs: Vec::new(), roots: None };
        let (mut numbers, mut pinned) = (BTreeMap::new(), Vec::new());
        let load = |entry: Entry| async move { reader.load(&entry).await.map(|contents| (entry, contents)) };
        let mut loaded = stream::iter(entries.to_vec()).map(load).buffered(REQUESTS);
        while let Some((entry, contents)) = loaded.try_next().await? {
            let Some(chunks) = contents.streams.get(name).cloned() else {
                return Err(Error::NoStream { entry: entry.id.to_string(), stream: name.into() });
            };
            let contents = Arc::new(contents);
            for (index, chunks) in runs(contents.clone(), chunks, run_bytes) {
                let (pack, next) = (&contents.packs[index], plan.packs.len());
                let place = Place::of(&entry, pack);
                let number = *numbers.entry(place.clone()).or_insert(next);
                if number == next {
                    let key =
                        reader.secret.unseal(&place.sealed_key).ok_or_else(|| Error::damaged(entry.name, ALTERED))?;
                    let url = archive.store.presign(&place.object, lasts).await?;
                    plan.packs.push(Pack { object: place.object, url, start: place.start, key: key.0 });
                    pinned.extend(pack.name);
                }
                plan.runs.push(Run { pack: number, chunks });
            }
        }
        match archive.pin(EntryId::random(), pinned, crate::retention::millis(lasts + PIN_MARGIN)).await {
            // A restore must work with a key that can only read, and from a target that is full.
            Ok(_) | Err(Error::Denied { .. } | Error::Full { .. }) => Ok(plan),
            Err(error) => Err(error),
        }
    }

    /// Returns a new key, and the plan encrypted with it.
    #[must_use]
    pub fn seal(&self) -> ([u8; 32], Vec<u8>) {
        let key = Key(random());
        (key.0, key.encrypt(CONTEXT, self))
    }

    /// `None` unless it is intact and within the format's limits.
    #[must_use]
    pub fn open(key: &[u8], sealed: Vec<u8>) -> Option<Self> {
        Key(key.try_into().ok()?).decrypt::<Self>(CONTEXT, sealed).filter(Self::is_valid)
    }

    /// A tenant writes the plan, so these checks limit what it can cost a node.
    pub(crate) fn is_valid(&self) -> bool {
        let fits = |chunk: &Chunk| chunk.plain_bytes <= CHUNK_BYTES_MAX && chunk.range().end <= PACK_BYTES_MAX.into();
        let is_valid = |run: &Run| {
            let is_small = run.plain_bytes() <= PACK_BYTES_MAX.into();
            run.pack < self.packs.len() && !run.chunks.is_empty() && is_small && run.chunks.iter().all(fits)
        };
        let origin = |pack: &Pack| reqwest::Url::parse(&pack.url).ok().map(|url| url.origin());
        let first = self.packs.first().and_then(origin);
        self.runs.iter().all(is_valid) && self.packs.iter().all(|pack| first.is_some() && origin(pack) == first)
    }

    /// One of its URLs, which all lead to the same host and port. `None` if the stream is empty.
    #[must_use]
    pub fn url(&self) -> Option<&str> {
        self.packs.first().map(|pack| &pack.url[..])
    }

    /// Of the stream.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.runs.iter().map(Run::plain_bytes).sum()
    }

    /// Checks that `client` reaches the service and may read.
    pub async fn probe(&self, client: &reqwest::Client) -> Result<()> {
        let Some(pack) = self.packs.first() else { return Ok(()) };
        presigned::get(client, &pack.url, &pack.object, 0..1).await.map(drop)
    }

    /// Yields only authenticated bytes. [`Error::find`] recovers the cause from an `io::Error`.
    pub fn read(self, client: reqwest::Client) -> BoxStream<'static, io::Result<Bytes>> {
        self.read_with(move |url, object, range| {
            let client = client.clone();
            async move { presigned::get_patiently(&client, &url, &object, range).await }
        })
    }

    pub(crate) fn read_with<F>(
        self,
        get: impl Fn(String, String, Range<u64>) -> F + Send + 'static,
    ) -> BoxStream<'static, io::Result<Bytes>>
    where
        F: Future<Output = Result<Vec<u8>>> + Send + 'static,
    {
        let Self { ids, packs, runs, .. } = self;
        let fetches = runs.into_iter().map(move |run| {
            let Pack { object, url, start, key } = &packs[run.pack];
            let first = run.chunks.iter().map(|chunk| chunk.offset).min().unwrap_or(0);
            let end = run.chunks.iter().map(|chunk| chunk.range().end).max().unwrap_or(0);
            let range = start.saturating_add(first.into())..start.saturating_add(end);
            let (fetch, object, key) = (get(url.clone(), object.clone(), range), object.clone(), Key(*key));
            spawn(async move {
                let bytes = fetch.await?;
                if bytes.len() as u64 != end - u64::from(first) {
                    return Err(Error::damaged(&object, WRONG_SIZE));
                }
                let open = move |chunk: &Chunk| chunk.open(&key, &Key(ids), &bytes, first).map(Bytes::from);
                let plain = blocking(move || run.chunks.iter().map(open).collect::<Option<Vec<_>>>()).await;
                Ok(stream::iter(plain.ok_or_else(|| Error::damaged(&object, ALTERED))?).map(Ok::<_, Error>))
            })
        });
        stream::iter(fetches).buffered(TRANSFERS).try_flatten().map_err(io::Error::from).boxed()
    }
}

impl Run {
    fn plain_bytes(&self) -> u64 {
        self.chunks.iter().map(|chunk| u64::from(chunk.plain_bytes)).sum()
    }
}
