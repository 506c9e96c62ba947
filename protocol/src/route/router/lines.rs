//! A binding may put a cell with a replica here on another line. Anybody can say so, and a binding is said once in half a day: so the replica
//! asks those whom it names for the proof, or shows them its own, and again, ever more rarely, until it ends or the binding does.
use std::time::Duration;

use super::{Due, Output, Router};
use crate::{
    cell::{Line, Told},
    id::{CellId, NodeId},
    machine::Deadline,
    record::Order,
    time::Now,
};

/// Whoever a binding names as voters of another line, so many of them are spoken to.
const DOUBTED_VOTERS: usize = 3;
/// And again after so long, and then after twice as long each time.
const DOUBT_AGAIN: Duration = Duration::from_secs(1);
/// But after no longer than this.
const DOUBT_AGAIN_MAX: Duration = Duration::from_mins(1);

impl Router {
    /// A binding of this cell has come; or a replica, which may have joined a line that is known here to have ended.
    pub(super) fn doubt_line(&mut self, now: Now, cell: CellId) {
        self.doubts.remove(&cell);
        self.doubt_line_again(now, cell);
    }

    pub(super) fn doubt_line_again(&mut self, now: Now, cell: CellId) {
        let waited = self.doubts.remove(&cell);
        let Some((line, nodes)) = self.other_line(cell) else { return };
        self.outbox.push(Output::OtherLine { cell, line, nodes });
        let wait = waited.map_or(DOUBT_AGAIN, |waited| DOUBT_AGAIN_MAX.min(waited * 2));
        self.doubts.insert(cell, wait);
        self.agenda.set(Due::Doubt(cell), Some(Deadline { at: now.instant + wait, reason: "speak of another line" }));
    }

    /// Which one the bindings name, and who votes there.
    fn other_line(&self, cell: CellId) -> Option<(u64, Vec<NodeId>)> {
        let here = self.apps.get(&cell)?.local.as_ref().map(Told::read)?;
        let (Order { line: number, .. }, binding) = self.bindings.latest_of(cell, here.tenant)?;
        let is_other = Line { number, recovered: binding.recovered } != here.which_line();
        is_other.then(|| (number, binding.voters.iter().map(|(node, _)| *node).take(DOUBTED_VOTERS).collect()))
    }
}
