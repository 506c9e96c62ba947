//! What an app has used on each of its nodes, minute by minute. Its voters keep a week of it.

use std::{collections::BTreeMap, time::Duration};

use serde::{Deserialize, Serialize};

use crate::traffic::{HISTORY_MAX, TrafficSample};

/// The age of the oldest metrics.
pub const SAMPLES_KEPT: Duration = Duration::from_hours(7 * 24);
pub const MINUTE_MS: u64 = 60_000;

/// One node's part of an app, for a minute or the sum of several. A stored format: fields may be added with a default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sample {
    /// The start, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The short id of the node that measured it.
    pub node: String,
    pub minutes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests: Option<TrafficSample>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub services: BTreeMap<String, ServiceUse>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volumes: Option<VolumeUse>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceUse {
    pub cpu_micros: u64,
    /// The most that was seen.
    pub memory_bytes: u64,
    /// Outside volumes, like `read_bytes`.
    pub written_bytes: u64,
    pub read_bytes: u64,
    /// Counted by the app whose route leads to the service.
    pub requests: u64,
    /// Those with a 5xx response, or none.
    pub errors: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeUse {
    pub written_bytes: u64,
    /// Calls of `fsync` and the like, and the time until a quorum had their data.
    pub commits: u64,
    pub commit_micros: u64,
}

impl Sample {
    /// Adds another minute of the same node.
    pub fn extend(&mut self, other: &Self) {
        self.minutes = self.minutes.saturating_add(other.minutes);
        if let Some(requests) = &other.requests {
            self.requests.get_or_insert_default().merge(requests);
        }
        for (name, theirs) in &other.services {
            let own = self.services.entry(name.clone()).or_default();
            own.cpu_micros = own.cpu_micros.saturating_add(theirs.cpu_micros);
            own.memory_bytes = own.memory_bytes.max(theirs.memory_bytes);
            own.written_bytes = own.written_bytes.saturating_add(theirs.written_bytes);
            own.read_bytes = own.read_bytes.saturating_add(theirs.read_bytes);
            own.requests = own.requests.saturating_add(theirs.requests);
            own.errors = own.errors.saturating_add(theirs.errors);
        }
        if let Some(theirs) = other.volumes {
            self.volumes.get_or_insert_default().extend(theirs);
        }
    }
}

impl VolumeUse {
    pub fn extend(&mut self, other: Self) {
        self.written_bytes = self.written_bytes.saturating_add(other.written_bytes);
        self.commits = self.commits.saturating_add(other.commits);
        self.commit_micros = self.commit_micros.saturating_add(other.commit_micros);
    }
}

/// The interval that gives at most 288 points for a window.
#[must_use]
pub fn interval_ms(window: Duration) -> u64 {
    if window <= Duration::from_hours(1) {
        MINUTE_MS
    } else if window <= HISTORY_MAX {
        5 * MINUTE_MS
    } else {
        60 * MINUTE_MS
    }
}
