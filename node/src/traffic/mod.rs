//! Request counts and latencies of the apps that this node serves, kept in memory for a day.
//!
//! `meter` counts and throttles their bytes, `exchange` applies it to one request, and `visit` is its access log entry.

mod meter;
mod exchange;
mod visit;

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Mutex,
    time::{Duration, Instant},
};

use bocage_api::traffic::{TIERS, tier};
use bocage_protocol::id::CellId;
use bocage_task::lock;
use http::{Response, StatusCode};

use crate::{runtime::RunError, settings::wall};

pub(crate) use self::{
    exchange::Exchange,
    meter::{Direction, Meter, Meters},
};
pub use self::{
    meter::{Transfer, TransferHistory},
    visit::{VISITS_PAGE_MAX, Visit},
};

pub use bocage_api::traffic::{HISTORY_MAX, TrafficSample, interval_ms};

/// Apps with a request history on one node. Another replaces the one that has been idle longest.
const APPS_MAX: usize = 4_096;

/// Intervals without requests take no space.
#[derive(Default)]
pub(crate) struct Traffic(Mutex<BTreeMap<CellId, [VecDeque<TrafficSample>; 2]>>);

impl Traffic {
    pub(crate) fn observe<B>(&self, cell: CellId, began: Instant, result: &Result<Response<B>, RunError>) {
        // The edge sends such a request to another instance, which counts it.
        if !matches!(result, Err(RunError::NotRunning)) {
            let status = result.as_ref().map_or_else(RunError::status, Response::status);
            self.record(cell, wall().0, status, began.elapsed());
        }
    }

    fn record(&self, cell: CellId, now_ms: u64, status: StatusCode, took: Duration) {
        let mut apps = lock(&self.0);
        if apps.len() >= APPS_MAX
            && !apps.contains_key(&cell)
            && let Some((&idle, _)) = apps.iter().min_by_key(|(_, tiers)| tiers[0].back().map(|it| it.time_ms))
        {
            apps.remove(&idle);
        }
        for (samples, (interval, kept)) in apps.entry(cell).or_default().iter_mut().zip(TIERS) {
            let time_ms = now_ms - now_ms % interval;
            // Searched, because threads race and the clock can be set back.
            if let Some(sample) = samples.iter_mut().rfind(|it| it.time_ms == time_ms) {
                sample.count(status, took);
                continue;
            }
            samples.retain(|it| Duration::from_millis(it.time_ms.abs_diff(time_ms)) <= kept);
            let mut sample = TrafficSample { time_ms, ..TrafficSample::default() };
            sample.count(status, took);
            samples.push_back(sample);
        }
    }

    /// The requests of each app that had any in a period of the last hour.
    pub(crate) fn between(&self, from_ms: u64, until_ms: u64) -> BTreeMap<CellId, TrafficSample> {
        let mut sums = BTreeMap::<_, TrafficSample>::new();
        for (cell, [recent, _]) in lock(&self.0).iter() {
            let newest_first = recent.iter().rev().take_while(|sample| sample.time_ms >= from_ms);
            for sample in newest_first.filter(|sample| sample.time_ms < until_ms) {
                sums.entry(*cell).or_default().merge(sample);
            }
        }
        sums
    }

    pub(crate) fn read(&self, cell: CellId, now_ms: u64, window: Duration) -> Vec<TrafficSample> {
        let apps = lock(&self.0);
        let samples = apps.get(&cell).into_iter().flat_map(|tiers| &tiers[tier(window)]);
        samples.filter(|it| Duration::from_millis(it.time_ms.abs_diff(now_ms)) <= window).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CELL: CellId = CellId([1; 32]);

    #[test]
    fn percentiles_of_merged_samples_are_within_a_bin() {
        let [mut fast, mut slow] = [TrafficSample::default(), TrafficSample::default()];
        assert!(fast.percentile_ms(50).is_none());
        (1..=90).for_each(|ms| fast.count(StatusCode::OK, Duration::from_millis(ms)));
        (1..=9).for_each(|_| slow.count(StatusCode::BAD_GATEWAY, Duration::from_secs(2)));
        slow.count(StatusCode::NOT_FOUND, Duration::MAX);
        fast.merge(&slow);
        assert_eq!((fast.requests, fast.errors, fast.client_errors), (100, 9, 1));
        for (percent, exact) in [(50, 50.0), (95, 2_000.0)] {
            assert!((fast.percentile_ms(percent).unwrap() / exact - 1.0).abs() < 0.091);
        }
    }

    #[test]
    fn history_is_bounded_and_survives_a_clock_rollback() {
        let (traffic, end) = (Traffic::default(), 25 * 3_600_000);
        for now in (0..=end).step_by(10_000).chain([end - 60_000]) {
            traffic.record(CELL, now, StatusCode::OK, Duration::ZERO);
        }
        assert_eq!(lock(&traffic.0)[&CELL].each_ref().map(VecDeque::len), [361, 289]);
        let counts = |window| traffic.read(CELL, end, window).iter().map(|it| it.requests).collect::<Vec<_>>();
        assert_eq!(counts(Duration::from_mins(1)), [2, 1, 1, 1, 1, 1, 1]);
        assert_eq!(counts(HISTORY_MAX)[0], 30);
    }
}
