//! How long what a node says of itself lives, and when it is said again. In a large jurisdiction renewals are nearly all that goes down the
//! tree, and a frame costs more than a record in it. So they are signed late and on the full minute, and travel together.
use std::time::Duration;

use bocage_base::{
    random::Rng,
    time::{Timestamp, millis},
};

use crate::record::{Kind, lifetime_max};

/// What each of so many nodes renews lives at least so long for each of them.
const LIFETIME_EACH: Duration = Duration::from_secs(10);

/// Renewals are signed at the multiples of this, by the wall clock, or of twice or four times as much: see [`MOMENTS_MIN`].
const TOGETHER_EVERY: Duration = Duration::from_mins(1);

/// A long life has at least so many such moments, so that some one or two dozen nodes renew at each. Fewer: more records at once, which hold up
/// other frames on a slow line.
const MOMENTS_MIN: u32 = 40;

/// What lives shorter keeps its own time: few nodes say it, and it would be said much more often.
const TOGETHER_FROM: Duration = Duration::from_mins(10);

/// A record is renewed at half of its life, and no longer than this before its end: repair needs a minute or two to bring one that was lost.
const MARGIN_MAX: Duration = Duration::from_mins(15);

/// How long a record of a kind lives that each of so many nodes says of itself: `least`, and longer where they are many, up to what its kind
/// [may](lifetime_max). Everybody hears everybody, so nobody hears more than some two presences renewed in ten seconds, up to 1,440 nodes.
#[must_use]
pub fn lifetime_among(kind: Kind, nodes: usize, least: Duration) -> Duration {
    let crowd = LIFETIME_EACH * u32::try_from(nodes).unwrap_or(u32::MAX);
    crowd.min(lifetime_max(kind)).max(least)
}

/// How long after `wall` the clock shows a multiple of `every` for the last time within `latest`, which is no shorter.
#[must_use]
pub fn last_multiple(wall: Timestamp, latest: Duration, every: Duration) -> Duration {
    let within = millis(latest);
    Duration::from_millis(within.saturating_sub(wall.0.saturating_add(within) % millis(every).max(1)))
}

/// When one record is renewed that each node of a jurisdiction says of itself.
#[derive(Debug, Default)]
pub struct Cadence {
    /// The last one was said among many.
    among_many: bool,
}

impl Cadence {
    /// How long after `wall` a record is renewed that is said then; `None` among few nodes, where each keeps its own time.
    ///
    /// The first one among many is renewed at any time: else all who started together, after a power cut say, would renew together for days.
    pub fn after(&mut self, rng: &mut Rng, wall: Timestamp, lifetime: Duration) -> Option<Duration> {
        let is_first = !std::mem::replace(&mut self.among_many, lifetime >= TOGETHER_FROM);
        let latest = self.among_many.then(|| lifetime.saturating_sub(MARGIN_MAX.min(lifetime / 2)))?;
        let rarer =
            [4, 2].map(|times| TOGETHER_EVERY * times).into_iter().find(|every| *every * MOMENTS_MIN <= lifetime);
        let every = rarer.unwrap_or(TOGETHER_EVERY);
        let sooner = rng.duration_below(if is_first { latest.saturating_sub(every) } else { latest / 8 });
        Some(last_multiple(wall, latest.saturating_sub(sooner), every))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bocage_base::random::Seed;

    use super::*;

    const WALL: Timestamp = Timestamp(1_800_000_007_919);

    fn among(nodes: usize) -> Duration {
        lifetime_among(Kind::PRESENCE, nodes, Duration::from_mins(2))
    }

    #[test]
    fn among_many_renewals_fall_on_full_minutes_and_in_time() {
        let mut rng = Seed([1; 32]).rng();
        for nodes in 60..1_500 {
            let (mut cadence, mut wall, lifetime) = (Cadence::default(), WALL, among(nodes));
            for _ in 0..5 {
                let after = cadence.after(&mut rng, wall, lifetime).expect("they are many");
                wall = wall + after;
                assert!(!after.is_zero() && wall.0.is_multiple_of(60_000), "{after:?}");
                assert!(after + MARGIN_MAX.min(lifetime / 2) <= lifetime, "{after:?} of {lifetime:?}");
            }
        }
    }

    #[test]
    fn a_thousand_who_start_together_renew_a_few_dozen_at_a_time_and_one_in_some_ten_seconds() {
        let (mut rng, mut by_minute) = (Seed([1; 32]).rng(), BTreeMap::<Timestamp, u32>::new());
        for _ in 0..1_000 {
            let (mut cadence, mut wall) = (Cadence::default(), WALL);
            while wall < WALL + Duration::from_hours(9) {
                wall = wall + cadence.after(&mut rng, wall, among(1_000)).expect("they are many");
                *by_minute.entry(wall).or_default() += 1;
            }
        }
        assert!(by_minute.len() <= 180 && by_minute.values().all(|count| *count <= 70), "{by_minute:?}");
        let all: u32 = by_minute.range(..WALL + Duration::from_hours(9)).map(|(_, count)| count).sum();
        assert!((3_240..4_000).contains(&all), "{all}");
    }

    #[test]
    fn among_few_each_keeps_its_own_time() {
        assert_eq!(Cadence::default().after(&mut Seed([1; 32]).rng(), WALL, among(59)), None);
    }
}
