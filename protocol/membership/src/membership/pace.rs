//! How much work others can make this node do. A driver's quotas count what comes in; but a beat goes on to all neighbours, and a question
//! of a hundred bytes has megabytes for its answer.
use std::time::Duration;

use bocage_base::time::Instant;

/// Work may run so far ahead of its pace.
const BURST: Duration = Duration::from_secs(4);

/// A leaky bucket: until when the work that was done would have lasted, at its pace.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pace(Instant);

impl Pace {
    /// Whether there is room for more work now. If so, it counts for so long.
    pub(super) fn admits(&mut self, now: Instant, takes: Duration) -> bool {
        let has_room = self.0.since(now) < BURST;
        if has_room {
            self.0 = self.0.max(now) + takes;
        }
        has_room
    }

    /// What was admitted takes so much longer.
    pub(super) fn add(&mut self, takes: Duration) {
        self.0 = self.0 + takes;
    }
}
