//! The part of a repository that the writer key can read.
use std::{ops::RangeBounds, sync::Arc};

use bocage_task::blocking;
use futures::{StreamExt, stream};
use minicbor::Decode;

use crate::{
    Damage, Entry, Error, Kind, Listing, Result, WriterKey,
    error::{ALTERED, WRONG_SIZE},
    manifest::{Header, Section, header_range},
    name::{EntryName, PackName},
    store::{REQUESTS, Store},
};

/// Holds the header, unless the label is large.
const FIRST_READ_BYTES: u64 = 2048;

#[derive(Clone)]
pub(crate) struct Archive {
    pub store: Arc<dyn Store>,
    pub key: WriterKey,
}

impl Archive {
    pub(crate) async fn list(&self, kind: Kind, times: impl RangeBounds<u64>) -> Result<Listing> {
        let mut entries = stream::iter(self.store.entries(kind, times).await?)
            .map(|(name, size)| async move { (name, self.entry(name, size).await) })
            .buffered(REQUESTS);
        let mut listing = Listing::default();
        while let Some((name, entry)) = entries.next().await {
            let EntryName { id, time_ms, .. } = name;
            match entry {
                Ok(entry) => listing.entries.push(entry),
                Err(error) if error.is_unreadable() => {
                    let pruned =
                        error.is_missing() && !self.store.entries(kind, time_ms..=time_ms).await?.contains_key(&name);
                    if !pruned {
                        listing.damaged.push(Damage { id, time_ms, object: name.to_string(), error });
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(listing)
    }

    pub(crate) async fn entry(&self, name: EntryName, size: u64) -> Result<Entry> {
        let object = name.to_string();
        let mut start = self.store.read(&object, 0..size.min(FIRST_READ_BYTES), size).await?;
        let range = header_range(&object, &start)?;
        let end = range.end as u64;
        if range.end > start.len() {
            start = self.store.read(&object, 0..end, size).await?;
        }
        let header = self.key.metadata().decrypt::<Header>(&object, start[range].to_vec());
        let entry = header.ok_or_else(|| Error::damaged(name, ALTERED))?.entry(name, end);
        if entry.layout.size() == size { Ok(entry) } else { Err(Error::damaged(name, WRONG_SIZE)) }
    }

    pub(crate) async fn section<T>(&self, entry: &Entry, section: Section) -> Result<T>
    where
        T: for<'b> Decode<'b, ()> + Send + 'static,
    {
        let (key, name) = (self.key.metadata(), entry.name);
        let bytes = self.store.read(&name.to_string(), entry.layout.range(section), entry.layout.size()).await?;
        blocking(move || key.decrypt(section.context(name), bytes)).await.ok_or_else(|| Error::damaged(name, ALTERED))
    }

    /// The names and sizes of the packs that `entry` needs.
    pub(crate) async fn packs(&self, entry: &Entry) -> Result<Vec<(PackName, u64)>> {
        self.section(entry, Section::Packs).await
    }

    pub(crate) fn series_tag(&self, series: &[u8; 32]) -> u32 {
        u32::from_be_bytes(self.key.derive("series").hash(series))
    }
}
