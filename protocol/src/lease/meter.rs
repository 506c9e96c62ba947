//! Measures an instance's concurrency, in the daemon and in the simulator.

use std::time::Duration;

use crate::time::Instant;

/// The time-weighted mean of requests in flight. An idle instance is not sampled.
#[derive(Clone, Debug, Default)]
pub struct Meter {
    in_flight: u32,
    /// The start of the current sample.
    since: Option<Instant>,
    changed: Instant,
    request_nanos: u128,
    was_used: bool,
}

impl Meter {
    /// The interval between samples.
    pub const EVERY: Duration = Duration::from_millis(500);
    /// The lowest sample of an instance that has had a request.
    pub const IN_USE: u32 = 1;

    /// Counts a request. On `true`, report [`Self::IN_USE`] at once, and then each sample up to the first 0.
    pub fn begin(&mut self, now: Instant) -> bool {
        self.advance(now);
        (self.in_flight, self.was_used) = (self.in_flight.saturating_add(1), true);
        let was_idle = self.since.is_none();
        self.since.get_or_insert(now);
        was_idle
    }

    pub fn end(&mut self, now: Instant) {
        self.advance(now);
        self.in_flight = self.in_flight.saturating_sub(1);
    }

    /// Thousandths of a request, since the last sample.
    pub fn sample(&mut self, now: Instant) -> u32 {
        self.advance(now);
        let was_used = std::mem::replace(&mut self.was_used, self.in_flight > 0);
        let Some(since) = self.since.take().filter(|_| was_used) else { return 0 };
        self.since = Some(now);
        let mean = std::mem::take(&mut self.request_nanos) * 1_000 / now.since(since).as_nanos().max(1);
        u32::try_from(mean).unwrap_or(u32::MAX).max(Self::IN_USE)
    }

    /// Whether the last sample was 0, and no request has come since.
    #[must_use]
    pub const fn is_idle(&self) -> bool {
        self.since.is_none()
    }

    fn advance(&mut self, now: Instant) {
        self.request_nanos += u128::from(self.in_flight) * now.since(self.changed).as_nanos();
        self.changed = now;
    }
}
