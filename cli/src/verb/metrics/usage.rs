//! What an app's services and volumes have used over time. An interval that no node measured has no point.

use std::{collections::BTreeMap, time::Duration};

use bocage_api::{
    samples::{MINUTE_MS, Sample, VolumeUse, interval_ms},
    traffic::TrafficSample,
};
use bocage_protocol::id::CellId;
use serde::Serialize;

use crate::say;

#[derive(Serialize)]
pub(super) struct Usage {
    pub(super) interval_ms: u64,
    /// Oldest first.
    pub(super) points: Vec<Point>,
}

/// Rates are for the minutes that were measured.
#[derive(Default, Serialize)]
pub(super) struct Point {
    pub(super) time_ms: u64,
    /// Summed over each service's instances.
    pub(super) services: BTreeMap<String, Service>,
    pub(super) volume_written_bytes_per_second: Option<u64>,
    /// The mean time of an `fsync` on the volumes.
    pub(super) commit_ms: Option<f64>,
    #[serde(skip)]
    pub(super) requests: TrafficSample,
    #[serde(skip)]
    pub(super) seconds: u64,
}

#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct Service {
    pub(super) cpu_millis: u64,
    /// The sum of its instances' peaks.
    pub(super) memory_bytes: u64,
    /// Outside volumes, like the reads.
    pub(super) written_bytes_per_second: u64,
    pub(super) read_bytes_per_second: u64,
    /// From visitors, in the whole interval.
    pub(super) requests: u64,
    pub(super) errors: u64,
}

impl Usage {
    pub(super) fn of(samples: &BTreeMap<(CellId, u64, String), Sample>, window: Duration) -> Self {
        let (interval_ms, mut by_time) = (interval_ms(window), BTreeMap::<_, Vec<_>>::new());
        for sample in samples.values() {
            by_time.entry(sample.time_ms).or_default().push(sample);
        }
        Self { interval_ms, points: by_time.iter().map(|(time_ms, all)| Point::of(*time_ms, all)).collect() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.points.is_empty()
    }

    pub(super) fn covers(&self, time_ms: u64) -> bool {
        self.points
            .binary_search_by_key(&(time_ms / self.interval_ms * self.interval_ms), |point| point.time_ms)
            .is_ok()
    }

    /// Each service's mean and peak, and when the peak was.
    pub(super) fn table(&self) -> String {
        let mut by_service = BTreeMap::<_, Vec<_>>::new();
        for point in &self.points {
            for (name, used) in &point.services {
                by_service.entry(name).or_default().push((point.time_ms, *used));
            }
        }
        if by_service.is_empty() {
            return String::new();
        }
        let row = |(name, points): (&String, Vec<(u64, Service)>)| {
            let peak = |value: fn(&Service) -> u64| {
                points.iter().map(|(at, used)| (value(used), *at)).max().unwrap_or_default()
            };
            let mean_cpu = points.iter().map(|(_, used)| used.cpu_millis).sum::<u64>() / points.len() as u64;
            let (peak_cpu, peak_at) = peak(|used| used.cpu_millis);
            [
                say::printable(name),
                format!("{mean_cpu}m"),
                format!("{peak_cpu}m at {}", say::time(peak_at)),
                say::in_bytes(peak(|used| used.memory_bytes).0),
                format!("{}/s", say::in_bytes(peak(|used| used.written_bytes_per_second).0)),
                format!("{}/s", say::in_bytes(peak(|used| used.read_bytes_per_second).0)),
                points.iter().map(|(_, used)| used.requests).sum::<u64>().to_string(),
                points.iter().map(|(_, used)| used.errors).sum::<u64>().to_string(),
            ]
        };
        let columns = ["SERVICE", "CPU", "PEAK CPU", "PEAK MEMORY", "PEAK WRITES", "PEAK READS", "REQUESTS", "ERRORS"];
        let table = say::table(columns, by_service.into_iter().map(row));
        let commits = self.points.iter().filter_map(|point| Some((point.commit_ms?, point.time_ms)));
        let slowest = commits.max_by(|one, other| one.0.total_cmp(&other.0));
        let volumes = slowest
            .map(|(ms, at)| format!("Commits to its volumes were slowest at {}, with {ms:.1} ms.\n", say::time(at)));
        format!("\n{table}{}", volumes.unwrap_or_default())
    }
}

impl Point {
    fn of(time_ms: u64, samples: &[&Sample]) -> Self {
        let minutes = samples.iter().map(|sample| sample.minutes).max().unwrap_or(0).max(1);
        let seconds = minutes.saturating_mul(MINUTE_MS / 1_000);
        let (mut point, mut volumes) = (Self { time_ms, seconds, ..Self::default() }, None::<VolumeUse>);
        for sample in samples {
            for (name, used) in &sample.services {
                let sum = point.services.entry(name.clone()).or_default();
                sum.cpu_millis = sum.cpu_millis.saturating_add(used.cpu_micros / 1_000 / seconds);
                sum.memory_bytes = sum.memory_bytes.saturating_add(used.memory_bytes);
                sum.written_bytes_per_second =
                    sum.written_bytes_per_second.saturating_add(used.written_bytes / seconds);
                sum.read_bytes_per_second = sum.read_bytes_per_second.saturating_add(used.read_bytes / seconds);
                sum.requests = sum.requests.saturating_add(used.requests);
                sum.errors = sum.errors.saturating_add(used.errors);
            }
            if let Some(requests) = &sample.requests {
                point.requests.merge(requests);
            }
            if let Some(used) = sample.volumes {
                volumes.get_or_insert_default().extend(used);
            }
        }
        point.volume_written_bytes_per_second = volumes.map(|used| used.written_bytes / seconds);
        let commit_micros = volumes.and_then(|used| used.commit_micros.checked_div(used.commits));
        point.commit_ms = commit_micros.map(|micros| Duration::from_micros(micros).as_secs_f64() * 1e3);
        point
    }
}
