//! Connects the search for holders of shards to the cells and the sponsor.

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
    pub(super) fn recruit(&mut self, now: Now, event: Event) {
        let cell = match event {
            Event::Changed(cell) => Some(cell),
            Event::Found(purpose, found) => self.recruiter.found(now, purpose, found.map(|it| *it)),
        };
        self.review_holders(now, cell);
    }

    pub(super) fn review_holders(&mut self, now: Now, cells: impl IntoIterator<Item = CellId>) {
        let me = self.identity.node();
        for cell in cells {
            let app = self.cells.description(cell);
            match self.recruiter.review(now, me, cell, app.as_deref()).zip(app) {
                Some((Step::Seek(goal), _)) => self.start(Context::until(RequestId::default(), now.instant), goal),
                Some((Step::Propose(appointment), app)) => self.propose_report(now, me, &app, appointment.action()),
                None => {}
            }
        }
    }
}
