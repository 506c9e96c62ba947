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

use bocage_protocol::id::CellId;
use bocage_task::lock;
use http::{Response, StatusCode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{runtime::RunError, settings::wall};

pub(crate) use self::{
    exchange::Exchange,
    meter::{Direction, Meter, Meters},
};
pub use self::{
    meter::{Transfer, TransferHistory},
    visit::{VISITS_PAGE_MAX, Visit},
};

/// Apps with a request history on one node. Another replaces the one that has been idle longest.
const APPS_MAX: usize = 4_096;
/// The age of the oldest request counts.
pub const HISTORY_MAX: Duration = Duration::from_hours(24);
/// Each resolution's interval in milliseconds, and how long it is kept.
const TIERS: [(u64, Duration); 2] = [(10_000, Duration::from_hours(1)), (300_000, HISTORY_MAX)];
/// Latency bins per doubling. The middle of a bin is within 9% of its values.
const BINS_PER_OCTAVE: u8 = 4;

/// The requests of one interval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TrafficSample {
    /// The interval's start, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    pub requests: u64,
    /// Responses with a 4xx status.
    pub client_errors: u64,
    /// Responses with a 5xx status, and failures of the instance.
    pub errors: u64,
    /// Requests by `floor(4 * log2(microseconds to the response head))`.
    pub latency: BTreeMap<u8, u64>,
}

impl TrafficSample {
    /// Adds the counts of another node or interval.
    pub fn merge(&mut self, other: &Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.client_errors = self.client_errors.saturating_add(other.client_errors);
        self.errors = self.errors.saturating_add(other.errors);
        for (bin, count) in &other.latency {
            let sum = self.latency.entry(*bin).or_default();
            *sum = sum.saturating_add(*count);
        }
    }

    /// `None` without requests.
    #[must_use]
    pub fn percentile_ms(&self, percent: u64) -> Option<f64> {
        let mut rank = self.requests.saturating_mul(percent).div_ceil(100);
        let (bin, _) = self.latency.iter().find(|(_, count)| {
            rank = rank.saturating_sub(**count);
            rank == 0
        })?;
        Some(((f64::from(*bin) + 0.5) / f64::from(BINS_PER_OCTAVE)).exp2().round() / 1_000.0)
    }

    fn count(&mut self, status: StatusCode, took: Duration) {
        let power = took.as_micros().clamp(1, u32::MAX.into()).pow(BINS_PER_OCTAVE.into());
        *self.latency.entry(u8::try_from(power.ilog2()).unwrap_or(u8::MAX)).or_default() += 1;
        self.requests += 1;
        self.client_errors += u64::from(status.is_client_error());
        self.errors += u64::from(status.is_server_error());
    }
}

fn tier(window: Duration) -> usize {
    usize::from(window > TIERS[0].1)
}

/// The shortest interval that is kept for all of `window`.
#[must_use]
pub fn interval_ms(window: Duration) -> u64 {
    TIERS[tier(window)].0
}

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
