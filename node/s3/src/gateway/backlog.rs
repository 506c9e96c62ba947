//! When to move the cell's rows to the pages, and how much to slow writers that are faster than that.

use std::time::Duration;

/// New rows that start a flush. A bucket that never has this much stays in the cell, as older nodes expect.
const FLUSH_BYTES_MIN: u64 = 4 << 20;
/// The same after the first flush. A snapshot of the cell briefly takes several times its rows in memory.
const LATER_FLUSH_BYTES_MIN: u64 = 2 << 20;
/// The same close to the limit of the cell's rows.
const URGENT_FLUSH_BYTES_MIN: u64 = 256 << 10;
/// New rows beyond which writes are delayed while flushes succeed.
const UNDELAYED_BYTES_MAX: u64 = 4 << 20;
/// The same after a failure. Beyond it, pages no longer wait for a voter that has failed to store them.
const BACKLOG_BYTES_MAX: u64 = 12 << 20;
/// For each MiB beyond that.
const DELAY_PER_MIB: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Default)]
pub(super) struct Backlog {
    /// The cell's rows at this gateway's last commit.
    bytes: u64,
    /// What the last flush had to leave there, such as locked versions and open uploads.
    resident: u64,
    /// The least that this gateway has seen there, but at least `resident`. Rows that it found delay no write.
    floor: Option<u64>,
    is_flushing: bool,
    has_flushed: bool,
    has_failed: bool,
    /// The current flush does not wait for every voter.
    pub(super) accepts_quorum: bool,
}

impl Backlog {
    pub(super) fn observe(&mut self, bytes: u64) {
        (self.bytes, self.resident) = (bytes, self.resident.min(bytes));
        self.floor = Some(self.floor.unwrap_or(bytes).min(bytes));
    }

    pub(super) const fn begin_flush(&mut self) {
        (self.is_flushing, self.accepts_quorum) = (true, self.has_failed && self.new_bytes() >= BACKLOG_BYTES_MAX);
    }

    /// `resident` is `None` after a failure.
    pub(super) fn end_flush(&mut self, resident: Option<u64>) {
        (self.is_flushing, self.has_failed) = (false, resident.is_none());
        self.has_flushed |= resident.is_some();
        self.resident = resident.unwrap_or(self.resident);
        self.floor = self.floor.max(resident);
    }

    /// A flush reads the resident rows too, so the more there are, the rarer it is.
    pub(super) fn is_due(&self, limit: u64) -> bool {
        let room = limit.saturating_sub(self.resident) / 2;
        let least = if self.has_flushed { LATER_FLUSH_BYTES_MIN } else { FLUSH_BYTES_MIN };
        self.new_bytes() >= (self.resident / 4).max(least).min(room).max(URGENT_FLUSH_BYTES_MIN)
    }

    /// Whether locks that have expired since could have made enough rows movable.
    pub(super) const fn has_many_residents(&self) -> bool {
        self.resident >= FLUSH_BYTES_MIN
    }

    /// Whether a full cell will have room again by itself.
    pub(super) const fn is_draining(&self) -> bool {
        self.is_flushing && !self.has_failed
    }

    pub(super) fn delay(&self) -> Duration {
        let allowed = if self.has_failed { BACKLOG_BYTES_MAX } else { UNDELAYED_BYTES_MAX.max(self.resident / 4) };
        let excess = self.bytes.saturating_sub(self.floor.unwrap_or(0)).saturating_sub(allowed);
        DELAY_PER_MIB * if self.is_flushing { u32::try_from(excess >> 20).unwrap_or(0) } else { 0 }
    }

    const fn new_bytes(&self) -> u64 {
        self.bytes.saturating_sub(self.resident)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn after_flush(resident: Option<u64>, bytes: u64) -> Backlog {
        let mut backlog = Backlog::default();
        backlog.observe(0);
        backlog.end_flush(resident);
        backlog.observe(bytes);
        backlog.begin_flush();
        backlog
    }

    #[test]
    fn a_flush_is_due_before_the_limit_however_much_is_resident() {
        assert_eq!([3, 4].map(|it| after_flush(None, it * MIB).is_due(60 * MIB)), [false, true]);
        for (resident, not_yet, due) in [(0, 1, 2), (32, 39, 40), (56, 57, 58)] {
            let is_due = |bytes| after_flush(Some(resident * MIB), bytes * MIB).is_due(60 * MIB);
            assert_eq!([not_yet, due].map(is_due), [false, true], "{resident} MiB resident");
        }
    }

    #[test]
    fn only_new_rows_that_a_flush_is_moving_delay_writes() {
        assert_eq!(after_flush(Some(0), 4 * MIB).delay(), Duration::ZERO);
        assert_eq!(after_flush(Some(0), 6 * MIB).delay(), DELAY_PER_MIB * 2);
        assert_eq!(after_flush(None, 14 * MIB).delay(), DELAY_PER_MIB * 2);
        assert_eq!(after_flush(Some(40 * MIB), 50 * MIB).delay(), Duration::ZERO);
        assert_eq!(Backlog { is_flushing: false, ..after_flush(None, 50 * MIB) }.delay(), Duration::ZERO);
        let mut migrating = Backlog { is_flushing: true, ..Backlog::default() };
        migrating.observe(59 * MIB);
        assert_eq!(migrating.delay(), Duration::ZERO);
    }

    #[test]
    fn a_failing_voter_holds_up_only_a_small_backlog() {
        let cases = [(Some(0), 50), (None, 11), (None, 12)];
        assert_eq!(cases.map(|(last, mib)| after_flush(last, mib * MIB).accepts_quorum), [false, false, true]);
    }
}
