//! When records end. Most never do: they are renewed long before. So only those that end soon are kept in order, and of all others no more
//! than a time for each kind before which none does. When the first of these is near, the horizon moves, and the kinds that it passes are read:
//!
//! ```text
//!   now ─── in order ─── horizon ─── none ends ─── far ─── any may ───▶
//! ```
use std::time::Duration;

use bocage_base::{flat::FlatMap, interned::InternedMap, time::Timestamp};

use super::{Key, Kind};

/// How far ahead the horizon is put, and so how seldom the set is read at least. What is said for half an hour or more is renewed longer than this before its end.
const AHEAD: Duration = Duration::from_mins(10);

/// The horizon moves so long before anything beyond it may end: comparisons ask what ends in the next seconds, by a peer's clock.
const IN_TIME: Duration = Duration::from_secs(30);

/// See the module.
#[derive(Clone, Debug, Default)]
pub(super) struct Expiry {
    /// All that end at the horizon or before.
    near: InternedMap<(Timestamp, Key), ()>,
    /// The first of these times: it is asked for after every step.
    first: Option<Timestamp>,
    horizon: Timestamp,
    /// Beyond the horizon nothing ends before. What was to end then may have been renewed since.
    far: Option<Timestamp>,
    /// The same of each kind: ten thousand bindings are not read for the sake of a summary.
    beyond: FlatMap<Kind, Timestamp>,
}

impl Expiry {
    /// Something ends then.
    pub(super) fn add(&mut self, at: Timestamp, key: Key) {
        // Nothing else ends in between: what is said for a few minutes, over and over, takes the horizon along.
        if (self.horizon..=self.horizon + AHEAD).contains(&at) && self.far.is_none_or(|far| at < far) {
            self.horizon = at;
        }
        self.put(at, key);
    }

    fn put(&mut self, at: Timestamp, key: Key) {
        if at > self.horizon {
            return self.put_beyond(at, key.kind);
        }
        self.near.insert((at, key), ());
        self.first = Some(self.first.map_or(at, |first| first.min(at)));
    }

    fn put_beyond(&mut self, at: Timestamp, kind: Kind) {
        let first = self.beyond.get_or_insert_with(kind, || at);
        *first = at.min(*first);
        self.far = Some(self.far.map_or(at, |far| far.min(at)));
    }

    /// What was to end then is gone.
    pub(super) fn remove(&mut self, at: Timestamp, key: Key) {
        if at > self.horizon {
            return;
        }
        self.near.remove(&(at, key));
        if self.first == Some(at) {
            self.first = self.near.first_key().map(|(at, _)| at);
        }
    }

    /// Nothing ends before, nor does the horizon move.
    pub(super) fn next(&self) -> Option<Timestamp> {
        self.first.into_iter().chain(self.far.map(|far| far - IN_TIME)).min()
    }

    /// What ends by then, in order; `None` if that is not known without reading all.
    pub(super) fn until(&self, then: Timestamp) -> Option<impl Iterator<Item = Key>> {
        let any = self.first.filter(|first| *first <= then);
        let near = any.into_iter().flat_map(|_| self.near.keys());
        let keys = near.take_while(move |(at, _)| *at <= then).map(|(_, key)| *key);
        self.far.is_none_or(|far| then < far).then_some(keys)
    }

    /// Takes out all that has ended at `wall`, oldest first. `all_of` a kind says when each ends, and is seldom asked.
    pub(super) fn take_until<All>(&mut self, wall: Timestamp, all_of: impl Fn(Kind) -> All) -> Vec<Key>
    where
        All: Iterator<Item = (Timestamp, Key)>,
    {
        if self.far.take_if(|far| *far <= wall + IN_TIME).is_some() {
            let before = std::mem::replace(&mut self.horizon, wall + AHEAD);
            for (kind, first) in std::mem::take(&mut self.beyond) {
                if first > self.horizon {
                    self.put_beyond(first, kind);
                } else {
                    all_of(kind).filter(|(at, _)| *at > before).for_each(|(at, key)| self.put(at, key));
                }
            }
        }
        let ended: Vec<_> = self.near.keys().copied().take_while(|(at, _)| *at <= wall).collect();
        for (at, key) in &ended {
            self.remove(*at, *key);
        }
        ended.into_iter().map(|(_, key)| key).collect()
    }

    pub(super) fn prefetch(&self) {
        self.near.prefetch();
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, collections::BTreeMap};

    use proptest::prelude::*;

    use super::*;
    use crate::record::{Subject, Tier};

    const MINUTE: u64 = 60_000;

    fn key(number: u8) -> Key {
        Key { tier: Tier::Home, kind: Kind(u16::from(number % 3)), subject: Subject::of(&[number]) }
    }

    fn of_kind(ends: &BTreeMap<Key, Timestamp>, kind: Kind) -> impl Iterator<Item = (Timestamp, Key)> {
        ends.iter().filter(move |(key, _)| key.kind == kind).map(|(key, at)| (*at, *key))
    }

    #[test]
    fn what_is_renewed_in_time_is_never_put_in_order_and_read_less_often_than_it_is_renewed() {
        let (mut expiry, mut ends, read) = (Expiry::default(), BTreeMap::new(), Cell::new(0));
        for minute in 0..600_u64 {
            let (now, key) = (Timestamp(minute * MINUTE), key(u8::try_from(minute % 25).expect("it is small")));
            let at = now + Duration::from_hours(1);
            ends.insert(key, at).into_iter().for_each(|before| expiry.remove(before, key));
            expiry.add(at, key);
            let all = |kind| of_kind(&ends, kind).inspect(|_| read.set(read.get() + 1));
            assert_eq!(expiry.take_until(now, all), []);
            assert!(expiry.near.is_empty());
        }
        assert!((1..600).contains(&read.get()), "{}", read.get());
    }

    #[test]
    fn what_lives_for_minutes_has_nothing_read_that_is_of_another_kind_and_lives_for_a_day() {
        let (mut expiry, mut ends, read) = (Expiry::default(), BTreeMap::new(), Cell::new(0));
        for minute in 1_000..1_600_u64 {
            let (now, is_first) = (Timestamp(minute * MINUTE), ends.is_empty());
            let (key, at) = (key(is_first.into()), now + Duration::from_mins(if is_first { 1_440 } else { 5 }));
            ends.insert(key, at).into_iter().for_each(|before| expiry.remove(before, key));
            expiry.add(at, key);
            let all = |kind| of_kind(&ends, kind).inspect(|_| read.set(read.get() + 1));
            assert_eq!(expiry.take_until(now, all), []);
        }
        assert_eq!(read.get(), 1, "itself, once");
    }

    proptest! {
        /// Also by a clock that is set back.
        #[test]
        fn it_says_what_a_sorted_list_would(steps in prop::collection::vec((0..4_u8, 0..20_u8, 0..40_u64), 0..300)) {
            let (mut expiry, mut ends, mut now) = (Expiry::default(), BTreeMap::new(), Timestamp(1_000 * MINUTE));
            for (what, number, minutes) in steps {
                let (key, at) = (key(number), Timestamp(now.0 + minutes * MINUTE));
                let by = |ends: &BTreeMap<Key, Timestamp>, then| {
                    let ended: std::collections::BTreeSet<_> = ends.iter().map(|(key, at)| (*at, *key)).collect();
                    ended.into_iter().filter(|(at, _)| *at <= then).map(|(_, key)| key).collect::<Vec<_>>()
                };
                if what < 3 {
                    ends.remove(&key).into_iter().for_each(|before| expiry.remove(before, key));
                }
                if what < 2 {
                    ends.insert(key, at);
                    expiry.add(at, key);
                } else if what == 3 {
                    now = Timestamp(now.0 + minutes * MINUTE / 3 - 2 * MINUTE);
                    let ended = expiry.take_until(now, |kind| of_kind(&ends, kind));
                    prop_assert_eq!(ended, by(&ends, now));
                    ends.retain(|_, at| *at > now);
                    prop_assert!(expiry.next().is_none_or(|next| next > now));
                }
                prop_assert!(ends.values().all(|at| expiry.next().is_some_and(|next| next <= *at)));
                prop_assert!(expiry.until(at).is_none_or(|keys| keys.eq(by(&ends, at))));
            }
        }
    }
}
