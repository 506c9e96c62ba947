//! A node's one queue for the replicas that it fetches whole. After a fire there are tens at once, and each app is safe
//! sooner if they take turns than if all crawl along together.
use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_task::lock;
use tokio::{sync::Notify, time::timeout};

use crate::host::boot_time;

/// A copy waits while this many others, of groups with no more current copies than its own, are ahead of it.
const COPIES_MAX: usize = 4;
/// A copy that takes longer for [`STEP_BYTES`] continues, but no longer keeps another waiting.
const STALL_MAX: Duration = Duration::from_secs(5);
const STEP_BYTES: u64 = 1 << 20;
/// A copy then starts beside the others.
pub(in crate::group) const WAIT_MAX: Duration = Duration::from_mins(45);
const CHECK_EVERY: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    left: Notify,
}

/// Less goes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Need {
    pub current_copies: usize,
    /// Of an attempt that failed. The cell sees no progress until the next one is further.
    pub copied_permille: Reverse<u32>,
}

#[derive(Default)]
struct State {
    last_number: u64,
    copies: BTreeMap<u64, Entry>,
}

struct Entry {
    need: Need,
    entered: Duration,
    /// When it started or last completed a step. `None` while it waits.
    stepped: Option<Duration>,
}

impl State {
    fn enter(&mut self, now: Duration, need: Need) -> u64 {
        self.last_number += 1;
        self.copies.insert(self.last_number, Entry { need, entered: now, stepped: None });
        self.last_number
    }

    /// Returns whether the copy has started.
    fn try_start(&mut self, now: Duration, number: u64, need: Need) -> bool {
        let is_ahead = |(other_number, other): &(&u64, &Entry)| match other.stepped {
            Some(time) => other.need.current_copies <= need.current_copies && now < time + STALL_MAX,
            None => (other.need, **other_number) < (need, number),
        };
        let ahead = self.copies.iter().filter(|(other, _)| **other != number).filter(is_ahead).count();
        let entry = self.copies.get_mut(&number).expect("a place has an entry until it is dropped");
        let may_start = ahead < COPIES_MAX || now >= entry.entered + WAIT_MAX;
        (entry.need, entry.stepped) = (need, may_start.then_some(now));
        may_start
    }

    fn step(&mut self, now: Duration, number: u64) {
        self.copies.entry(number).and_modify(|entry| entry.stepped = Some(now));
    }
}

/// Leaves the queue when dropped.
pub(super) struct Place {
    queue: Arc<Queue>,
    number: u64,
    /// Since the last step.
    bytes: u64,
}

impl Queue {
    /// Returns when the copy may start. It calls `need` now and then, with the time that it has waited.
    pub(super) async fn wait(self: &Arc<Self>, need: impl Fn(Duration) -> Need) -> Place {
        let (began, first) = (boot_time(), need(Duration::ZERO));
        let place = Place { queue: self.clone(), number: lock(&self.state).enter(began, first), bytes: 0 };
        loop {
            let (left, now) = (self.left.notified(), boot_time());
            let need = need(now.saturating_sub(began));
            if lock(&self.state).try_start(now, place.number, need) {
                return place;
            }
            let _ = timeout(CHECK_EVERY, left).await;
        }
    }
}

impl Place {
    pub(super) fn received(&mut self, bytes: u64) {
        self.bytes += bytes;
        if self.bytes >= STEP_BYTES {
            self.bytes = 0;
            lock(&self.queue.state).step(boot_time(), self.number);
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        lock(&self.queue.state).copies.remove(&self.number);
        self.queue.left.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Duration = Duration::ZERO;

    /// Copies are numbered from 1, and each tries to start as it arrives.
    fn arrive(state: &mut State, current_copies: &[usize]) -> Vec<u64> {
        let mut started = Vec::new();
        for &current_copies in current_copies {
            let need = Need { current_copies, copied_permille: Reverse(0) };
            let number = state.enter(START, need);
            started.extend(state.try_start(START, number, need).then_some(number));
        }
        started
    }

    /// The waiting copies try again, the latest first.
    fn retry(state: &mut State, now: Duration) -> Vec<u64> {
        let waiting = state.copies.iter().rev().filter(|(_, entry)| entry.stepped.is_none());
        let waiting: Vec<_> = waiting.map(|(number, entry)| (*number, entry.need)).collect();
        waiting.into_iter().filter(|(number, need)| state.try_start(now, *number, *need)).map(|copy| copy.0).collect()
    }

    #[test]
    fn a_few_run_at_once_and_those_with_the_fewest_copies_go_first() {
        let mut state = State::default();
        assert_eq!(arrive(&mut state, &[1, 1, 1, 1, 3, 2, 2, 1]), [1, 2, 3, 4]);
        for (finished, next) in [(1, 8), (2, 6), (3, 7), (4, 5)] {
            state.copies.remove(&finished);
            assert_eq!(retry(&mut state, START), [next]);
        }
    }

    #[test]
    fn a_last_copy_does_not_wait_for_groups_that_have_more() {
        assert_eq!(arrive(&mut State::default(), &[2, 2, 2, 2, 2, 1]), [1, 2, 3, 4, 6]);
    }

    #[test]
    fn a_stalled_copy_lets_the_next_start_and_none_waits_for_ever() {
        let mut state = State::default();
        assert_eq!(arrive(&mut state, &[2; 7]), [1, 2, 3, 4]);
        (2..=4).for_each(|number| state.step(STALL_MAX, number));
        assert_eq!(retry(&mut state, STALL_MAX), [5]);
        (1..=5).for_each(|number| state.step(WAIT_MAX, number));
        assert_eq!(retry(&mut state, WAIT_MAX), [7, 6]);
    }
}
