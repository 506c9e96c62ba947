//! The entries of an app's access log that wait to be written.

pub use bocage_api::visits::{VISITS_PAGE_MAX, Visit};

/// An app's entries that wait for the write once a second. Further requests are only counted.
const PENDING_MAX: usize = 1_000;

/// An app's entries that are not on disk yet.
#[derive(Default)]
pub(super) struct Pending {
    visits: Vec<Visit>,
    last_id: u64,
}

impl Pending {
    /// Counts a request that would not be logged anyway, which saves making its entry.
    pub(super) fn skip_if_full(&mut self) -> bool {
        self.visits.get_mut(PENDING_MAX - 1).map(|last| last.skipped += 1).is_some()
    }

    /// Returns whether it is the first since the last write.
    pub(super) fn push(&mut self, mut visit: Visit) -> bool {
        if self.skip_if_full() {
            return false;
        }
        self.last_id = (self.last_id + 1).max(visit.at.saturating_mul(1_000));
        visit.id = self.last_id;
        self.visits.push(visit);
        self.visits.len() == 1
    }

    pub(super) fn take(&mut self) -> Vec<Visit> {
        std::mem::take(&mut self.visits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted_but_not_kept() {
        let mut pending = Pending::default();
        assert_eq!((0..1_500).filter(|_| pending.push(Visit::default())).count(), 1);
        let visits = pending.take();
        assert_eq!((visits.len(), visits[999].id, visits[999].skipped), (1_000, 1_000, 500));
    }
}
