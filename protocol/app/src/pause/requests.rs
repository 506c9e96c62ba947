//! Repeats a node's requests until its cells show them, and renews them afterwards.

use std::{collections::BTreeMap, time::Duration};

use bocage_base::{
    id::{CellId, NodeId},
    time::Instant,
};
use bocage_cell::{
    cell::Description,
    internal::pause::{Pauses, Request, Stage},
};

/// The wait before a request that the cell does not show is sent again.
const REPEAT_AFTER: Duration = Duration::from_secs(2);
/// Three renewals in a row can fail before a claim lapses.
const RENEW_AFTER: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub(super) struct Requests {
    sent: BTreeMap<CellId, Sent>,
    pub(super) due: Vec<(CellId, Request)>,
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    stage: Option<Stage>,
    at: Instant,
    /// Of the first and of the last request for this stage.
    first_serial: u64,
    last_serial: u64,
}

impl Requests {
    /// Brings the node's claim in this cell to `stage`. Returns whether the cell has committed that.
    pub(super) fn ensure(
        &mut self,
        (now, me): (Instant, NodeId),
        app: &Description,
        stage: Option<Stage>,
        absence: Duration,
    ) -> bool {
        let pauses = Pauses::of(app);
        if stage.is_none() && pauses.stage_of(me).is_none() {
            self.sent.remove(&app.cell);
            return true;
        }
        let sent = self.sent.get(&app.cell).copied().filter(|sent| sent.stage == stage);
        let committed = pauses.claim_of(me).map_or(pauses.serial, |claim| claim.serial);
        let shows = |serial: u64| pauses.stage_of(me) == stage && committed >= serial;
        let is_due = sent.is_none_or(|sent| {
            if shows(sent.last_serial) {
                return now >= sent.at + RENEW_AFTER;
            }
            // Another node's request has taken the serial.
            pauses.serial >= sent.last_serial || now >= sent.at + REPEAT_AFTER
        });
        if is_due {
            let serial = pauses.serial.saturating_add(1);
            let first_serial = sent.map_or(serial, |sent| sent.first_serial);
            self.sent.insert(app.cell, Sent { stage, at: now, first_serial, last_serial: serial });
            self.due.push((app.cell, Request { serial, stage, absence }));
        }
        sent.is_some_and(|sent| shows(sent.first_serial))
    }

    /// Makes every request count as new.
    pub(super) fn forget(&mut self) {
        self.sent.clear();
    }
}
