//! Spreads a long pass over time, so that it does not compete with requests.

use std::time::Duration;

use tokio::time::Instant;

/// Chunks that a pass looks up before it starts to pause.
const UNPACED_CHUNKS_MAX: usize = 50_000;
/// Beyond that, it pauses this many times as long as it works.
const PAUSE_FACTOR: u32 = 19;
/// Shorter pauses are added up.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// One pause of a pass, and so the longest that it delays a repair.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Of a wait for a bucket's holders, only this much counts as work.
const COUNTED_WAIT_MAX: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Duty {
    chunks: usize,
    /// The end of the last pause. `None` while the pass runs at full speed.
    resumed: Option<Instant>,
    paused: Duration,
    /// The part of its waits that is not work.
    waited: Duration,
    has_leftovers: bool,
    /// No repair was waiting when the scan or the sweep began.
    is_routine: bool,
}

/// What waits for a pass.
#[derive(Clone, Copy)]
pub(super) struct Pressure {
    pub(super) needs_repair: bool,
    /// Garbage could soon leave writers and repairs no room.
    pub(super) needs_room: bool,
}

impl Duty {
    /// Begins the scan or the sweep.
    pub(super) const fn begin(&mut self, needs_repair: bool) {
        self.is_routine = !needs_repair;
    }

    pub(super) const fn count(&mut self, chunks: usize) {
        self.chunks += chunks;
    }

    /// Notes work that has to be tried again soon, although the copy is complete.
    pub(super) const fn leave_over(&mut self) {
        self.has_leftovers = true;
    }

    pub(super) const fn has_leftovers(&self) -> bool {
        self.has_leftovers
    }

    /// Runs a step that can wait for minutes, such as behind the repair of a segment.
    pub(super) async fn wait<T>(&mut self, step: impl Future<Output = T>) -> T {
        let began = Instant::now();
        let output = step.await;
        self.count_wait(began.elapsed());
        output
    }

    fn count_wait(&mut self, time: Duration) {
        self.waited += time.saturating_sub(COUNTED_WAIT_MAX);
    }

    /// The least time until the next routine pass, so that constant deletions do not keep a node scanning.
    pub(super) fn rest(&self, elapsed: Duration) -> Duration {
        (elapsed.saturating_sub(self.paused + self.waited) * (PAUSE_FACTOR + 1)).saturating_sub(self.paused)
    }

    /// Whether to stop for a repair, which only a new pass can make. That pass does not give way in turn.
    pub(super) const fn scan_gives_way(&self, needs_repair: bool) -> bool {
        self.is_routine && needs_repair && self.chunks > UNPACED_CHUNKS_MAX
    }

    /// Without room, stopping would hold up both the repair and the writers for a whole scan.
    pub(super) const fn sweep_gives_way(&self, pressure: Pressure) -> bool {
        self.scan_gives_way(pressure.needs_repair) && !pressure.needs_room
    }

    /// Sleeps in proportion to all that the pass has done since it last slept.
    pub(super) async fn pause(&mut self, pressure: Pressure) {
        if let Some(pause) = self.pause_at(Instant::now(), pressure) {
            tokio::time::sleep(pause).await;
            // A late timer is not work.
            self.resumed = Some(Instant::now());
        }
    }

    fn pause_at(&mut self, now: Instant, pressure: Pressure) -> Option<Duration> {
        if pressure.needs_repair || pressure.needs_room || self.chunks <= UNPACED_CHUNKS_MAX {
            self.resumed = None;
            return None;
        }
        let pause = ((now - *self.resumed.get_or_insert(now)) * PAUSE_FACTOR).min(PAUSE_MAX);
        if pause < PAUSE_MIN {
            return None;
        }
        self.paused += pause;
        self.resumed = Some(now + pause);
        Some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: Pressure = Pressure { needs_repair: false, needs_room: false };
    const REPAIR: Pressure = Pressure { needs_repair: true, ..NONE };
    const ROOM: Pressure = Pressure { needs_room: true, ..NONE };
    const BOTH: Pressure = Pressure { needs_repair: true, needs_room: true };

    #[test]
    fn only_a_long_pass_that_nothing_waits_for_pauses() {
        let (mut duty, mut now) = (Duty::default(), Instant::now());
        for (chunks, work_ms, pressure, pause_ms) in [
            (UNPACED_CHUNKS_MAX, 9_000, NONE, 0),
            (1, 50, NONE, 0),
            (1, 1, NONE, 0),
            (0, 1, NONE, 38),
            (1, 500, NONE, 1_000),
            (1, 50, REPAIR, 0),
            (1, 50, NONE, 0),
            (1, 50, ROOM, 0),
        ] {
            duty.count(chunks);
            now += Duration::from_millis(work_ms);
            let pause = duty.pause_at(now, pressure).unwrap_or_default();
            assert_eq!(pause.as_millis(), pause_ms);
            now += pause;
        }
        assert_eq!(duty.paused, Duration::from_millis(1_038));
    }

    #[test]
    fn a_long_wait_for_the_holders_earns_no_long_rest() {
        let mut duty = Duty::default();
        assert_eq!(duty.rest(Duration::from_secs(1)), Duration::from_secs(20));
        duty.count_wait(Duration::from_mins(2));
        assert_eq!(duty.rest(Duration::from_secs(121)), Duration::from_secs(25));
    }

    #[test]
    fn only_a_long_routine_sweep_with_room_gives_way_to_a_repair() {
        const LONG: usize = UNPACED_CHUNKS_MAX + 1;
        for (row, (chunks, began_with_repair, pressure, gives_way)) in [
            (LONG, false, REPAIR, true),
            (LONG, false, BOTH, false),
            (LONG, false, NONE, false),
            (LONG, true, REPAIR, false),
            (LONG - 1, false, REPAIR, false),
        ]
        .into_iter()
        .enumerate()
        {
            let mut duty = Duty::default();
            duty.count(chunks);
            duty.begin(began_with_repair);
            assert_eq!(duty.sweep_gives_way(pressure), gives_way, "row {row}");
        }
    }
}
