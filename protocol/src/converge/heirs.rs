//! To whom this node has left the converging stores of apps: a forwarding address for whoever was away meanwhile, knows nobody who
//! is a member now, and has writes that nobody else has.
use std::collections::{BTreeMap, BTreeSet};

use minicbor::{Decode, Encode};

use crate::{
    codec::{self, Blob},
    id::{CellId, NodeId},
    kept::{self, key_of},
    store::StoreOp,
    time::Timestamp,
};

const PREFIX: &[u8] = b"heirs/";
/// Apps remembered, each in 300 bytes at most. Of one more, the one that was left first is forgotten.
const APPS_MAX: usize = 4_096;

/// See the module.
#[derive(Debug)]
pub(super) struct Heirs(BTreeMap<CellId, KeptHeirs>);

/// Who took an app's converging stores over, and when.
#[derive(Clone, Debug, Encode, Decode)]
struct KeptHeirs {
    #[n(0)]
    nodes: BTreeSet<NodeId>,
    #[n(1)]
    at: Timestamp,
}

impl Heirs {
    /// As it was kept.
    pub(super) fn open(keyed: &BTreeMap<Blob, Blob>) -> Self {
        Self(kept::by_cell(keyed, PREFIX))
    }

    pub(super) fn of(&self, cell: CellId) -> Option<BTreeSet<NodeId>> {
        self.0.get(&cell).map(|kept| kept.nodes.clone())
    }

    /// What to write down for it.
    pub(super) fn remember(&mut self, cell: CellId, nodes: BTreeSet<NodeId>, at: Timestamp) -> Vec<StoreOp> {
        if nodes.is_empty() {
            return self.forget(cell).into_iter().collect();
        }
        let kept = KeptHeirs { nodes, at };
        let put = StoreOp::Put { key: key_of(PREFIX, cell), value: codec::encode(&kept) };
        self.0.insert(cell, kept);
        let is_full = self.0.len() > APPS_MAX;
        let oldest = is_full.then(|| self.0.iter().min_by_key(|(_, kept)| kept.at).map(|(cell, _)| *cell)).flatten();
        std::iter::once(put).chain(oldest.and_then(|cell| self.forget(cell))).collect()
    }

    fn forget(&mut self, cell: CellId) -> Option<StoreOp> {
        self.0.remove(&cell).map(|_| StoreOp::Delete { key: key_of(PREFIX, cell) })
    }
}
