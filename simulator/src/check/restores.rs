//! A restore in place replaces the volumes at most once, is done only if it has, and ends without its tenant.

use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::{
    cell::Description,
    id::CellId,
    internal::operation::{Operation, Phase},
};

/// The operations that have replaced each app's volumes.
#[derive(Debug, Default)]
pub(crate) struct Swaps(BTreeMap<CellId, BTreeSet<u64>>);

impl Swaps {
    /// Of the volumes' history. Each swap starts another.
    pub(crate) fn chain(&self, cell: CellId) -> u64 {
        self.0.get(&cell).map_or(0, BTreeSet::len) as u64
    }

    pub(crate) fn swap(&mut self, cell: CellId, operation: u64) -> Result<(), String> {
        let is_first = self.0.entry(cell).or_default().insert(operation);
        if is_first { Ok(()) } else { Err(format!("restore {operation} replaced the volumes twice")) }
    }

    pub(crate) fn observe(&self, app: &Description) -> Result<(), String> {
        let has_swapped = |id| self.0.get(&app.cell).is_some_and(|swaps| swaps.contains(&id));
        match Operation::of(app) {
            Some(Operation { id, phase: Phase::Done, .. }) if !has_swapped(id) => {
                Err(format!("restore {id} of {} is done without its data", app.app))
            }
            _ => Ok(()),
        }
    }
}

pub(crate) fn unfinished(app: &Description) -> Option<String> {
    let running = Operation::of(app).filter(|operation| operation.phase == Phase::Copying)?;
    Some(format!("restore {} of {} has not ended after {} attempts", running.id, app.app, running.attempts))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_restore_may_swap_once_and_starts_a_new_chain() {
        let (mut swaps, cell) = (Swaps::default(), CellId::default());
        for (operation, is_allowed, chain) in [(7, true, 1), (9, true, 2), (7, false, 2)] {
            assert_eq!((swaps.swap(cell, operation).is_ok(), swaps.chain(cell)), (is_allowed, chain), "{operation}");
        }
    }
}
