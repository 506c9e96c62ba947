//! Decides which entries have expired.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{Kind, name::EntryName};

/// How far the clocks that date entries may differ.
pub(crate) const SKEW_MS: u64 = 10 * 60_000;

/// By age and never by count, so that a flood of entries displaces nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    keep_ms: u64,
    window_ms: u64,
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
}

impl Retention {
    /// Keeps the newest backup, backups younger than `keep`, and all that restores any time in `journal_window`.
    #[must_use]
    pub fn new(keep: Duration, journal_window: Duration) -> Self {
        Self { keep_ms: millis(keep), window_ms: millis(journal_window) }
    }

    pub(crate) fn plan<'a>(&self, now_ms: u64, entries: impl Iterator<Item = &'a EntryName>) -> Plan {
        let window_from_ms = now_ms.saturating_sub(self.window_ms);
        let active = entries.filter(|name| name.time_ms > window_from_ms).map(|name| name.series).collect();
        Plan { keep_from_ms: now_ms.saturating_sub(self.keep_ms), window_from_ms, active, anchors: BTreeMap::new() }
    }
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
