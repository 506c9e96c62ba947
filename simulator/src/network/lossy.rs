//! What losses make of a handshake, which has measured nothing yet, and of a transfer, which takes them for congestion.
use super::{MILLI, Network, bursts, legs};

/// Who has measured no round trip waits as if it were this, and a second with what is added (RFC 9002, 6.2.2).
const UNMEASURED: u64 = 975 * MILLI;

/// Of a packet (RFC 9000, 14).
const PACKET_BITS: u64 = 1_200 * 8;

impl Network {
    /// By how much losses hold up a dial at `at`; none if it gives up before it is through.
    pub(crate) fn dial_held_up(&mut self, from: u32, relay: Option<u32>, to: u32, at: u64) -> Option<u64> {
        let measured = 2 * legs(from, relay, to).map(|(from, to)| self.leg_delay(from, to)).sum::<u64>();
        let mut late = 0;
        for trip in 0..self.settings.handshake_round_trips {
            let round_trip = if trip == 0 { UNMEASURED } else { measured };
            for (from, to) in [(from, to), (to, from)] {
                late += self.sent_again(from, relay, to, at + late, round_trip);
                if late >= self.dial_max() {
                    return None;
                }
            }
        }
        Some(late)
    }

    /// How much later something comes that leaves at `at`, and is sent again each time that it is lost.
    pub(super) fn sent_again(&mut self, from: u32, relay: Option<u32>, to: u32, at: u64, round_trip: u64) -> u64 {
        let late: u64 = bursts::waits(round_trip).take_while(|_| self.loses_by(from, relay, to)).sum();
        late + self.bursts_between(from, to).map_or(0, |bursts| bursts.late(from, to, at, round_trip))
    }

    /// What a transfer gets at most as things are now, whatever the lines at its ends carry, in kbit/s.
    pub(super) fn kbit_max(&self, from: u32, to: u32) -> u64 {
        let kbit_max = self.settings.bandwidth_mbit.max(1) * 1_000;
        let round_trip = self.leg_delay(from, to) + self.leg_delay(to, from);
        kbit_under_loss(round_trip, self.loss_per_mille(from, to)).map_or(kbit_max, |kbit| kbit.min(kbit_max))
    }
}

/// What a sender with Reno's control of congestion gets through, timeouts included (J. Padhye and others, *Modeling TCP Throughput*, 1998;
/// as in RFC 5348, 3.1): a packet in `√(2p/3) + 12 √(3p/8) p (1 + 32p²)` round trips. None where nothing is lost, or takes no time.
fn kbit_under_loss(round_trip: u64, per_mille: u64) -> Option<u64> {
    const ONE: u128 = 1_000_000;
    let p = u128::from(per_mille) * ONE / 1_000;
    let timeouts = 12 * (3 * p * ONE / 8).isqrt() * p * (ONE + 32 * p * p / ONE) / ONE / ONE;
    let nanos_a_packet = u128::from(round_trip) * ((2 * p * ONE / 3).isqrt() + timeouts) / ONE;
    u128::from(PACKET_BITS * MILLI).checked_div(nanos_a_packet)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::{super::tests::network, *};

    /// By hand: at 1 % a packet takes 0.0890 round trips, at 20 % 1.864.
    #[test]
    fn a_transfer_gets_less_the_more_is_lost_and_the_further_it_goes() {
        let kbit = |ms, per_mille| kbit_under_loss(ms * MILLI, per_mille);
        assert_eq!([kbit(100, 10), kbit(200, 10), kbit(100, 200)], [Some(1_078), Some(539), Some(51)]);
        assert_eq!([kbit(100, 0), kbit(0, 10)], [None; 2]);
    }

    #[test]
    fn a_dial_takes_a_second_longer_for_each_way_that_is_lost_and_gives_up_where_all_are() {
        let mut network = network();
        assert_eq!(network.dial_held_up(0, None, 2, 0), Some(0));
        network.lose(3, vec![true, false, false], 200);
        let dials: Vec<_> = (0..1_000).map(|_| network.dial_held_up(0, None, 2, 0)).collect();
        let [at_once, a_second_later, never] =
            [Some(0), Some(1_000 * MILLI), None].map(|late| dials.iter().filter(|dial| **dial == late).count());
        // 0.8², 2 × 0.8² × 0.2, and what twice in a row is lost one way or the other.
        assert!(
            at_once.abs_diff(640) < 50 && a_second_later.abs_diff(256) < 50 && never.abs_diff(78) < 30,
            "{dials:?}"
        );
        assert_eq!(network.dial_held_up(1, None, 2, 0), Some(0));
        network.lose(4, vec![true, false, false], 1_000);
        assert_eq!(network.dial_held_up(1, Some(0), 2, 0), None);
    }
}
