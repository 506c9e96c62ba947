//! When a snapshot is complete, when the next daily one is due, and which ones expire. This is part of apply.
use std::collections::BTreeSet;

use super::{
    command::{Content, Reason},
    control::{Control, Record},
    version,
};
use crate::{Error, Result, SNAPSHOTS_MAX};

pub(super) const DAY_SECONDS: u64 = 86_400;
const SAFETY_SNAPSHOTS_MAX: usize = 8;
/// Snapshots that no quorum holds yet.
const PENDING_SNAPSHOTS_MAX: usize = 8;
/// For each new daily snapshot, so that neither a long outage nor a wrong clock deletes the whole history.
const EXPIRIES_MAX: usize = 2;

impl Record {
    pub(crate) fn is_daily(&self) -> bool {
        self.complete && self.content.reason == Reason::Daily
    }
}

impl Control {
    pub(super) fn add_snapshot(&mut self, member: u64, content: Content) -> Result<()> {
        let manual = self.snapshots.values().filter(|record| record.content.reason == Reason::Manual);
        if content.reason == Reason::Manual && manual.count() >= SNAPSHOTS_MAX {
            return Err(Error::Invalid(format!("the app has {SNAPSHOTS_MAX} manual snapshots\nDelete one first.")));
        }
        self.last_snapshot += 1;
        self.snapshots.insert(
            self.last_snapshot,
            Record { content, holders: [member].into(), complete: false, days_kept: None, declined: None },
        );
        Ok(())
    }

    pub(super) fn settle_snapshots(&mut self) {
        let (voters, mut new_daily) = (self.voters().collect::<BTreeSet<_>>(), None);
        for record in self.snapshots.values_mut() {
            record.holders.retain(|id| self.members.contains_key(id));
            if !record.complete && record.holders.intersection(&voters).count() > voters.len() / 2 {
                record.complete = true;
                new_daily = new_daily.max(record.is_daily().then_some(record.content.time));
            }
        }
        if self.plan.is_none() {
            return;
        }
        match self.daily_snapshots_kept() {
            // Zero also results from removing the last volume from the manifest, which must delete nothing.
            0 => {}
            kept if self.version() == version::FIRST => self.keep_newest(kept, Record::is_daily),
            kept => self.expire(kept as u64, new_daily),
        }
        self.keep_newest(SAFETY_SNAPSHOTS_MAX, |record| record.complete && record.content.reason == Reason::Safety);
        self.keep_newest(PENDING_SNAPSHOTS_MAX, |record| !record.complete);
    }

    pub(super) fn decline(&mut self, member: u64, snapshot: u64) {
        let voters: BTreeSet<u64> = self.voters().collect();
        let Some(record) = self.snapshots.get_mut(&snapshot).filter(|record| !record.complete) else { return };
        let declined = record.declined.get_or_insert_default();
        declined.insert(member);
        declined.retain(|id| voters.contains(id) && !record.holders.contains(id));
        if voters.len() - declined.len() <= voters.len() / 2 {
            self.snapshots.remove(&snapshot);
        }
    }

    /// Apply has no clock, so `now` is the time of a daily snapshot that has just become complete.
    fn expire(&mut self, days: u64, now: Option<u64>) {
        for record in self.snapshots.values_mut().filter(|record| record.content.reason == Reason::Daily) {
            record.days_kept.get_or_insert(days);
        }
        let Some(now) = now else { return };
        let has_expired = |_: &u64, record: &mut Record| {
            let age = now.saturating_sub(record.content.time) / DAY_SECONDS;
            record.days_kept.is_some_and(|own| age >= own.max(days))
        };
        self.snapshots.extract_if(.., has_expired).take(EXPIRIES_MAX).for_each(drop);
        self.keep_newest(SNAPSHOTS_MAX, Record::is_daily);
    }

    fn keep_newest(&mut self, count: usize, among: impl Fn(&Record) -> bool) {
        if let Some((&expired, _)) = self.snapshots.iter().rev().filter(|(_, record)| among(record)).nth(count) {
            self.snapshots.retain(|id, record| *id > expired || !among(record));
        }
    }

    /// `now` is in seconds since the Unix epoch.
    pub(crate) fn needs_daily_snapshot(&self, now: u64) -> bool {
        let is_recent =
            |record: &Record| record.content.reason == Reason::Daily && record.content.time.abs_diff(now) < DAY_SECONDS;
        self.daily_snapshots_kept() > 0
            && !self.snapshots.values().any(|record| record.is_available() && is_recent(record))
    }

    fn daily_snapshots_kept(&self) -> usize {
        self.plan.as_ref().map_or(0, |plan| SNAPSHOTS_MAX.min(plan.snapshots_kept as usize))
    }
}
