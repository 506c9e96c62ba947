//! What the clients of one app wait for it: from when one wants something until he has his answer or gives up, whether he writes or reads, and
//! whether or not there is an edge that he could ask. Times are in nanoseconds.
use std::{collections::BTreeSet, ops::Range};

/// Who has waited for longer takes the app for down.
pub(crate) const LATE_AFTER: u64 = 1_000_000_000;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    /// Since when, and who.
    open: BTreeSet<(u64, u32)>,
    /// When the last write was acknowledged.
    written_at: u64,
    silent_max: Option<u64>,
    /// Of those that are over.
    late: u64,
}

impl Waits {
    pub(crate) fn begin(&mut self, client: u32, at: u64) {
        self.open.insert((at, client));
    }

    /// A client who has waited so long does so no more. What lies outside of `measured` does not make him late.
    pub(crate) fn end(&mut self, client: u32, lasted: Range<u64>, measured: &Range<u64>) {
        self.silent_max = self.silent_max(lasted.end);
        self.open.remove(&(lasted.start, client));
        self.late = self.late.saturating_add(late_within(lasted, measured));
    }

    /// The app has acknowledged a write.
    pub(crate) fn written(&mut self, at: u64) {
        (self.silent_max, self.written_at) = (self.silent_max(at), at);
    }

    /// The longest time until `at` in which it acknowledged no write, and one client waited throughout. `None`: nobody has wanted anything.
    pub(crate) fn silent_max(&self, at: u64) -> Option<u64> {
        self.silent_max.max(self.open.first().map(|(since, _)| at - self.written_at.max(*since)))
    }

    /// How long clients had waited for more than [`LATE_AFTER`] within that time, summed over them; also those who still wait in its end.
    pub(crate) fn late(&self, measured: &Range<u64>) -> u64 {
        let open = self.open.iter().map(|(since, _)| late_within(*since..measured.end, measured));
        open.fold(self.late, u64::saturating_add)
    }
}

fn late_within(lasted: Range<u64>, measured: &Range<u64>) -> u64 {
    lasted.end.min(measured.end).saturating_sub((lasted.start + LATE_AFTER).max(measured.start))
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: u64 = 1_000_000_000;
    const ALL: Range<u64> = 0..100 * S;

    #[test]
    fn a_silence_is_as_long_as_the_oldest_wait_whoever_ends_it() {
        let mut waits = Waits::default();
        assert_eq!(waits.silent_max(S), None);
        waits.begin(0, 2 * S);
        waits.begin(1, 38 * S);
        waits.written(39 * S);
        waits.end(1, 38 * S..39 * S, &ALL);
        waits.end(0, 2 * S..40 * S, &ALL);
        assert_eq!(waits.silent_max(99 * S), Some(37 * S));
    }

    #[test]
    fn short_reads_that_overlap_are_no_silence() {
        let mut waits = Waits::default();
        waits.begin(0, 0);
        for (client, second) in (1..9).zip(1..) {
            waits.begin(client, second * S);
            waits.end(client - 1, (second - 1) * S..second * S, &ALL);
        }
        assert_eq!((waits.silent_max(8 * S), waits.late(&(0..8 * S))), (Some(S), 0));
    }

    #[test]
    fn only_what_is_late_while_it_is_measured_counts() {
        let (mut waits, measured) = (Waits::default(), 10 * S..20 * S);
        for (client, lasted) in [(0, 0..12 * S), (0, 13 * S..16 * S), (1, 18 * S..30 * S)] {
            waits.begin(client, lasted.start);
            waits.end(client, lasted, &measured);
        }
        waits.begin(2, 15 * S);
        assert_eq!(waits.late(&measured), (2 + 2 + 1 + 4) * S);
    }
}
