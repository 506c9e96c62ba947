//! Counts connections by key, within a limit for each key and one for all.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use bocage_task::lock;

/// When less than a quarter of a node's connections are free, only apps with fewer than this many get more.
const RESERVED_MAX: usize = 32;

pub(super) struct Quota<K> {
    each_max: usize,
    total_max: usize,
    counts: Arc<Mutex<(usize, BTreeMap<K, usize>)>>,
}

/// Counts until it is dropped.
pub(super) struct Share<K: Ord> {
    key: K,
    counts: Arc<Mutex<(usize, BTreeMap<K, usize>)>>,
}

impl<K: Ord + Copy> Quota<K> {
    pub(super) fn new(each_max: usize, total_max: usize) -> Self {
        Self { each_max, total_max, counts: Arc::default() }
    }

    pub(super) fn used(&self, key: K) -> usize {
        lock(&self.counts).1.get(&key).copied().unwrap_or(0)
    }

    pub(super) fn take(&self, key: K) -> Option<Share<K>> {
        let (total, each) = &mut *lock(&self.counts);
        let used = each.get(&key).copied().unwrap_or(0);
        let total_max = if used < RESERVED_MAX { self.total_max } else { self.total_max / 4 * 3 };
        (used < self.each_max && *total < total_max).then(|| {
            *total += 1;
            each.insert(key, used + 1);
            Share { key, counts: self.counts.clone() }
        })
    }
}

impl<K: Ord> Drop for Share<K> {
    fn drop(&mut self) {
        let (total, each) = &mut *lock(&self.counts);
        *total -= 1;
        match each.get_mut(&self.key) {
            Some(used @ 2..) => *used -= 1,
            _ => _ = each.remove(&self.key),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greedy_apps_leave_room_for_others() {
        let quota = Quota::new(200, 400);
        let held = [0, 1, 2, 3].map(|app| std::iter::from_fn(|| quota.take(app)).collect::<Vec<_>>());
        assert_eq!(held.each_ref().map(Vec::len), [200, 100, RESERVED_MAX, RESERVED_MAX]);
        drop(held);
        assert_eq!(*lock(&quota.counts), (0, BTreeMap::new()));
    }
}
