//! When an app served its writer, and when `status` called it healthy although it did not.
use std::{
    ops::Range,
    time::{Duration, Instant},
};

#[derive(Clone, Debug)]
pub(crate) struct History {
    /// The writer's rest between writes, which is no outage.
    interval: Duration,
    /// Time without service before this is excused.
    owed_from: Instant,
    /// From request to acknowledgement, in the order of the acknowledgements.
    served: Vec<Range<Instant>>,
    /// From the start to the end of each `status` that said "healthy" while writes failed.
    pub(crate) called_healthy: Vec<Range<Instant>>,
    pub(crate) last_error: Option<String>,
}

impl History {
    pub(crate) fn new(began: Instant, interval: Duration) -> Self {
        Self { interval, owed_from: began, served: Vec::new(), called_healthy: Vec::new(), last_error: None }
    }

    pub(crate) fn record(&mut self, write: Range<Instant>) {
        self.served.push(write);
    }

    /// Ends a period in which the app was allowed to be down.
    pub(crate) fn excuse_until(&mut self, time: Instant) {
        self.owed_from = time;
    }

    pub(crate) fn acknowledged_writes(&self) -> usize {
        self.served.len()
    }

    /// Whether a write that was sent after this time has succeeded.
    pub(crate) fn has_served_since(&self, time: Instant) -> bool {
        self.served.iter().rev().take_while(|write| write.end >= time).any(|write| write.start >= time)
    }

    /// The time without an acknowledgement around `time`. It ends at `now` if none has followed.
    pub(crate) fn silence_around(&self, time: Instant, now: Instant) -> Range<Instant> {
        let next = self.served.partition_point(|write| write.end <= time);
        let start = self.served[..next].last().map_or(self.owed_from, |write| write.end);
        start..self.served.get(next).map_or(now, |write| write.end)
    }

    /// The longest pause that reaches into the window, with its part before the window.
    pub(crate) fn longest_pause(&self, window: &Range<Instant>) -> Duration {
        let silence = self.longest_silence(window);
        silence.end.saturating_duration_since(silence.start).saturating_sub(self.interval)
    }

    /// The same, with the writer's rest before it.
    pub(crate) fn longest_silence(&self, window: &Range<Instant>) -> Range<Instant> {
        let acknowledgements = self.served.iter().map(|write| write.end).filter(|time| window.contains(time));
        let silences = [window.start].into_iter().chain(acknowledgements).map(|at| self.silence_around(at, window.end));
        let owed = silences.map(|silence| silence.start.max(self.owed_from)..silence.end);
        owed.max_by_key(|silence| silence.end.saturating_duration_since(silence.start)).expect("there is a first one")
    }

    pub(crate) fn latencies(&self, window: &Range<Instant>) -> Vec<Duration> {
        self.served.iter().filter(|write| window.contains(&write.start)).map(|write| write.end - write.start).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_the_time_between_acknowledgements_without_the_writers_rest() {
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        for (story, acknowledged, excused_until, window, pause) in [
            ("steady", &[1, 2, 3, 4][..], 0, 0..4, 0),
            ("a pause within", &[1, 2, 9, 10], 0, 0..10, 6),
            ("a pause that goes on", &[1, 2], 0, 0..20, 17),
            ("never served", &[], 0, 5..20, 19),
            ("a pause that began earlier", &[1, 9, 10], 0, 8..10, 7),
            ("a pause that ended earlier", &[1, 9, 10, 11], 0, 10..11, 0),
            ("an excused pause", &[1, 30, 31], 27, 0..31, 2),
        ] {
            let mut history = History::new(began, Duration::from_secs(1));
            for second in acknowledged {
                history.record(at(*second)..at(*second));
            }
            history.excuse_until(at(excused_until));
            assert_eq!(history.longest_pause(&(at(window.start)..at(window.end))).as_secs(), pause, "{story}");
        }
    }

    #[test]
    fn a_write_that_was_sent_before_a_fault_shows_no_recovery() {
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut history = History::new(began, Duration::ZERO);
        history.record(at(1)..at(3));
        assert!(history.has_served_since(at(1)));
        assert!(!history.has_served_since(at(2)));
    }
}
