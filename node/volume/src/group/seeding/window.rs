//! Limits the pieces in flight to a little over the link's bandwidth-delay product, as BBR does. That fills the link,
//! and keeps short the queue in which commits wait behind the copy.
use std::{collections::VecDeque, time::Duration};

use super::WINDOW_PIECES_MAX;

const PIECES_MIN: usize = 2;
const PIECES_AT_FIRST: usize = 8;
/// The queue that the copy may build, in addition to a quarter of the round trip.
const QUEUE: Duration = Duration::from_millis(25);
/// A measured rate counts for this long.
const MEMORY: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Window {
    /// When each piece in flight was sent, and how many were in flight with it.
    flight: VecDeque<(Duration, usize)>,
    round_trip: Option<Duration>,
    /// When it was measured, and the time per piece. Both ascend, so the first is the best recent rate.
    rates: VecDeque<(Duration, Duration)>,
}

impl Window {
    pub(super) fn in_flight(&self) -> usize {
        self.flight.len()
    }

    pub(super) fn is_open(&self) -> bool {
        let size = self.round_trip.zip(self.rates.front()).map_or(PIECES_AT_FIRST, |(round_trip, (_, per_piece))| {
            let pieces = (round_trip + round_trip / 4 + QUEUE).as_nanos().div_ceil(per_piece.as_nanos().max(1));
            pieces.try_into().unwrap_or(usize::MAX)
        });
        self.flight.len() < size.clamp(PIECES_MIN, WINDOW_PIECES_MAX)
    }

    pub(super) fn sent(&mut self, now: Duration) {
        self.flight.push_back((now, self.flight.len() + 1));
    }

    pub(super) fn acknowledged(&mut self, now: Duration) {
        let Some((sent, pieces)) = self.flight.pop_front() else { return };
        let took = now.saturating_sub(sent);
        let per_piece = took / u32::try_from(pieces).expect("the window is small");
        self.round_trip = Some(self.round_trip.map_or(took, |least| least.min(took)));
        self.rates.retain(|(time, other)| *other < per_piece && now < *time + MEMORY);
        self.rates.push_back((now, per_piece));
    }
}

#[cfg(test)]
mod tests {
    use super::{super::PIECE_BYTES, *};

    #[test]
    fn it_fills_a_link_and_keeps_its_queue_short() {
        for (megabits, millis) in [(20, 20), (100, 20), (100, 100), (200, 20), (200, 100)] {
            let per_piece = Duration::from_micros(8 * PIECE_BYTES as u64 / megabits);
            let (mut window, mut arrivals) = (Window::default(), VecDeque::new());
            let (mut now, mut busy_until) = (Duration::ZERO, Duration::ZERO);
            for piece in 0..5000 {
                while window.is_open() {
                    window.sent(now);
                    busy_until = busy_until.max(now) + per_piece;
                    arrivals.push_back(busy_until + Duration::from_millis(millis));
                }
                assert!(piece < 100 || busy_until < now + Duration::from_millis(90), "{megabits} Mbit/s");
                now = arrivals.pop_front().unwrap();
                window.acknowledged(now);
            }
            assert!(now < per_piece * 5250, "{megabits} Mbit/s at {millis} ms took {now:?}");
        }
    }
}
