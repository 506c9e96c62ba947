//! Connects the searches for holders of shards and for remote caches to the cells and the sponsor.

use super::Node;
use crate::{
    cell::{Candidate, Grant},
    context::Context,
    id::{CellId, RequestId},
    identity::Signed,
    recruit::Step,
    time::Now,
};

#[derive(Debug)]
pub(super) enum Event {
    Changed(CellId),
    Found(CellId, Option<Box<(Candidate, Signed<Grant>)>>),
}

impl Node {
    /// Whether a search with this purpose is for a holder of shards or a remote cache.
    pub(super) fn recruits_for(&self, purpose: CellId) -> bool {
        self.recruiter.asker(purpose).is_some() || self.cache_recruiter.asker(purpose).is_some()
    }

    pub(super) fn recruit(&mut self, now: Now, event: Event) {
        let cell = match event {
            Event::Changed(cell) => Some(cell),
            Event::Found(purpose, found) if let Some((cell, country)) = self.cache_recruiter.asker(purpose) => {
                let report = self.cache_recruiter.found(now, (cell, country), found.map(|it| *it));
                if let Some((report, app)) = report.zip(self.cells.description(cell)) {
                    self.propose_report(now, self.identity.node(), &app, report.action());
                }
                Some(cell)
            }
            Event::Found(purpose, found) => self.recruiter.found(now, purpose, found.map(|it| *it)),
        };
        self.review_holders(now, cell);
    }

    pub(super) fn review_holders(&mut self, now: Now, cells: impl IntoIterator<Item = CellId>) {
        let me = self.identity.node();
        for cell in cells {
            let app = self.cells.description(cell);
            for goal in self.cache_recruiter.review(now, me, cell, app.as_deref()) {
                self.start(Context::until(RequestId::default(), now.instant), goal);
            }
            match self.recruiter.review(now, me, cell, app.as_deref()).zip(app) {
                Some((Step::Seek(goal), _)) => self.start(Context::until(RequestId::default(), now.instant), goal),
                Some((Step::Propose(appointment), app)) => self.propose_report(now, me, &app, appointment.action()),
                None => {}
            }
        }
    }
}
