//! What the app controllers promise, judged by the work that they start outside the cell.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_protocol::{
    app::{
        backup::{Archive, Plan, Progress},
        certificates::Certificates,
    },
    cell::{Description, history::Event},
    id::{CellId, InstanceId},
    time::Timestamp,
};

/// The name on every simulated certificate.
pub(crate) const HOSTNAME: &str = "app.test";
/// In the end, the last tick that ran is no older.
const TICK_AGE_MAX: Duration = Duration::from_secs(30);

/// In the end, the newest backup is no older. One is due each minute.
const BACKUP_AGE_MAX: Duration = Duration::from_secs(80);
/// In the end, the archive lacks no more writes than these.
const ARCHIVE_LAG_MAX: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(crate) struct Controlled {
    /// Each with its recovery epoch, because a recovery may lose claims.
    ticks: BTreeMap<CellId, BTreeSet<(Timestamp, u64)>>,
    /// The running release commands by node and instance, each with the leases that existed when it began.
    commands: BTreeMap<(u32, InstanceId), Vec<InstanceId>>,
    /// The newest release whose command has succeeded.
    succeeded: BTreeMap<CellId, u64>,
    /// The webhook has every event that it is owed up to this one.
    received: BTreeMap<CellId, u64>,
    /// The positions at which a backup or a batch of changes in the target ends.
    restorable: BTreeSet<(CellId, u64)>,
}

impl Controlled {
    pub(crate) fn tick(&mut self, app: &Description, tick: Timestamp) -> Result<(), String> {
        let is_new = self.ticks.entry(app.cell).or_default().insert((tick, app.line));
        if is_new { Ok(()) } else { Err(format!("the cron tick at {} of {} fired twice", tick.0, app.app)) }
    }

    pub(crate) fn command_starts(&mut self, node: u32, instance: InstanceId, app: &Description) -> Result<(), String> {
        let leases: Vec<_> = app.leases.iter().map(|lease| lease.instance).collect();
        let overlaps = self.commands.iter().any(|((_, other), its)| leases.contains(other) && its.contains(&instance));
        self.commands.insert((node, instance), leases);
        if overlaps { Err(format!("two lease holders of {} run a release command at once", app.app)) } else { Ok(()) }
    }

    pub(crate) fn command_succeeds(&mut self, node: u32, instance: InstanceId, release: u64) {
        self.commands_stop(node, Some(instance));
        let newest = self.succeeded.entry(instance.cell).or_default();
        *newest = release.max(*newest);
    }

    /// Those of one instance, or of the whole node.
    pub(crate) fn commands_stop(&mut self, node: u32, instance: Option<InstanceId>) {
        self.commands.retain(|(at, of), _| *at != node || instance.is_some_and(|it| it != *of));
    }

    pub(crate) fn release_starts(&self, app: &Description, release: u64) -> Result<(), String> {
        if self.has_succeeded(app, release) {
            return Ok(());
        }
        Err(format!("release {release} of {} may start before its command has succeeded", app.app))
    }

    fn has_succeeded(&self, app: &Description, release: u64) -> bool {
        self.succeeded.get(&app.cell) >= Some(&release) || app.release().is_some_and(|it| it.rolled_back_to.is_some())
    }

    /// `batch` has the events that follow `after`. With 0, the webhook is new and is owed nothing before them.
    pub(crate) fn posted(
        &mut self,
        cell: CellId,
        after: u64,
        batch: &[Event],
        is_accepted: bool,
    ) -> Result<(), String> {
        let received = self.received.entry(cell).or_default();
        if after > *received {
            return Err(format!("a webhook never got the events after {received} up to {after}"));
        }
        let reached = if is_accepted { batch[batch.len() - 1].id } else { batch[0].id.saturating_sub(1) };
        *received = reached.max(*received);
        Ok(())
    }

    pub(crate) fn backed_up(&mut self, cell: CellId, position: u64) {
        self.restorable.insert((cell, position));
    }

    pub(crate) fn archived(&mut self, cell: CellId, from: u64, to: u64) -> Result<(), String> {
        if !self.restorable.contains(&(cell, from)) {
            return Err(format!("the archive has a gap before position {from}"));
        }
        self.backed_up(cell, to);
        Ok(())
    }

    /// What should have happened by the end of a run, and has not.
    pub(crate) fn overdue(&self, app: &Description, now: Timestamp) -> Vec<String> {
        let backup = Plan::of(app).and_then(|plan| Progress::of(app, &plan).last);
        let archive = Plan::of(app).and_then(|plan| Archive::of(app, &plan));
        let last_tick = self.ticks.get(&app.cell).and_then(BTreeSet::last);
        let (runs, newest) = (!app.leases.is_empty(), app.history().map(|head| head.newest));
        [
            (runs && last_tick.is_none_or(|(tick, _)| now.since(*tick) > TICK_AGE_MAX), "its job no longer runs"),
            (runs && !self.has_succeeded(app, app.current), "its release command has not run"),
            (Certificates::of(app).find(HOSTNAME).is_none_or(|it| it.not_after < now), "it has no valid certificate"),
            (self.received.get(&app.cell).copied() < newest, "its webhook lacks events"),
            (backup.is_none_or(|(_, made)| now.since(made.time) > BACKUP_AGE_MAX), "its backups have stopped"),
            (archive.is_none_or(|it| now.since(it.until) > ARCHIVE_LAG_MAX), "its archive has stopped"),
        ]
        .into_iter()
        .filter(|(is_overdue, _)| *is_overdue)
        .map(|(_, what)| format!("{}: {what}", app.app))
        .collect()
    }
}
