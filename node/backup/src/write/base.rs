//! Chooses and pins the packs that a new backup may reuse.
use std::collections::BTreeMap;

use super::Writer;
use crate::{
    EntryId, Kind, Result,
    archive::Archive,
    manifest::Section,
    name::{PackName, PinName},
    pack::Pack,
    pin::UPLOAD_PIN_MS,
    retention::SKEW_MS,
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
        if !put_only && let Some((time_ms, object, packs)) = newest(archive, series).await? {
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
            let present = store.list::<PackName>("packs").await?;
            by_name.retain(|name, pack| present.get(name) == Some(&pack.size.into()));
        }
        let packs = without_sparse(by_name.into_values().collect(), store.pack_bytes() as u64);
        Ok(Self { packs, pin: Some(pin), put_only })
    }
}

/// The time, name and index of the newest backup of `series`, or else of any.
///
/// If that is unreadable there is no base: an older backup may have damage that the newest had left behind.
async fn newest(archive: &Archive, series: &[u8; 32]) -> Result<Option<(u64, String, Vec<Pack>)>> {
    let names = archive.store.entries(Kind::Backup, ..archive.store.now_ms() + SKEW_MS).await?;
    let tag = archive.series_tag(series);
    let Some((name, size)) = names.into_iter().max_by_key(|(name, _)| (name.series == tag, *name)) else {
        return Ok(None);
    };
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
