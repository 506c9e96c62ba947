//! When records end. Most never do: they are renewed long before. So only those that end soon are kept in order, and of all others no more
//! than a time before which none does. When that has come, the set is read once and the horizon moves:
//!
//! ```text
//!   now ─── in order ─── horizon ─── none ends ─── far ─── any may ───▶
//! ```
use std::time::Duration;

use super::Key;
use crate::{interned::InternedMap, time::Timestamp};

/// How far ahead the horizon is put, and so how seldom the set is read at least. What is said for an hour is renewed longer than this before its end.
const AHEAD: Duration = Duration::from_mins(10);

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
        let is_near = at <= self.horizon;
        if is_near {
            self.near.insert((at, key), ());
        }
        let first = if is_near { &mut self.first } else { &mut self.far };
        *first = Some(first.map_or(at, |first| first.min(at)));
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

    /// Nothing ends before.
    pub(super) fn next(&self) -> Option<Timestamp> {
        self.first.or(self.far)
    }

    /// What ends by then, in order; `None` if that is not known without reading all.
    pub(super) fn until(&self, then: Timestamp) -> Option<impl Iterator<Item = Key>> {
        let any = self.first.filter(|first| *first <= then);
        let near = any.into_iter().flat_map(|_| self.near.keys());
        let keys = near.take_while(move |(at, _)| *at <= then).map(|(_, key)| *key);
        self.far.is_none_or(|far| then < far).then_some(keys)
    }

    /// Takes out all that has ended at `wall`, oldest first. `all` says when each ends, and is seldom read.
    pub(super) fn take_until(&mut self, wall: Timestamp, all: impl Iterator<Item = (Timestamp, Key)>) -> Vec<Key> {
        if self.far.take_if(|far| *far <= wall).is_some() {
            let before = std::mem::replace(&mut self.horizon, wall + AHEAD);
            all.filter(|(at, _)| *at > before).for_each(|(at, key)| self.put(at, key));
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
    use crate::record::{Kind, Subject, Tier};

    const MINUTE: u64 = 60_000;

    fn key(number: u8) -> Key {
        Key { tier: Tier::Home, kind: Kind::OFFER, subject: Subject::of(&[number]) }
    }

    #[test]
    fn what_is_renewed_in_time_is_never_put_in_order_and_read_less_often_than_it_is_renewed() {
        let (mut expiry, mut ends, read) = (Expiry::default(), BTreeMap::new(), Cell::new(0));
        for minute in 0..600_u64 {
            let (now, key) = (Timestamp(minute * MINUTE), key(u8::try_from(minute % 25).expect("it is small")));
            let at = now + Duration::from_hours(1);
            ends.insert(key, at).into_iter().for_each(|before| expiry.remove(before, key));
            expiry.add(at, key);
            let all = ends.iter().map(|(key, at)| (*at, *key)).inspect(|_| read.set(read.get() + 1));
            assert_eq!(expiry.take_until(now, all), []);
            assert!(expiry.near.is_empty());
        }
        assert!((1..600).contains(&read.get()), "{}", read.get());
    }

    #[test]
    fn what_lives_for_minutes_does_not_have_all_that_lives_for_a_day_read_again_and_again() {
        let (mut expiry, mut ends, read) = (Expiry::default(), BTreeMap::new(), Cell::new(0));
        for minute in 1_000..1_600_u64 {
            let (now, is_first) = (Timestamp(minute * MINUTE), ends.is_empty());
            let (key, at) = (key(is_first.into()), now + Duration::from_mins(if is_first { 1_440 } else { 5 }));
            ends.insert(key, at).into_iter().for_each(|before| expiry.remove(before, key));
            expiry.add(at, key);
            let all = ends.iter().map(|(key, at)| (*at, *key)).inspect(|_| read.set(read.get() + 1));
            assert_eq!(expiry.take_until(now, all), []);
        }
        assert_eq!(read.get(), ends.len(), "each once");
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
                    let ended = expiry.take_until(now, ends.iter().map(|(key, at)| (*at, *key)));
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
