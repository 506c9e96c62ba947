//! Replicas that are on disk only are read back when somebody needs them; what is for them waits here meanwhile, in order.
use std::collections::BTreeMap;

use super::{HandOver, Node};
use crate::{
    caller,
    cell::Told,
    cells,
    id::{CellId, ReadId},
    io::Output,
    lease,
    notice::Notice,
    property::{Properties, Rare, Witness},
    route,
    store::{CellBoot, DiskFault, Rot, StoreKey, StoreOp, WriteBatch},
    survey::Surveyor,
};

/// What waits, for all cells together. One more is not kept waiting: it finds no replica here, so a caller asks elsewhere and raft
/// repeats itself.
const WAITING_MAX: usize = 4_096;

/// Reads under way, and what waits for them.
#[derive(Debug, Default)]
pub(super) struct Loads {
    last: ReadId,
    under_way: BTreeMap<ReadId, CellId>,
    waiting: BTreeMap<CellId, Vec<HandOver>>,
    count: usize,
}

impl Properties for Loads {
    fn properties(&self, witness: &mut dyn Witness) {
        let is_read = |cell: &CellId| self.under_way.values().any(|other| other == cell);
        witness.always_each("a replica for which something waits is being read", self.waiting.keys(), is_read);
        witness.always(
            "all that waits is counted",
            self.count,
            self.waiting.values().map(Vec::len).sum::<usize>() == self.count,
        );
        witness.eventually("a replica is read back", &self.under_way);
        witness.sometimes(Rare::ReplicaRoused, !self.under_way.is_empty());
    }
}

impl Node {
    /// What the disk lost is said aloud and dropped, so that it is never written upon; the cells bring it back.
    pub(super) fn report_rot(&mut self, rot: Rot) {
        for cell in rot.cells {
            let reason = "the disk returned other bytes than were written".to_owned();
            self.outbox.push(Output::Notice(Notice::CellQuarantined { cell, reason }));
            let write = self.writes.number();
            self.outbox.push(Output::Persist { write, batch: WriteBatch { ops: vec![StoreOp::DropCell { cell }] } });
        }
    }

    /// The cell whose replica has to be read back before this is handed over.
    pub(super) fn waits_for(&self, hand_over: &HandOver) -> Option<CellId> {
        needed_by(hand_over).filter(|cell| self.cells.is_resting(*cell) && self.loads.count < WAITING_MAX)
    }

    pub(super) fn keep_waiting(&mut self, cell: CellId, hand_over: HandOver) {
        self.loads.count += 1;
        self.loads.waiting.entry(cell).or_default().push(hand_over);
        self.hand(HandOver::Cells(cells::Input::Rouse(cell)));
    }

    /// All who keep what a cell said last keep it so.
    pub(super) fn told(&mut self, cell: CellId, told: Told) {
        if matches!(told, Told::Folded(_)) {
            self.hand(HandOver::Caller(caller::Input::Rests(cell)));
        }
        self.hand(HandOver::Router(route::Input::Told { cell, told: told.clone() }));
        self.hand(HandOver::Leases(lease::Input::Told { cell, told }));
    }

    pub(super) fn load(&mut self, cell: CellId) {
        self.loads.last = ReadId(self.loads.last.0 + 1);
        let read = self.loads.last;
        self.loads.under_way.insert(read, cell);
        self.outbox.push(Output::Load { read, key: StoreKey::Cell(cell) });
    }

    pub(super) fn on_loaded(&mut self, read: ReadId, result: Result<Option<Box<CellBoot>>, DiskFault>) {
        let Some(cell) = self.loads.under_way.remove(&read) else { return };
        self.hand(HandOver::Cells(cells::Input::Loaded { cell, result }));
        for waited in self.loads.waiting.remove(&cell).unwrap_or_default() {
            self.loads.count -= 1;
            self.hand(waited);
        }
    }
}

/// The cell whose replica must be in memory for this.
fn needed_by(hand_over: &HandOver) -> Option<CellId> {
    match hand_over {
        HandOver::Cells(cells::Input::To { cell, .. } | cells::Input::Received { cell, .. })
        | HandOver::Look { cell, .. } => Some(*cell),
        // Who may sign a recovery stands in the state.
        HandOver::Surveyor(input) => Surveyor::concerns(input).and_then(|(cell, papers)| papers.map(|_| cell)),
        _ => None,
    }
}
