//! Which apps' earlier metrics this node has yet to fetch. `history::samples` does that.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
};

use bocage_protocol::id::CellId;
use bocage_task::lock;

/// For each app with a sample since this daemon started: the first day to fetch, or `None` once that is done.
#[derive(Default)]
pub(crate) struct Backlog(Mutex<BTreeMap<CellId, Option<u64>>>);

impl Backlog {
    pub(crate) fn knows(&self, cell: CellId) -> bool {
        lock(&self.0).contains_key(&cell)
    }

    pub(crate) fn want(&self, cell: CellId, first_day: u64) {
        lock(&self.0).entry(cell).or_insert(Some(first_day));
    }

    pub(crate) fn wanted(&self) -> Vec<(CellId, u64)> {
        lock(&self.0).iter().filter_map(|(cell, first_day)| Some((*cell, (*first_day)?))).collect()
    }

    pub(crate) fn complete(&self, cell: CellId) {
        lock(&self.0).insert(cell, None);
    }

    pub(crate) fn keep_only(&self, hosted: &BTreeSet<CellId>) {
        lock(&self.0).retain(|cell, _| hosted.contains(cell));
    }
}
