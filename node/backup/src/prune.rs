//! Deletes expired manifests, and then unused packs. `docs/design/backups.md` explains why this needs no lock.
use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use minicbor::bytes::ByteVec;

use crate::{
    Damage, Entry, Error, Kind, Result, Retention,
    archive::Archive,
    manifest::Section,
    name::{EntryName, PackName, PinName},
    pack::Pack,
    store::{REQUESTS, TRANSFERS},
};

/// If the repository changes during each attempt to find unused packs, they are left to the next prune.
const ATTEMPTS: usize = 3;
/// A service's `Date` is rounded down to the second, and is late by the time that the response took.
const SERVICE_SKEW_MS: u64 = 60_000;

/// What a prune deleted, or what a dry run would delete.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Pruned {
    /// Oldest first, and without those that were unreadable.
    pub backups: Vec<Entry>,
    pub journals: u64,
    pub packs: u64,
    /// Of manifests and packs.
    pub bytes: u64,
    /// Kept objects that are unreadable. While there is one, no pack is deleted: see [`Self::ADVICE`].
    pub damaged: Vec<Damage>,
}

impl Pruned {
    /// What to do about [`Self::damaged`].
    pub const ADVICE: &str = "No data is freed while this object is unreadable. Put it back from a copy, delete it \
                              with an S3 client, or make a new backup and wait until the damaged one expires.";
}

type Packs = BTreeMap<PackName, u64>;

pub(crate) async fn prune(archive: &Archive, retention: &Retention, now_ms: u64, dry_run: bool) -> Result<Pruned> {
    let mut pruned = Pruned::default();
    let mut entries = archive.store.entries(Kind::Backup, ..).await?;
    let backups = entries.clone();
    entries.append(&mut archive.store.entries(Kind::Journal, ..).await?);
    // Only these may be deleted, so a pack that is written later is safe.
    let packs: Packs = archive.store.list("packs").await?;

    // Nothing expires by the caller's clock alone. The listings have just shown the service's.
    let service_ms = archive.store.service_time_ms().map(|time_ms| time_ms.saturating_add(SERVICE_SKEW_MS));
    let now_ms = service_ms.map_or(now_ms, |service_ms| service_ms.min(now_ms));
    let run = Prune { archive, now_ms, dry_run };
    let mut plan = retention.plan(now_ms, &entries.keys().copied().collect::<Vec<_>>());
    for (&name, &size) in backups.iter().rev() {
        if plan.wants(&name) {
            match run.is_intact(name, size, &packs).await {
                Ok(true) => plan.anchor(name),
                Err(error) if !error.is_unreadable() => return Err(error),
                Ok(false) | Err(_) => {}
            }
        }
    }
    let mut expired = entries;
    expired.retain(|name, _| plan.has_expired(name));
    for (name, size) in backups {
        if expired.contains_key(&name) {
            match archive.entry(name, size).await {
                Ok(entry) => pruned.backups.push(entry),
                Err(Error::Damaged { .. } | Error::Archived { .. }) => {}
                Err(Error::NewerFormat { .. }) => drop(expired.remove(&name)),
                Err(error) => return Err(error),
            }
        }
    }
    pruned.journals = expired.keys().filter(|name| name.kind == Kind::Journal).count() as u64;
    pruned.bytes = run.delete(expired.clone()).await?;

    let pretended = if dry_run { expired } else { BTreeMap::new() };
    for _ in 0..ATTEMPTS {
        let Some((unused, damaged)) = run.unused(packs.clone(), &pretended).await? else { continue };
        if damaged.is_empty() {
            pruned.packs = unused.len() as u64;
            pruned.bytes = pruned.bytes.saturating_add(run.delete(unused).await?);
        }
        pruned.damaged = damaged;
        break;
    }
    let mut pins = archive.store.list::<PinName>("pins").await?;
    pins.retain(|pin, _| pin.expires_ms <= now_ms);
    run.delete(pins).await?;
    Ok(pruned)
}

struct Prune<'a> {
    archive: &'a Archive,
    now_ms: u64,
    dry_run: bool,
}

impl Prune<'_> {
    /// As far as the writer key can tell.
    async fn is_intact(&self, name: EntryName, size: u64, present: &Packs) -> Result<bool> {
        let entry = self.archive.entry(name, size).await?;
        self.archive.section::<Vec<Pack>>(&entry, Section::Index).await?;
        self.archive.section::<(ByteVec, ByteVec)>(&entry, Section::Streams).await?;
        Ok(self.archive.packs(&entry).await?.iter().all(|(name, size)| present.get(name) == Some(size)))
    }

    /// Those of `packs` that no manifest or pin protects, or `None` if the repository changed meanwhile.
    async fn unused(
        &self,
        mut packs: Packs,
        ignored: &BTreeMap<EntryName, u64>,
    ) -> Result<Option<(Packs, Vec<Damage>)>> {
        let (archive, store) = (self.archive, &self.archive.store);
        // Protection passes from a manifest to a pin and on to a manifest, so manifests are listed on both sides.
        let backups = store.entries(Kind::Backup, ..).await?;
        let mut pins = store.list::<PinName>("pins").await?;
        pins.retain(|pin, _| pin.expires_ms > self.now_ms);
        let mut journal = store.entries(Kind::Journal, ..).await?;
        journal.retain(|name, _| !ignored.contains_key(name));
        let owners: BTreeSet<_> = pins.keys().map(|pin| pin.owner).chain(journal.keys().map(|name| name.id)).collect();
        packs.retain(|pack, _| !owners.contains(&pack.owner));

        let mut kept = backups.clone();
        kept.retain(|name, _| !ignored.contains_key(name));
        let pinned = stream::iter(pins).map(|(pin, size)| async move {
            (pin.owner, pin.expires_ms, pin.to_string(), archive.pinned(pin, size).await)
        });
        let listed = stream::iter(kept).map(|(name, size)| async move {
            let used = async { archive.packs(&archive.entry(name, size).await?).await }.await;
            (name.id, name.time_ms, name.to_string(), used.map(|used| used.into_iter().map(|(pack, _)| pack).collect()))
        });
        let mut holders = pinned.buffered(TRANSFERS).chain(listed.buffered(TRANSFERS));
        let mut damaged = Vec::new();
        while let Some((id, time_ms, object, used)) = holders.next().await {
            match used {
                Ok(used) => {
                    for pack in used {
                        packs.remove(&pack);
                    }
                }
                Err(error) if error.is_missing() => return Ok(None),
                Err(error) if error.is_unreadable() => damaged.push(Damage { id, time_ms, object, error }),
                Err(error) => return Err(error),
            }
        }
        Ok((store.entries(Kind::Backup, ..).await? == backups).then_some((packs, damaged)))
    }

    /// Returns the objects' total size.
    async fn delete<N: ToString>(&self, objects: BTreeMap<N, u64>) -> Result<u64> {
        let bytes = objects.values().copied().fold(0, u64::saturating_add);
        if !self.dry_run {
            let delete = |name: N| async move { self.archive.store.delete(&name.to_string()).await };
            stream::iter(objects.into_keys()).map(delete).buffered(REQUESTS).try_collect::<()>().await?;
        }
        Ok(bytes)
    }
}
