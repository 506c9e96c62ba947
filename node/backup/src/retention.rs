//! Decides which entries have expired.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{Kind, name::EntryName};

/// How far the clocks that date entries may differ.
pub(crate) const SKEW_MS: u64 = 10 * 60_000;
/// A gradual prune passes over one backup in this many, and at least [`GRADUAL_BACKUPS_MIN`].
const GRADUAL_SHARE: usize = 10;
/// More than the one backup that is made before each prune, so that a backlog shrinks.
const GRADUAL_BACKUPS_MIN: usize = 2;

/// By age and never by count, so that a flood of entries displaces nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    keep_ms: u64,
    window_ms: u64,
    is_gradual: bool,
}

/// A retention applied at one time.
///
/// An *anchor* is the newest intact backup from before the window, from which the window's start is restored. There is
/// one for the repository, and one for each series with an entry in the window.
pub(crate) struct Plan {
    keep_from_ms: u64,
    window_from_ms: u64,
    active: BTreeSet<u32>,
    anchors: BTreeMap<u32, EntryName>,
    /// No entry of this kind from this time on expires in this pass.
    spared_from_ms: BTreeMap<Kind, u64>,
}

impl Retention {
    /// Keeps the newest backup, backups younger than `keep`, and all that restores any time in `journal_window`.
    #[must_use]
    pub fn new(keep: Duration, journal_window: Duration) -> Self {
        Self { keep_ms: millis(keep), window_ms: millis(journal_window), is_gradual: false }
    }

    /// For a prune that nobody watches. If every clock is wrong, one pass still deletes only the oldest entries.
    pub(crate) const fn gradual(self) -> Self {
        Self { is_gradual: true, ..self }
    }

    /// `entries` are in order.
    pub(crate) fn plan(&self, now_ms: u64, entries: &[EntryName]) -> Plan {
        let window_from_ms = now_ms.saturating_sub(self.window_ms);
        let active = entries.iter().filter(|name| name.time_ms > window_from_ms).map(|name| name.series).collect();
        Plan {
            keep_from_ms: now_ms.saturating_sub(self.keep_ms),
            window_from_ms,
            active,
            anchors: BTreeMap::new(),
            spared_from_ms: if self.is_gradual { spared_from_ms(entries) } else { BTreeMap::new() },
        }
    }
}

/// For each kind, the time of the backup that lies a bounded number of backups after its oldest entry.
fn spared_from_ms(entries: &[EntryName]) -> BTreeMap<Kind, u64> {
    let times = |kind| entries.iter().filter(move |name| name.kind == kind).map(|name| name.time_ms);
    let step = (times(Kind::Backup).count() / GRADUAL_SHARE).max(GRADUAL_BACKUPS_MIN);
    let limit = |kind| {
        let oldest_ms = times(kind).next()?;
        let limit_ms = times(Kind::Backup).filter(|time_ms| *time_ms > oldest_ms).nth(step - 1)?;
        Some((kind, limit_ms))
    };
    [Kind::Backup, Kind::Journal].into_iter().filter_map(limit).collect()
}

impl Plan {
    /// Whether `backup` is an anchor if it is intact. Ask from newest to oldest.
    pub(crate) fn wants(&self, backup: &EntryName) -> bool {
        let lacking = self.active.contains(&backup.series) && !self.anchors.contains_key(&backup.series);
        backup.time_ms <= self.window_from_ms && (self.anchors.is_empty() || lacking)
    }

    pub(crate) fn anchor(&mut self, backup: EntryName) {
        self.anchors.insert(backup.series, backup);
    }

    /// Without an anchor nothing expires: the writer key may be that of another repository.
    pub(crate) fn has_expired(&self, entry: &EntryName) -> bool {
        if self.spared_from_ms.get(&entry.kind).is_some_and(|from_ms| entry.time_ms >= *from_ms) {
            return false;
        }
        let own = self.anchors.get(&entry.series);
        let Some(anchor) = own.or_else(|| self.anchors.values().max()) else { return false };
        match entry.kind {
            Kind::Backup => entry.time_ms < anchor.time_ms.min(self.keep_from_ms),
            Kind::Journal => entry.time_ms + SKEW_MS < anchor.time_ms,
        }
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}
