//! An app's requests over time, from its nodes' memories and from the samples that outlive those.

use std::{collections::BTreeMap, time::Duration};

use bocage_api::{
    app::Instance,
    cache::CacheUse,
    events::AppHealth,
    samples::{self, MINUTE_MS},
    traffic::{self, HISTORY_MAX, TrafficSample, Transfer},
    words::AppKind,
};
use bocage_protocol::{id::CellId, time::millis};
use serde::Serialize;

use super::{
    gather::{Gathered, Live},
    usage::Usage,
};
use crate::say;

/// A minute's sample has reached the voters by then.
const SAMPLE_DELAY_MS: u64 = MINUTE_MS + 10_000;

#[derive(Serialize)]
pub(super) struct Report {
    health: AppHealth,
    interval_ms: u64,
    total: Point,
    /// Oldest first. The last interval is still open.
    points: Vec<Point>,
    /// Operators of the nodes that did not answer.
    pub(super) missing: Vec<String>,
    /// By node ID, for the nodes that limit it.
    bandwidth_bytes_per_second: BTreeMap<String, u64>,
    pub(super) usage: Usage,
    /// For at most the last day. Null if no request met a cache.
    cache: Option<Cache>,
}

#[derive(Serialize)]
struct Cache {
    #[serde(flatten)]
    counted: CacheUse,
    hit_rate: f64,
}

#[derive(Serialize)]
struct Point {
    time_ms: u64,
    /// False if no node is known to have run the app then, so that its zeros mean nothing.
    measured: bool,
    requests: u64,
    client_errors: u64,
    errors: u64,
    p50_ms: Option<f64>,
    p95_ms: Option<f64>,
    p99_ms: Option<f64>,
    #[serde(flatten)]
    bytes: Transfer,
}

/// Requests by part, time and short id of the node.
type Counts = BTreeMap<(CellId, u64, String), TrafficSample>;

impl Report {
    pub(super) fn of(gathered: &Gathered, now_ms: u64, window: Duration) -> Self {
        let stored = gathered.samples.iter().filter_map(|(key, sample)| Some((key.clone(), sample.requests.clone()?)));
        let (interval_ms, counts) = merge(&gathered.live, stored.collect(), now_ms, window);
        let first_ms = (now_ms.saturating_sub(millis(window)) / interval_ms + 1) * interval_ms;
        let times = (first_ms / interval_ms..=now_ms / interval_ms).map(|index| index * interval_ms);
        let mut sums: BTreeMap<_, _> = times.map(|time_ms| (time_ms, TrafficSample::default())).collect();
        let mut total = TrafficSample::default();
        for ((_, time_ms, _), requests) in &counts {
            if let Some(sum) = sums.get_mut(time_ms) {
                sum.merge(requests);
                total.merge(requests);
            }
        }
        let usage = Usage::of(&gathered.samples, window);
        let status = &gathered.status;
        // Only containers are sampled while they are idle.
        let is_measured = |time_ms: u64| {
            let is_recent = now_ms.saturating_sub(time_ms) < SAMPLE_DELAY_MS + usage.interval_ms;
            let is_serving = is_recent && status.instances.iter().any(Instance::serves);
            status.kind() != AppKind::Container || usage.is_empty() || usage.covers(time_ms) || is_serving
        };
        let point = |(time_ms, sum): (&u64, &TrafficSample)| Point::of(*time_ms, sum, is_measured(*time_ms));
        let counted = gathered.cache_use(0..u64::MAX);
        let mut report = Self {
            cache: counted.hit_rate().map(|hit_rate| Cache { counted, hit_rate }),
            health: status.health.clone(),
            interval_ms,
            total: Point::of(first_ms, &total, true),
            points: sums.iter().map(point).collect(),
            missing: gathered.missing.clone(),
            bandwidth_bytes_per_second: BTreeMap::new(),
            usage,
        };
        gathered.live.iter().for_each(|live| report.add_bytes(live));
        report
    }

    fn add_bytes(&mut self, Live { node, bytes: history, .. }: &Live) {
        self.bandwidth_bytes_per_second.extend(history.bandwidth_bytes_per_second.map(|rate| (node.clone(), rate)));
        for point in &mut self.points {
            for (_, bytes) in history.intervals.range(point.time_ms..point.time_ms + self.interval_ms) {
                (point.bytes, self.total.bytes) = (point.bytes.plus(*bytes), self.total.bytes.plus(*bytes));
            }
        }
    }

    pub(super) fn table(&self) -> String {
        let rows = self
            .points
            .iter()
            .filter(|it| it.requests > 0 || it.bytes != Transfer::default())
            .map(|it| it.row(say::time(it.time_ms)));
        let headers = ["TIME", "REQUESTS", "4XX", "5XX", "P50", "P95", "P99", "IN", "OUT"];
        let cache = self.cache.as_ref().map(|Cache { counted: CacheUse { hits, stale, misses, bypassed }, hit_rate }| {
            let percent = hit_rate * 100.0;
            format!("\ncache hit rate {percent:.1}%: {hits} fresh, {stale} stale, {misses} missed, {bypassed} bypassed\n")
        });
        say::table(headers, rows.chain([self.total.row("total".into())])) + &cache.unwrap_or_default()
    }
}

/// Returns the interval too. It is the nodes' own, unless only the coarser samples have some of the requests.
fn merge(live: &[Live], stored: Counts, now_ms: u64, window: Duration) -> (u64, Counts) {
    let summed = |interval_ms: u64| {
        let mut counts = Counts::new();
        for Live { cell, node, requests, .. } in live {
            for sample in requests {
                let time_ms = sample.time_ms / interval_ms * interval_ms;
                counts.entry((*cell, time_ms, say::short(node))).or_default().merge(sample);
            }
        }
        counts
    };
    let (coarse_ms, from_ms) = (samples::interval_ms(window), now_ms.saturating_sub(millis(window)));
    let (mut counts, mut has_lost_some) = (summed(coarse_ms), false);
    // A sample that began before the window has more than the nodes were asked for.
    for (key, sample) in stored.into_iter().filter(|((_, time_ms, _), _)| *time_ms > from_ms) {
        let known = counts.entry(key).or_default();
        if sample.requests > known.requests {
            (*known, has_lost_some) = (sample, true);
        }
    }
    if has_lost_some || window > HISTORY_MAX {
        return (coarse_ms, counts);
    }
    let fine_ms = traffic::interval_ms(window);
    (fine_ms, summed(fine_ms))
}

impl Point {
    fn of(time_ms: u64, sample: &TrafficSample, is_measured: bool) -> Self {
        let TrafficSample { requests, client_errors, errors, .. } = *sample;
        let [p50_ms, p95_ms, p99_ms] = [50, 95, 99].map(|percent| sample.percentile_ms(percent));
        let measured = is_measured || requests > 0;
        Self { time_ms, measured, requests, client_errors, errors, p50_ms, p95_ms, p99_ms, bytes: Transfer::default() }
    }

    fn row(&self, label: String) -> [String; 9] {
        let [p50, p95, p99] = [self.p50_ms, self.p95_ms, self.p99_ms]
            .map(|ms| ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.1} ms")));
        let [requests, client_errors, errors] =
            [self.requests, self.client_errors, self.errors].map(|it| it.to_string());
        let [received, sent] = [self.bytes.received_bytes, self.bytes.sent_bytes].map(say::in_bytes);
        [label, requests, client_errors, errors, p50, p95, p99, received, sent]
    }
}

#[cfg(test)]
mod tests {
    use bocage_api::traffic::TransferHistory;

    use super::*;

    #[test]
    fn samples_fill_in_what_no_node_remembers_and_count_nothing_twice() {
        let (cell, count) =
            (CellId::default(), |time_ms, requests| TrafficSample { time_ms, requests, ..TrafficSample::default() });
        let live = [Live {
            cell,
            node: "aaaaaaaazzzz".into(),
            operator: String::new(),
            requests: vec![count(600_000, 2), count(610_000, 3), count(660_000, 4)],
            bytes: TransferHistory::default(),
            cache: BTreeMap::new(),
        }];
        for (story, stored, expected) in [
            ("no samples", &[][..], (10_000, 9)),
            ("the same requests", &[(600_000, "aaaaaaaa", 5)], (10_000, 9)),
            ("a node that is gone", &[(600_000, "aaaaaaaa", 5), (540_000, "bbbbbbbb", 7)], (60_000, 16)),
            ("a node that has restarted", &[(600_000, "aaaaaaaa", 6)], (60_000, 10)),
            ("a minute that began before the window", &[(360_000, "aaaaaaaa", 6)], (10_000, 9)),
        ] {
            let stored =
                stored.iter().map(|(time_ms, node, requests)| ((cell, *time_ms, (*node).into()), count(0, *requests)));
            let (interval_ms, counts) = merge(&live, stored.collect(), 690_000, Duration::from_mins(5));
            assert_eq!((interval_ms, counts.values().map(|it| it.requests).sum()), expected, "{story}");
        }
    }
}
