//! Which rows an app must have, and which it must not. A row whose last write got no answer is in neither set.
use std::collections::BTreeSet;

/// One write in this many deletes a row.
const DELETE_EVERY: u64 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Write {
    Insert(u64),
    Delete(u64),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    pub(crate) present: BTreeSet<u64>,
    pub(crate) deleted: BTreeSet<u64>,
    writes: u64,
}

impl Ledger {
    /// Chooses the next write, which may take effect from now on.
    pub(super) fn begin(&mut self) -> Write {
        self.writes += 1;
        // The newest row, so that old rows stay for the checks to find.
        if self.writes.is_multiple_of(DELETE_EVERY)
            && let Some(row) = self.present.pop_last()
        {
            return Write::Delete(row);
        }
        Write::Insert(self.writes)
    }

    pub(super) fn acknowledge(&mut self, write: Write) {
        match write {
            Write::Insert(row) => self.present.insert(row),
            Write::Delete(row) => self.deleted.insert(row),
        };
    }

    /// The app now has exactly these rows, so every other row that was ever written must stay away.
    pub(super) fn restore(&mut self, rows: BTreeSet<u64>) {
        self.deleted = (1..=self.writes).filter(|row| !rows.contains(row)).collect();
        self.present = rows;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_undecided_until_its_write_is_acknowledged() {
        let mut ledger = Ledger::default();
        for _ in 0..3 {
            let write = ledger.begin();
            ledger.acknowledge(write);
        }
        assert_eq!([ledger.begin(), ledger.begin()], [Write::Insert(4), Write::Delete(3)]);
        assert_eq!((&ledger.present, &ledger.deleted), (&[1, 2].into(), &[].into()));
        ledger.acknowledge(Write::Delete(3));
        assert_eq!(ledger.deleted, [3].into());
    }
}
