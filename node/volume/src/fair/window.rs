//! Limits the bytes in flight on a message stream to twice its bandwidth-delay product, as BBR does. The rest waits in
//! the [`Outbox`](super::Outbox), where it can be overtaken, and not in the buffers of sockets and routers.
use std::{collections::VecDeque, time::Duration};

use crate::pieces::PIECE_BYTES;

const PIECES_MIN: usize = 2;
const PIECES_AT_FIRST: usize = 8;
/// The whole flow-control window of a stream between two nodes.
const PIECES_MAX: usize = 128;
/// A measured rate counts for this long, and then until another replaces it.
const MEMORY: Duration = Duration::from_secs(2);
/// The round trip is measured again after this long, since the route may have become longer.
const PROBE_EVERY: Duration = Duration::from_secs(10);

/// The receiver acknowledges the stream in pieces of equal size, wherever its frames end.
#[derive(Default)]
pub(super) struct Window {
    /// The bytes sent since the last whole piece.
    remainder: usize,
    /// `None` for a piece that is exempt.
    flight: VecDeque<Option<Piece>>,
    /// The others.
    in_flight: usize,
    /// When it was measured, and the round trip without a queue.
    round_trip: Option<(Duration, Duration)>,
    /// It keeps the queue empty until the round trip has been measured.
    is_probing: bool,
    /// When it was measured, and the time per piece. Both ascend, so the first is the best recent rate.
    rates: VecDeque<(Duration, Duration)>,
}

struct Piece {
    sent: Duration,
    /// Including itself.
    in_flight: usize,
}

impl Window {
    pub(super) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// In pieces.
    pub(super) fn size(&self) -> usize {
        if self.is_probing { 1 } else { self.full_size() }
    }

    fn full_size(&self) -> usize {
        let (Some((_, round_trip)), Some((_, per_piece))) = (self.round_trip, self.rates.front()) else {
            return PIECES_AT_FIRST;
        };
        let pieces = (2 * round_trip).as_nanos().div_ceil(per_piece.as_nanos().max(1));
        pieces.try_into().unwrap_or(usize::MAX).clamp(PIECES_MIN, PIECES_MAX)
    }

    pub(super) fn sent(&mut self, now: Duration, bytes: usize) {
        for _ in 0..self.complete_pieces(bytes) {
            self.in_flight += 1;
            self.flight.push_back(Some(Piece { sent: now, in_flight: self.in_flight }));
        }
    }

    /// For bytes that never wait for the window, and so must not keep it closed.
    pub(super) fn sent_exempt(&mut self, bytes: usize) {
        for _ in 0..self.complete_pieces(bytes) {
            self.flight.push_back(None);
        }
    }

    fn complete_pieces(&mut self, bytes: usize) -> usize {
        let total = self.remainder + bytes;
        self.remainder = total % PIECE_BYTES;
        total / PIECE_BYTES
    }

    pub(super) fn acknowledged(&mut self, now: Duration) {
        let Some(piece) = self.flight.pop_front().flatten() else { return };
        self.in_flight -= 1;
        let took = now.saturating_sub(piece.sent);
        let was_full = piece.in_flight >= self.full_size();
        self.measure_round_trip(now, took, piece.in_flight);
        let per_piece = took / u32::try_from(piece.in_flight).unwrap_or(u32::MAX);
        // A sender with little to send shows only that the link is at least this fast.
        if was_full || self.rates.front().is_some_and(|(_, best)| per_piece < *best) {
            self.rates.retain(|(time, other)| *other < per_piece && now < *time + MEMORY);
            self.rates.push_back((now, per_piece));
        }
    }

    fn measure_round_trip(&mut self, now: Duration, took: Duration, in_flight: usize) {
        let (measured, least) = self.round_trip.get_or_insert((now, took));
        let is_old = now > *measured + PROBE_EVERY;
        if took <= *least || (is_old && in_flight == 1) {
            // One piece may have met a busy processor, so it takes several to more than double the estimate.
            if took <= 2 * *least {
                *measured = now;
            }
            *least = took.min(2 * *least);
        }
        self.is_probing = now > *measured + PROBE_EVERY;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Link {
        window: Window,
        now: Duration,
        busy_until: Duration,
        receipts: VecDeque<Duration>,
    }

    impl Link {
        /// Returns the share of the link that so many pieces have used, and the queue behind the last.
        fn flood(&mut self, pieces: u32, megabits: u64, round_trip: Duration) -> (f64, Duration) {
            let (began, per_piece) = (self.now, Duration::from_micros(8 * PIECE_BYTES as u64 / megabits));
            for _ in 0..pieces {
                while self.window.in_flight() < self.window.size() {
                    self.window.sent(self.now, PIECE_BYTES);
                    self.busy_until = self.busy_until.max(self.now) + per_piece;
                    self.receipts.push_back(self.busy_until + round_trip);
                }
                self.now = self.now.max(self.receipts.pop_front().unwrap());
                self.window.acknowledged(self.now);
            }
            let queue = self.busy_until.saturating_sub(self.now + 2 * per_piece);
            ((per_piece * pieces).div_duration_f64(self.now.saturating_sub(began)), queue)
        }
    }

    #[test]
    fn it_fills_a_link_and_queues_no_more_than_a_round_trip() {
        for (megabits, millis) in [(10, 20), (100, 1), (100, 20), (200, 100), (1000, 1), (1000, 10)] {
            let round_trip = Duration::from_millis(millis);
            let (share, queue) = Link::default().flood(10_000, megabits, round_trip);
            assert!(share > 0.95 && queue <= round_trip, "{megabits} Mbit/s at {millis} ms: {share}, {queue:?}");
        }
    }

    #[test]
    fn it_follows_a_route_that_becomes_longer() {
        for longer in [15, 20, 60].map(Duration::from_millis) {
            let mut link = Link::default();
            link.flood(1000, 100, Duration::from_millis(5));
            link.flood(4000, 100, longer);
            assert!(link.flood(4000, 100, longer).0 > 0.95, "{longer:?}");
        }
    }

    #[test]
    fn small_writes_do_not_shrink_it() {
        let (mut link, round_trip) = (Link::default(), Duration::from_millis(20));
        link.flood(1000, 100, round_trip);
        while let Some(time) = link.receipts.pop_front() {
            link.window.acknowledged(time);
        }
        let (mut window, start) = (link.window, link.busy_until + round_trip);
        for second in 0..10 {
            window.sent(start + Duration::from_secs(second), PIECE_BYTES);
            window.acknowledged(start + Duration::from_secs(second) + round_trip);
        }
        assert!(window.size() >= 15, "{}", window.size());
    }
}
