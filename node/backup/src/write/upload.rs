//! One entry on its way into the repository: read, cut, compress, pack, encrypt and send, all overlapping.
use std::{collections::VecDeque, mem::take, sync::Arc};

use bocage_task::blocking;
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    task::JoinSet,
};

use super::{
    Writer,
    base::Base,
    chunker::{Chunker, Prepared},
};
use crate::{
    Entry, EntryId, Error, Kind, Result,
    archive::Archive,
    error::{MISSING, WRONG_SIZE},
    keys::random,
    manifest::{Header, Streams},
    name::{EntryName, PackName, PinName, TIME_MS_MAX},
    pack::{OpenPack, Pack},
    pin::{CACHE_PIN_MS, UPLOAD_PIN_MS},
    store::{Availability, TRANSFERS},
    task::{joined, spawn},
};

/// Batches that are hashed and compressed at once.
const BATCHES: usize = 3;
/// The fewest packs between two saves of the cache.
const CHECKPOINT_PACKS: usize = 8;
const INCOMPLETE: Error = Error::Interrupted("a stream of this backup was not added completely");

/// Nothing is listed until [`Self::commit`]. After a failed or cancelled [`Self::add`], it cannot be committed.
pub struct Upload {
    writer: Writer,
    kind: Kind,
    id: EntryId,
    header: Header,
    put_only: bool,
    chunker: Arc<Chunker>,
    streams: Streams,
    open: OpenPack,
    sending: JoinSet<Result<Pack>>,
    /// Those of the base, and those whose upload has succeeded.
    packs: Vec<Pack>,
    /// The length of `packs` at the last save of the cache.
    saved: usize,
    /// The last is the current one.
    pins: Vec<PinName>,
    incomplete: bool,
}

impl Upload {
    pub(super) async fn new(writer: Writer, kind: Kind, id: EntryId, series: [u8; 32], base: Base) -> Self {
        blocking(move || Self {
            chunker: Arc::new(Chunker::new(&writer.archive.key, writer.archive.store.pack_bytes() / 16, &base.packs)),
            writer,
            kind,
            id,
            header: Header { series, label: Vec::new(), size_bytes: 0, packs_bytes: 0, section_bytes: [0; 4] },
            put_only: base.put_only,
            streams: Streams::new(),
            open: OpenPack::default(),
            sending: JoinSet::new(),
            saved: base.packs.len(),
            packs: base.packs,
            pins: base.pin.into_iter().collect(),
            incomplete: false,
        })
        .await
    }

    /// Reads `source` to its end, and returns its length. Names are unique within an entry.
    pub async fn add(&mut self, name: &str, mut source: impl AsyncRead + Send + Unpin) -> Result<u64> {
        if std::mem::replace(&mut self.incomplete, true) {
            return Err(INCOMPLETE);
        }
        if self.streams.contains_key(name) {
            return Err(Error::Invalid(format!("the backup already contains {name}")));
        }
        let (mut ids, mut batch, mut preparing) = (Vec::new(), Vec::new(), VecDeque::new());
        let (before, mut is_last) = (self.header.size_bytes, false);
        while !is_last {
            let room = self.chunker.batch_bytes() - batch.len();
            let read = (&mut source).take(room as u64).read_to_end(&mut batch).await;
            is_last = read.map_err(|error| Error::Source { stream: name.into(), reason: error.to_string() })? < room;
            let (cutter, preparer) = (self.chunker.clone(), self.chunker.clone());
            let chunks;
            (chunks, batch) = blocking(move || cutter.cut(batch.into(), is_last)).await;
            preparing.push_back(spawn(blocking(move || preparer.prepare(&chunks))));
            while (is_last || preparing.len() == BATCHES)
                && let Some(prepared) = preparing.pop_front()
            {
                for chunk in prepared.await {
                    ids.extend(chunk.id);
                    self.append(chunk).await?;
                }
            }
            self.renew_pin().await?;
        }
        self.streams.insert(name.into(), ids.into());
        self.incomplete = false;
        Ok(self.header.size_bytes - before)
    }

    /// Waits for the packs, and then writes the manifest.
    ///
    /// Retention relies on `time_ms`: see [`Entry::time_ms`].
    pub async fn commit(mut self, time_ms: u64, label: Vec<u8>) -> Result<Entry> {
        if self.incomplete {
            return Err(INCOMPLETE);
        }
        if time_ms > TIME_MS_MAX {
            return Err(Error::Invalid(format!("{time_ms} is not a time in milliseconds")));
        }
        let is_backup = self.kind == Kind::Backup;
        if is_backup && !self.open.bytes.is_empty() {
            self.send().await?;
        }
        self.settle(0).await?;
        self.renew_pin().await?;

        let Self { writer: Writer { archive, cache, .. }, kind, id, header, chunker, open, mut packs, streams, .. } =
            self;
        let name = EntryName { kind, time_ms, id, series: archive.series_tag(&header.series) };
        let key = archive.key.clone();
        let (sealed, packs) = blocking(move || {
            let (pack, inline) = open.seal(None, &key);
            packs.push(pack);
            chunker.finish(&mut packs);
            (Header { label, ..header }.seal(&key, name, &packs, &streams, inline), packs)
        })
        .await;
        let (entry, manifest) = sealed?;
        if self.put_only {
            cache.save(archive.pin(id, names(&packs), CACHE_PIN_MS).await?, packs).await;
        } else if is_backup {
            check_present(&archive, &packs).await?;
        }
        archive.store.put(&name.to_string(), manifest.into()).await?;
        // The cache must not outlive the pin that it names.
        if !is_backup || (!self.put_only && cache.clear().await) {
            for pin in self.pins {
                archive.unpin(pin).await;
            }
        }
        Ok(entry)
    }

    async fn append(&mut self, chunk: Prepared) -> Result<()> {
        self.header.size_bytes += chunk.plain_bytes as u64;
        let Some(compressed) = chunk.compressed else { return Ok(()) };
        let pack_bytes = self.writer.archive.store.pack_bytes();
        if self.open.bytes.len() + compressed.len() + crate::keys::TAG_BYTES > pack_bytes {
            self.send().await?;
            self.open.bytes.reserve_exact(pack_bytes);
        }
        self.open.push(chunk.id, chunk.plain_bytes, &compressed);
        Ok(())
    }

    async fn send(&mut self) -> Result<()> {
        if self.pins.is_empty() {
            self.pin().await?;
        }
        self.settle(TRANSFERS - 1).await?;
        let (open, Archive { store, key }) = (take(&mut self.open), self.writer.archive.clone());
        let name = PackName { owner: self.id, random: u64::from_le_bytes(random()) };
        self.sending.spawn(async move {
            let (pack, bytes) = blocking(move || open.seal(Some(name), &key)).await;
            store.put(&name.to_string(), bytes.into()).await.map(|()| pack)
        });
        Ok(())
    }

    /// Waits until at most `limit` packs are in flight.
    async fn settle(&mut self, limit: usize) -> Result<()> {
        while self.sending.len() > limit
            && let Some(sent) = self.sending.join_next().await
        {
            let sent = joined(sent).await.map(|pack| {
                self.header.packs_bytes += u64::from(pack.size);
                self.packs.push(pack);
            });
            let is_due = sent.is_err() || self.packs.len() - self.saved >= CHECKPOINT_PACKS.max(self.saved / 64);
            if is_due
                && self.kind == Kind::Backup
                && let Some(&pin) = self.pins.last()
            {
                self.writer.cache.save(pin, self.packs.clone()).await;
                self.saved = self.packs.len();
            }
            sent?;
        }
        Ok(())
    }

    async fn pin(&mut self) -> Result<()> {
        self.pins.push(self.writer.archive.pin(self.id, names(&self.packs), UPLOAD_PIN_MS).await?);
        Ok(())
    }

    async fn renew_pin(&mut self) -> Result<()> {
        let now_ms = self.writer.archive.store.now_ms();
        match self.pins.last() {
            Some(pin) if !pin.holds(now_ms) => Err(Error::Interrupted("the backup stalled for hours")),
            Some(pin) if pin.expires_ms - now_ms < UPLOAD_PIN_MS / 2 => self.pin().await,
            _ => Ok(()),
        }
    }
}

fn names(packs: &[Pack]) -> Vec<PackName> {
    packs.iter().filter_map(|pack| pack.name).collect()
}

/// Pins do not stop a lifecycle rule, a person or a pruner with a wrong clock.
async fn check_present(archive: &Archive, packs: &[Pack]) -> Result<()> {
    let present = archive.store.objects::<PackName>("packs").await?;
    for pack in packs {
        let Some((name, size)) = pack.object() else { continue };
        match present.get(&name) {
            None => return Err(Error::damaged(name, MISSING)),
            Some(listed) if listed.size != size => return Err(Error::damaged(name, WRONG_SIZE)),
            // The failed read names the class.
            Some(listed) if listed.availability == Availability::Archived => {
                archive.store.get(&name.to_string(), 0..1).await?;
            }
            Some(_) => {}
        }
    }
    Ok(())
}
