//! Chooses and pins the packs that a new backup may reuse.
use std::collections::BTreeMap;

use futures::{StreamExt, stream};

use super::Writer;
use crate::{
    EntryId, Kind, Result,
    manifest::Section,
    name::{PackName, PinName},
    pack::Pack,
    pin::UPLOAD_PIN_MS,
    retention::SKEW_MS,
    store::{Availability, REQUESTS},
};

#[derive(Default)]
pub(super) struct Base {
    pub packs: Vec<Pack>,
    pub pin: Option<PinName>,
    pub put_only: bool,
}

impl Base {
    pub(super) async fn find(writer: &Writer, id: EntryId, series: &[u8; 32]) -> Result<Self> {
        let (archive, store) = (&writer.archive, &writer.archive.store);
        let put_only = !writer.may_read().await?;
        let mut sources = Vec::new();
        let cached = writer.cache.load().await.filter(|(pin, _)| pin.holds(store.now_ms()));
        let mut cached_ms = 0;
        if let Some((pin, packs)) = cached {
            cached_ms = pin.expires_ms.saturating_sub(UPLOAD_PIN_MS);
            sources.push((pin.to_string(), packs));
        }
        if !put_only && let Some((time_ms, object, packs)) = newest(writer, series).await? {
            // A later backup may be a full one, made to leave the cached packs behind.
            if time_ms > cached_ms {
                sources.clear();
            }
            sources.push((object, packs));
        }
        let names = sources.iter().flat_map(|(_, packs)| packs).filter_map(|pack| pack.name).collect();
        let pin = archive.pin(id, names, UPLOAD_PIN_MS).await?;

        let mut by_name = BTreeMap::new();
        for (object, packs) in sources {
            // A source that outlasted the writing of the pin left its packs unprotected at no time.
            if put_only || store.exists(&object).await? {
                by_name.extend(packs.into_iter().filter(Pack::is_valid).filter_map(|pack| Some((pack.name?, pack))));
            }
        }
        if !put_only {
            by_name = readable(writer, by_name).await?;
        }
        let packs = without_sparse(by_name.into_values().collect(), store.pack_bytes() as u64);
        Ok(Self { packs, pin: Some(pin), put_only })
    }
}

/// Those of `packs` that a restore could fetch at once.
async fn readable(writer: &Writer, packs: BTreeMap<PackName, Pack>) -> Result<BTreeMap<PackName, Pack>> {
    let store = &writer.archive.store;
    let present = store.objects::<PackName>("packs").await?;
    let (mut readable, mut doubtful) = (BTreeMap::new(), Vec::new());
    for (name, pack) in packs {
        let listed = present.get(&name).filter(|listed| listed.size == u64::from(pack.size));
        match listed.map(|listed| listed.availability) {
            Some(Availability::Online) => drop(readable.insert(name, pack)),
            Some(Availability::Unknown) => doubtful.push((name, pack)),
            Some(Availability::Archived) | None => {}
        }
    }
    let mut reads = stream::iter(doubtful)
        .map(|(name, pack)| async move { (name, pack, store.exists(&name.to_string()).await) })
        .buffer_unordered(REQUESTS);
    while let Some((name, pack, is_readable)) = reads.next().await {
        if is_readable? {
            readable.insert(name, pack);
        }
    }
    Ok(readable)
}

/// The time, name and index of the previous backup if the caller knows it, or else of the newest of `series` or of any.
///
/// If that is unreadable there is no base: an older backup may have damage that the newest had left behind.
async fn newest(writer: &Writer, series: &[u8; 32]) -> Result<Option<(u64, String, Vec<Pack>)>> {
    let (archive, store) = (&writer.archive, &writer.archive.store);
    let found = if let Some(previous) = writer.previous {
        store.entries(Kind::Backup, ..).await?.into_iter().find(|(name, _)| name.id == previous)
    } else {
        let names = store.entries(Kind::Backup, ..store.now_ms() + SKEW_MS).await?;
        let tag = archive.series_tag(series);
        names.into_iter().max_by_key(|(name, _)| (name.series == tag, *name))
    };
    let Some((name, size)) = found else { return Ok(None) };
    match async { archive.section(&archive.entry(name, size).await?, Section::Index).await }.await {
        Err(error) if error.is_unreadable() => Ok(None),
        packs => Ok(Some((name.time_ms, name.to_string(), packs?))),
    }
}

/// Leaves out mostly dead packs, so that their live chunks are sent again and pruning can later free them.
///
/// The emptiest go first, until 2 % of the data is affected.
fn without_sparse(mut packs: Vec<Pack>, pack_bytes: u64) -> Vec<Pack> {
    let mut budget = packs.iter().map(Pack::live_bytes).sum::<u64>().div_ceil(50);
    packs.sort_by_cached_key(Pack::live_bytes);
    packs.retain(|pack| {
        let live = pack.live_bytes();
        let resend = budget > 0 && u64::from(pack.size).saturating_sub(live) > live.max(pack_bytes / 8);
        if resend {
            budget = budget.saturating_sub(live);
        }
        !resend
    });
    packs
}
