//! Sends a voter's report on the holders when it changes.

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use bocage_base::{id::NodeId, time::Instant};
use bocage_cell::cell::shards::{HolderFault, ShardReport, Shards};

use crate::{Action, Controller, Record as _, View, record::record};

const POLL: Duration = Duration::from_secs(2);
/// An unreachable holder is kept for as long as a copy of its shards would take at this rate.
const COPY_BYTES_PER_SECOND: u64 = 10 << 20;
const HOLDER_WAIT_MIN: Duration = Duration::from_secs(30);
/// The longest wait for an unreachable holder of shards. It covers a reboot.
const HOLDER_WAIT_MAX: Duration = Duration::from_mins(10);

record!(Shards, Shards::KEY, cbor);

/// The result of a voter's last check of the holders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Findings {
    pub slot_bytes: u64,
    /// The fewest shards that are available of any segment. `None` without segments.
    pub fewest: Option<u8>,
    /// A holder that has not been checked yet is left out.
    pub holders: BTreeMap<NodeId, Seen>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Seen {
    /// It has all the shards of its slot.
    Complete,
    /// It lacks shards that it is not known to have had.
    Filling,
    Faulty(HolderFault),
}

/// Runs on each voter of a bucket that has holders.
#[derive(Debug, Default)]
pub struct ShardReporter {
    /// By the holder's number.
    unreachable: BTreeMap<u64, Instant>,
}

impl Controller for ShardReporter {
    type Facts = Option<Findings>;
    type Task = Infallible;
    type Outcome = Infallible;

    fn step(&mut self, view: &View<'_>, findings: &Option<Findings>) -> Action<Infallible> {
        let (app, now) = (view.app, view.now.instant);
        let has_say = app.removed.is_none() && app.voters().any(|voter| voter == view.me);
        let Some(mut shards) = app.shards().filter(|it| has_say && !it.holders.is_empty()) else { return Action::Idle };
        let Some(findings) = findings else { return Action::Wait(POLL) };
        let known = shards.reports.get(&view.me).cloned().unwrap_or_default();
        let wait =
            Duration::from_secs(findings.slot_bytes / COPY_BYTES_PER_SECOND).clamp(HOLDER_WAIT_MIN, HOLDER_WAIT_MAX);

        let (mut report, unreachable) = (ShardReport::default(), std::mem::take(&mut self.unreachable));
        (report.serial, report.slot_bytes, report.fewest) = (known.serial, findings.slot_bytes, findings.fewest);
        report.released = (app.cold_after().is_none() && findings.fewest.is_none()).then_some(app.current);
        for holder in &shards.holders {
            let (number, before) = (holder.number, known.faults.get(&holder.number).copied());
            let fault = match findings.holders.get(&holder.at.node) {
                Some(Seen::Faulty(HolderFault::Unreachable)) => {
                    let since = *self.unreachable.entry(number).or_insert(*unreachable.get(&number).unwrap_or(&now));
                    before.max((now.since(since) >= wait).then_some(HolderFault::Unreachable))
                }
                Some(Seen::Faulty(fault)) => Some(*fault),
                Some(Seen::Complete) => {
                    report.complete.insert(number);
                    None
                }
                Some(Seen::Filling) => None,
                None => before,
            };
            // A node that has restarted no longer knows which shards the holder once had.
            let is_intact = report.complete.contains(&number);
            let lasting = before.filter(|it| *it >= HolderFault::Missing && !is_intact);
            report.faults.extend(fault.max(lasting).map(|fault| (number, fault)));
        }
        if report == known {
            return Action::Wait(POLL);
        }
        report.serial = known.serial.saturating_add(1);
        shards.reports.insert(view.me, report);
        Action::Write(shards.replacing(app))
    }

    fn finished(&mut self, outcome: Infallible) {
        match outcome {}
    }
}
