//! An app's requests and transferred bytes over time.

use std::{collections::BTreeMap, time::Duration};

use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The age of the oldest request counts.
pub const HISTORY_MAX: Duration = Duration::from_hours(24);

/// Each resolution's interval in milliseconds, and how long it is kept.
pub const TIERS: [(u64, Duration); 2] = [(10_000, Duration::from_hours(1)), (300_000, HISTORY_MAX)];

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

    #[doc(hidden)]
    pub fn count(&mut self, status: StatusCode, took: Duration) {
        let power = took.as_micros().clamp(1, u32::MAX.into()).pow(BINS_PER_OCTAVE.into());
        *self.latency.entry(u8::try_from(power.ilog2()).unwrap_or(u8::MAX)).or_default() += 1;
        self.requests += 1;
        self.client_errors += u64::from(status.is_client_error());
        self.errors += u64::from(status.is_server_error());
    }
}

pub fn tier(window: Duration) -> usize {
    usize::from(window > TIERS[0].1)
}

/// The shortest interval that is kept for all of `window`.
#[must_use]
pub fn interval_ms(window: Duration) -> u64 {
    TIERS[tier(window)].0
}

/// Bytes as the app sees them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct Transfer {
    pub received_bytes: u64,
    pub sent_bytes: u64,
    /// Those of both that had to wait for the offer's bandwidth.
    pub throttled_bytes: u64,
}

/// An app's bytes on one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TransferHistory {
    /// The node's limit in each direction. Null if there is none.
    pub bandwidth_bytes_per_second: Option<u64>,
    /// By each interval's start, in milliseconds since the Unix epoch.
    pub intervals: BTreeMap<u64, Transfer>,
}

impl Transfer {
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            received_bytes: self.received_bytes.saturating_add(other.received_bytes),
            sent_bytes: self.sent_bytes.saturating_add(other.sent_bytes),
            throttled_bytes: self.throttled_bytes.saturating_add(other.throttled_bytes),
        }
    }
}
