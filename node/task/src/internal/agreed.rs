//! The time by which this process dates and deletes data, so that one wrong clock does neither.
//!
//! The daemon passes on what its peers' clocks show, and the monotonic clock carries that forward. A step of the wall
//! clock between two readings therefore has no effect. See `docs/design/time.md`.

use std::{
    sync::{Mutex, OnceLock},
    time::{Duration, Instant, UNIX_EPOCH},
};

use crate::lock;

/// Clocks that differ by no more than this agree. A reading is late by the time that it took to arrive.
pub const TOLERANCE_MS: u64 = 30_000;

static OWN_CLOCK: OnceLock<fn() -> Duration> = OnceLock::new();
static PEERS: Mutex<Peers> = Mutex::new(Peers::Absent);

/// What the clocks of a node's peers show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    pub time_ms: u64,
    /// Whether they outvote this node. One peer does not, because either clock could be the wrong one.
    pub is_majority: bool,
}

#[derive(Clone, Copy, Debug)]
enum Peers {
    /// This process is no part of a node.
    Absent,
    Awaited,
    Read(Reading, Instant),
}

/// The time with which to date new data: this machine's, unless a majority of clocks contradicts it.
#[must_use]
pub fn now_ms() -> u64 {
    let peers = *lock(&PEERS);
    peers.now_ms(own_ms(), Instant::now())
}

/// The latest time that has passed by this machine's clock and by its peers'. Use it to delete or unlock by age.
///
/// It is zero from [`await_peers`] until the first [`confirm`].
#[must_use]
pub fn passed_ms() -> u64 {
    let peers = *lock(&PEERS);
    peers.passed_ms(own_ms(), Instant::now())
}

/// How long ago `time` was by [`passed_ms`].
#[must_use]
pub fn age(time: std::time::SystemTime) -> Duration {
    Duration::from_millis(passed_ms()).saturating_sub(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// The last reading, carried forward to the present.
#[must_use]
pub fn reading() -> Option<Reading> {
    lock(&PEERS).reading(Instant::now())
}

/// Makes this process part of a node, so that nothing expires before its peers have been heard.
pub fn await_peers() {
    let mut peers = lock(&PEERS);
    if matches!(*peers, Peers::Absent) {
        *peers = Peers::Awaited;
    }
}

pub fn confirm(reading: Reading) {
    let mut peers = lock(&PEERS);
    *peers = peers.after(reading, Instant::now());
}

/// Replaces the system's wall clock, for the injection of faults.
pub fn use_clock(clock: fn() -> Duration) {
    OWN_CLOCK.get_or_init(|| clock);
}

fn own_ms() -> u64 {
    millis(OWN_CLOCK.get().map_or_else(|| UNIX_EPOCH.elapsed().unwrap_or_default(), |clock| clock()))
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

impl Peers {
    fn reading(self, now: Instant) -> Option<Reading> {
        let Self::Read(reading, taken) = self else { return None };
        let elapsed_ms = millis(now.saturating_duration_since(taken));
        Some(Reading { time_ms: reading.time_ms.saturating_add(elapsed_ms), ..reading })
    }

    fn now_ms(self, own_ms: u64, now: Instant) -> u64 {
        match self.reading(now) {
            Some(peers) if peers.is_majority && peers.time_ms.abs_diff(own_ms) > TOLERANCE_MS => peers.time_ms,
            _ => own_ms,
        }
    }

    fn passed_ms(self, own_ms: u64, now: Instant) -> u64 {
        match (self, self.reading(now)) {
            (_, Some(peers)) => own_ms.min(peers.time_ms.saturating_add(TOLERANCE_MS)),
            (Self::Absent, None) => own_ms,
            (_, None) => 0,
        }
    }

    /// The last peer that is left of a majority still speaks for it.
    fn after(self, mut new: Reading, now: Instant) -> Self {
        if let Some(old) = self.reading(now) {
            new.is_majority |= old.is_majority && old.time_ms.abs_diff(new.time_ms) <= TOLERANCE_MS;
        }
        Self::Read(new, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400_000;
    const TRUE: u64 = 1_000 * DAY;
    const AHEAD: u64 = TRUE + 40 * DAY;
    const BEHIND: u64 = TRUE - 40 * DAY;

    #[test]
    fn one_wrong_clock_neither_dates_nor_expires_anything() {
        let now = Instant::now();
        let read = |time_ms, is_majority| Peers::Read(Reading { time_ms, is_majority }, now);
        let cases = [
            ("all agree", read(TRUE - 900, true), TRUE, TRUE, TRUE),
            ("this one is ahead", read(TRUE, true), AHEAD, TRUE, TRUE + TOLERANCE_MS),
            ("this one is behind", read(TRUE, true), BEHIND, TRUE, BEHIND),
            ("ahead of the only peer", read(TRUE, false), AHEAD, AHEAD, TRUE + TOLERANCE_MS),
            ("the only peer is ahead", read(AHEAD, false), TRUE, TRUE, TRUE),
            ("all peers are ahead", read(AHEAD, true), TRUE, AHEAD, TRUE),
            ("no peer has been heard", Peers::Awaited, AHEAD, AHEAD, 0),
            ("outside a node", Peers::Absent, TRUE, TRUE, TRUE),
        ];
        for (case, peers, own_ms, now_ms, passed_ms) in cases {
            assert_eq!((peers.now_ms(own_ms, now), peers.passed_ms(own_ms, now)), (now_ms, passed_ms), "{case}");
        }
    }

    #[test]
    fn a_reading_follows_the_monotonic_clock_while_peers_are_away() {
        let start = Instant::now();
        let week_later = start + Duration::from_hours(7 * 24);
        let peers = Peers::Awaited.after(Reading { time_ms: TRUE, is_majority: true }, start);
        assert_eq!(peers.passed_ms(TRUE + 7 * DAY, week_later), TRUE + 7 * DAY);
        assert_eq!(peers.now_ms(AHEAD, week_later), TRUE + 7 * DAY);

        for (time_ms, is_majority) in [(TRUE + 7 * DAY, true), (AHEAD, false)] {
            let last_peer = peers.after(Reading { time_ms, is_majority: false }, week_later);
            assert_eq!(last_peer.reading(week_later), Some(Reading { time_ms, is_majority }));
        }
    }
}
