//! Sends a member's data report when it changes in a way that matters.

use std::{convert::Infallible, time::Duration};

use bocage_base::time::Instant;
use bocage_cell::cell::data::{Data, DataBug, DataReport, DataState, FILLING_PERCENT, FULL_PERCENT};

use crate::{Action, Controller, Record as _, View, record::record};

const VOLUME_POLL: Duration = Duration::from_secs(1);
const BUCKET_POLL: Duration = Duration::from_secs(5);
/// A copy stays current through a lapse this short, such as an election or one unanswered query.
const LAPSE_MAX: Duration = Duration::from_secs(5);
const PROGRESS_EVERY: Duration = Duration::from_secs(10);
/// A volume has to shrink by this much below a threshold before it can cross it again.
const MARGIN_PERCENT: u8 = 3;
/// The stored size is reported when it has changed by this much, and by a quarter.
const DRIFT_BYTES: u64 = 64 << 20;
/// A bucket's measured size is reported at once when it has changed by this much, and by an eighth.
const OBJECT_DRIFT_BYTES: u64 = 1 << 20;
/// A smaller change waits this long after the last report, because each one starts new meters.
const OBJECT_BYTES_EVERY: Duration = Duration::from_mins(30);
/// The cell waits for an unreachable voter for as long as a copy would take at this rate.
const COPY_BYTES_PER_SECOND: u64 = 10 << 20;
/// The longest such wait. It covers a reboot.
const VOTER_WAIT_MAX: Duration = Duration::from_mins(10);

record!(Data, Data::KEY, cbor);

/// Runs on each member of an app with volumes, and of a bucket.
#[derive(Debug, Default)]
pub struct DataReporter {
    repair_delay: Option<Duration>,
    lapsed: Option<Instant>,
    sent: Option<Instant>,
}

impl DataReporter {
    /// For experiments: a fixed wait for an unreachable voter, whatever the size of the data.
    #[must_use]
    pub fn with_repair_delay(repair_delay: Option<Duration>) -> Self {
        Self { repair_delay, ..Self::default() }
    }

    /// What the cell should know, given what it knows.
    fn report(&mut self, seen: &DataReport, known: Option<&DataReport>, now: Instant) -> Option<DataReport> {
        if seen.state.is_broken() && DataBug::UnreportedFault.is_planted() {
            return None;
        }
        if seen.state == DataState::Current {
            self.lapsed = None;
        } else if !is_confirmed_fault(seen)
            && known.is_none_or(|it| it.state == DataState::Current)
            && now.since(*self.lapsed.get_or_insert(now)) < LAPSE_MAX
        {
            let mut report = known?.clone();
            report.writer_leads = seen.writer_leads;
            return Some(report);
        }
        let mut report = seen.clone();
        report.used_percent.retain(|volume, percent| {
            let before = known.and_then(|it| it.used_percent.get(volume)).copied().unwrap_or(0);
            if (level(*percent)..=level(percent.saturating_add(MARGIN_PERCENT))).contains(&level(before)) {
                *percent = before;
            }
            *percent >= FILLING_PERCENT && seen.state == DataState::Current
        });
        let copy_time = Duration::from_secs(seen.stored_bytes / COPY_BYTES_PER_SECOND);
        report.repair_delay = self.repair_delay.unwrap_or(copy_time.min(VOTER_WAIT_MAX));
        Some(report)
    }
}

impl Controller for DataReporter {
    /// Of this node's copy, as it is now.
    type Facts = Option<DataReport>;
    type Task = Infallible;
    type Outcome = Infallible;

    fn step(&mut self, view: &View<'_>, seen: &Option<DataReport>) -> Action<Infallible> {
        let (app, now) = (view.app, view.now.instant);
        let member = app.members.iter().rfind(|it| it.node == view.me).filter(|_| app.removed.is_none());
        let (Some(member), Some(mut data), Some(seen)) = (member, app.data(), seen) else { return Action::Idle };
        let wait = Action::Wait(if app.policy.has_volumes() { VOLUME_POLL } else { BUCKET_POLL });
        let known = data.of(member.replica);
        let Some(mut report) = self.report(seen, known, now) else { return wait };
        report.used_percent.retain(|name, _| app.policy.volumes.iter().any(|it| it.name == *name));
        let is_due = self.sent.is_none_or(|sent| now.since(sent) >= PROGRESS_EVERY);
        let is_size_due = self.sent.is_none_or(|sent| now.since(sent) >= OBJECT_BYTES_EVERY);
        let measured = seen.object_bytes.filter(|_| app.bucket_retention().is_some());
        report.object_bytes = size_to_report(known.and_then(|it| it.object_bytes), measured, is_size_due);
        if known.is_some_and(|known| !(has_changed(known, &report) || (is_due && has_drifted(known, &report)))) {
            return wait;
        }
        self.sent = Some(now);
        data.members.retain(|id, _| *id == member.replica);
        let own = data.members.entry(member.replica).or_default();
        (own.report, own.serial) = (report, own.serial.saturating_add(1));
        Action::Write(data.replacing(app))
    }

    fn finished(&mut self, outcome: Infallible) {
        match outcome {}
    }
}

/// A daemon names the process that does not answer only after it has waited for it.
fn is_confirmed_fault(seen: &DataReport) -> bool {
    seen.state.is_broken() || (seen.state == DataState::Unavailable && seen.problem.is_some())
}

fn size_to_report(known: Option<u64>, measured: Option<u64>, is_due: bool) -> Option<u64> {
    match known.zip(measured) {
        Some((old, new)) if !is_due && old.abs_diff(new) < OBJECT_DRIFT_BYTES.max(old / 8) => known,
        _ => measured.or(known),
    }
}

fn level(percent: u8) -> u8 {
    u8::from(percent >= FILLING_PERCENT) + u8::from(percent >= FULL_PERCENT)
}

fn has_changed(old: &DataReport, new: &DataReport) -> bool {
    let essence = |it: &DataReport| {
        let role = (it.votes, it.has_leader, it.writer_leads, it.position.map(|position| position.0));
        (it.state, role, it.problem.is_some(), it.snapshot_problem.is_some(), it.missing_chunks > 0)
    };
    essence(old) != essence(new) || old.used_percent != new.used_percent || old.object_bytes != new.object_bytes
}

fn has_drifted(old: &DataReport, new: &DataReport) -> bool {
    (new.state != DataState::Current && (old.position, old.copied_permille) != (new.position, new.copied_permille))
        || old.stored_bytes.abs_diff(new.stored_bytes) > DRIFT_BYTES.max(old.stored_bytes / 4)
        || old.newest_snapshot != new.newest_snapshot
}
