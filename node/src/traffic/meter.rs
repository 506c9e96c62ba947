//! Each app's bytes on this node, and the rate that the node's offer allows it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_api::traffic::{TIERS, tier};
use bocage_formats::fill;
use bocage_protocol::{id::CellId, time::millis};
use bocage_task::{lock, pace::Pace};
use tokio::sync::Notify;

use super::{Visit, visit::Pending};
use crate::settings::wall;

pub use bocage_api::traffic::{Transfer, TransferHistory};

#[derive(Clone, Copy)]
pub(crate) enum Direction {
    Received,
    Sent,
}

/// One meter for each app that has had an instance here, until the app leaves the node.
#[derive(Default)]
pub(crate) struct Meters {
    state: Mutex<State>,
    /// Wakes the writer of the access log.
    pub(crate) visited: Arc<Notify>,
    /// Held while the access log's files are in use. It counts the bytes since their total size was checked.
    pub(crate) filing: Mutex<u64>,
}

#[derive(Default)]
struct State {
    apps: BTreeMap<CellId, Arc<Meter>>,
    bandwidth: Option<u64>,
    /// Of the apps that have left.
    earlier: Transfer,
}

#[derive(Default)]
pub(crate) struct Meter {
    paces: [Pace; 2],
    /// The total, and the intervals of each tier.
    counts: Mutex<(Transfer, [BTreeMap<u64, Transfer>; 2])>,
    pub(super) visits: Mutex<Pending>,
    pub(super) visited: Arc<Notify>,
}

impl Meters {
    pub(crate) fn of(&self, cell: CellId) -> Arc<Meter> {
        let State { apps, bandwidth, .. } = &mut *lock(&self.state);
        let pace = |()| bandwidth.map(Pace::new).unwrap_or_default();
        let new = || Arc::new(Meter { paces: [(); 2].map(pace), visited: self.visited.clone(), ..Meter::default() });
        apps.entry(cell).or_insert_with(new).clone()
    }

    pub(crate) fn bandwidth(&self) -> Option<u64> {
        lock(&self.state).bandwidth
    }

    /// It also applies to transfers that are under way.
    pub(crate) fn set_bandwidth(&self, bytes_per_second: Option<u64>) {
        let mut state = lock(&self.state);
        state.bandwidth = bytes_per_second;
        state.apps.values().flat_map(|it| &it.paces).for_each(|pace| pace.set(bytes_per_second));
    }

    /// Since the daemon started.
    pub(crate) fn total(&self) -> Transfer {
        let state = lock(&self.state);
        state.apps.values().map(|it| it.total()).fold(state.earlier, Transfer::plus)
    }

    pub(crate) fn total_of(&self, cell: CellId) -> Transfer {
        lock(&self.state).apps.get(&cell).map(|it| it.total()).unwrap_or_default()
    }

    pub(crate) fn history(&self, cell: CellId, now_ms: u64, window: Duration) -> TransferHistory {
        let state = lock(&self.state);
        let mut intervals =
            state.apps.get(&cell).map(|it| lock(&it.counts).1[tier(window)].clone()).unwrap_or_default();
        intervals.retain(|time_ms, _| Duration::from_millis(time_ms.abs_diff(now_ms)) <= window);
        fill!(TransferHistory { bandwidth_bytes_per_second: state.bandwidth, intervals })
    }

    /// Each app's visits since the last call.
    pub(crate) fn take_visits(&self) -> Vec<(CellId, Vec<Visit>)> {
        let state = lock(&self.state);
        let all = state.apps.iter().map(|(cell, meter)| (*cell, lock(&meter.visits).take()));
        all.filter(|(_, visits)| !visits.is_empty()).collect()
    }

    /// Blocks until no more of the app's visits can reach the disk.
    pub(crate) fn erase(&self, cell: CellId) {
        let _filing = lock(&self.filing);
        self.remove(|it, _| *it == cell);
    }

    pub(crate) fn keep_only(&self, hosted: &BTreeSet<CellId>) {
        self.remove(|cell, meter| !hosted.contains(cell) && Arc::strong_count(meter) == 1);
    }

    fn remove(&self, is_gone: impl FnMut(&CellId, &mut Arc<Meter>) -> bool) {
        let State { apps, earlier, .. } = &mut *lock(&self.state);
        *earlier = apps.extract_if(.., is_gone).map(|(_, it)| it.total()).fold(*earlier, Transfer::plus);
    }
}

impl Meter {
    pub(crate) fn add(&self, transfer: Transfer, now_ms: u64) {
        let (total, tiers) = &mut *lock(&self.counts);
        *total = total.plus(transfer);
        for (intervals, (length, kept)) in tiers.iter_mut().zip(TIERS) {
            let (time_ms, before) = (now_ms - now_ms % length, intervals.len());
            let sum = intervals.entry(time_ms).or_default();
            *sum = sum.plus(transfer);
            if intervals.len() > before {
                intervals.retain(|it, _| it.abs_diff(time_ms) <= millis(kept));
            }
        }
    }

    pub(super) fn is_limited(&self, direction: Direction) -> bool {
        self.paces[direction as usize].is_limited()
    }

    /// Waits until the bytes may pass, and counts them.
    pub(crate) async fn pass(&self, direction: Direction, bytes: usize) {
        let was_delayed = self.is_limited(direction) && Box::pin(self.paces[direction as usize].pass(bytes)).await;
        self.count(direction, bytes, was_delayed);
    }

    pub(super) fn count(&self, direction: Direction, bytes: usize, was_delayed: bool) {
        let bytes = bytes as u64;
        let (received_bytes, sent_bytes) = match direction {
            Direction::Received => (bytes, 0),
            Direction::Sent => (0, bytes),
        };
        self.add(
            fill!(Transfer { received_bytes, sent_bytes, throttled_bytes: if was_delayed { bytes } else { 0 } }),
            wall().0,
        );
    }

    fn total(&self) -> Transfer {
        lock(&self.counts).0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_is_bounded_and_the_nodes_total_outlasts_an_app() {
        let (meters, cell, end) = (Meters::default(), CellId::default(), 25 * 3_600_000);
        for now in (0..=end).step_by(10_000) {
            meters.of(cell).add(fill!(Transfer { sent_bytes: 2 }), now);
        }
        assert_eq!(lock(&meters.of(cell).counts).1.each_ref().map(BTreeMap::len), [361, 289]);
        assert!(
            meters.history(cell, end, Duration::from_mins(1)).intervals.values().map(|it| it.sent_bytes).eq([2; 7])
        );
        meters.keep_only(&BTreeSet::new());
        assert_eq!((meters.total().sent_bytes, meters.total_of(cell).sent_bytes), (18_002, 0));
    }
}
