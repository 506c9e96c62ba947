//! What this node has seen of one instance's starts and requests.

use std::time::{Duration, Instant};

use bocage_protocol::cell::rollout::{Observation, Revision, Severity, Trouble};

/// A shorter start is not reported.
const SLOW_START: Duration = Duration::from_secs(3);
/// An instance is failing once this many requests have arrived without a good response to any.
const UNANSWERED_MAX: u32 = 3;
/// They must span this time, so that a burst of long polls does not count.
const UNANSWERED_SPAN: Duration = Duration::from_secs(5);
/// Without further requests, failures are forgotten after this time.
const FORGET_AFTER: Duration = Duration::from_mins(1);

#[derive(Default)]
pub(super) struct Vitals {
    started: Option<Revision>,
    starting: Option<(Revision, Instant)>,
    unanswered: Option<Streak>,
}

/// The arrivals since the last response below 500. Counting those, and not errors, includes requests that hang.
struct Streak {
    first: Instant,
    last: Instant,
    count: u32,
}

impl Vitals {
    pub(super) fn begin_start(&mut self, revision: Revision) {
        self.starting = Some((revision, Instant::now()));
    }

    pub(super) fn end_start(&mut self, has_started: bool) {
        if let Some((revision, _)) = self.starting.take().filter(|_| has_started) {
            self.started = Some(revision);
        }
    }

    pub(super) fn request(&mut self, now: Instant) {
        self.unanswered.take_if(|it| now - it.last > FORGET_AFTER);
        let streak = self.unanswered.get_or_insert(Streak { first: now, last: now, count: 0 });
        (streak.last, streak.count) = (now, streak.count.saturating_add(1));
    }

    /// A request succeeded, or another process serves from now on.
    pub(super) fn recover(&mut self) {
        self.unanswered = None;
    }

    pub(super) fn observation(&self, now: Instant) -> Observation {
        let is_failing = self.unanswered.as_ref().is_some_and(|it| {
            it.count >= UNANSWERED_MAX && it.last - it.first >= UNANSWERED_SPAN && now - it.last <= FORGET_AFTER
        });
        let mut seen = Observation::default();
        seen.started = self.started;
        seen.starting = self.starting.filter(|(_, since)| now - *since >= SLOW_START).map(|(revision, _)| revision);
        seen.trouble = is_failing
            .then(|| Trouble::new(Severity::Degraded, "all recent requests have failed or are still waiting"));
        seen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_run_of_unanswered_requests_is_trouble() {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        for (arrivals, now, expected) in [
            (&[0, 3, 5][..], 5, true),
            (&[0, 3, 5], 66, false),
            (&[0, 9], 30, false),
            (&[0, 0, 1, 1], 30, false),
            (&[0, 9, 100], 100, false),
        ] {
            let mut vitals = Vitals::default();
            for second in arrivals {
                vitals.request(at(*second));
            }
            assert_eq!(vitals.observation(at(now)).trouble.is_some(), expected, "{arrivals:?} at {now}");
            vitals.recover();
            assert_eq!(vitals.observation(at(now)).trouble, None);
        }
    }
}
