//! Keeps the state that a voter gave up in a conflict, or for an unconfirmed removal, so that its tenant can export it.

use super::{Cells, Output};
use crate::{
    cell::{Kept, Output as CellOutput, REMOVAL_GRACE},
    id::{CellId, WriteId},
    machine::Deadline,
    store::{SnapshotMeta, StoreOp, WriteBatch},
    time::Now,
};

pub(super) fn expiry(now: Now, kept: &Kept) -> Option<Deadline> {
    let left = (kept.set_aside()? + REMOVAL_GRACE).since(now.wall).min(REMOVAL_GRACE);
    Some(Deadline { at: now.instant + left, reason: "drop a state that was set aside" })
}

impl Cells {
    /// The first one of an epoch stays, or a second conflict could flush it.
    pub(super) fn keep_aside(&mut self, now: Now, cell: CellId) {
        let Some(state) = self.open.get_mut(&cell).and_then(|replica| replica.take_aside()) else { return };
        let Some(kept) = Kept::read(&state).filter(|it| !self.kept.contains_key(&it.line().cell)) else { return };
        let cell = kept.line().cell;
        let meta = SnapshotMeta { index: kept.line().index, term: 1, ..SnapshotMeta::default() };
        let batch = WriteBatch { ops: vec![StoreOp::Snapshot { cell, meta, state }] };
        self.outbox.push(Output::Of { cell, output: CellOutput::Persist { write: WriteId::default(), batch } });
        self.ended.set(cell, expiry(now, &kept));
        self.kept.insert(cell, kept);
    }
}
