//! A founding that is broken off may have reached too few of its founders. Nobody ever leads such a cell, so nobody can end it: whoever holds a
//! replica or a lease of it asks the founders, and lets go once too few are left for a majority (`docs/design/placement.md`).
use std::{
    collections::{BTreeSet, btree_map::Entry},
    sync::Arc,
    time::Duration,
};

use super::{Due, Leases, Output};
use crate::{
    cell::{Description, Message, Report},
    context::Context,
    id::{CellId, NodeId, RequestId},
    machine::Deadline,
    time::Now,
};

/// The answer to what a founder's node is asked: neither a person's survey nor a leader's bears this number.
pub(crate) const FOUNDER_ASKED: RequestId = RequestId(u64::MAX - 1);

/// No sponsor goes on telling founders for longer. One that starts later all the same lets go as this node did.
const FOUNDING_MAX: Duration = Duration::from_mins(1);
/// Founders are asked so often.
const ASK_EVERY: Duration = Duration::from_secs(10);

/// A cell of which this node has a part, and of which it knows no more than the genesis.
#[derive(Debug, Default)]
pub(super) struct Unborn {
    is_asked_about: bool,
    /// Founders that hold nothing of it. That stays true: a genesis founds once.
    empty: BTreeSet<NodeId>,
}

impl Leases {
    /// After each word of a cell.
    pub(super) fn watch_birth(&mut self, now: Now, cell: CellId, is_unborn: bool) {
        if !is_unborn {
            if self.unborn.remove(&cell).is_some() {
                self.agenda.set(Due::Founders(cell), None);
            }
        } else if let Entry::Vacant(first) = self.unborn.entry(cell) {
            first.insert(Unborn::default());
            self.ask_founders_after(now, cell, FOUNDING_MAX);
        }
    }

    fn ask_founders_after(&mut self, now: Now, cell: CellId, after: Duration) {
        let due = Deadline { at: now.instant + after, reason: "a cell has not begun" };
        self.agenda.set(Due::Founders(cell), Some(due));
    }

    pub(super) fn ask_founders(&mut self, now: Now, cell: CellId) {
        let me = self.identity.node();
        let (Some(unborn), Some(seen)) = (self.unborn.get_mut(&cell), self.cells.get(&cell)) else { return };
        unborn.is_asked_about = true;
        if !seen.local {
            unborn.empty.insert(me);
        }
        let context = Context::until(FOUNDER_ASKED, now.instant + ASK_EVERY).to_wire(now);
        for to in seen.told.read().voters().filter(|founder| *founder != me) {
            self.outbox.push(Output::Send { to, cell, message: Message::Survey { context } });
        }
        self.ask_founders_after(now, cell, ASK_EVERY);
        self.let_go_if_stillborn(now, cell);
    }

    /// A node says what it holds.
    pub(super) fn founder_answered(&mut self, now: Now, from: NodeId, cell: CellId, report: &Report) {
        let is_founder = self.description(cell).is_some_and(|it| it.voters().any(|founder| founder == from));
        let Some(unborn) = self.unborn.get_mut(&cell).filter(|unborn| unborn.is_asked_about) else { return };
        if is_founder && report.holding.is_none() {
            unborn.empty.insert(from);
            self.let_go_if_stillborn(now, cell);
        }
    }

    /// Who is silent counts as one who holds it: with him the cell may live, and need this vote.
    fn let_go_if_stillborn(&mut self, now: Now, cell: CellId) {
        let (Some(unborn), Some(genesis)) = (self.unborn.get(&cell), self.description(cell)) else { return };
        let may_hold = genesis.voters().filter(|founder| !unborn.empty.contains(founder)).count();
        if may_hold > genesis.voters().count() / 2 {
            return;
        }
        self.described(now, Arc::new(Description { leases: Vec::new(), ..Description::clone(&genesis) }), false);
        self.outbox.push(Output::Stillborn(cell));
    }
}
