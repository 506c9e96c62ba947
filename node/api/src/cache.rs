//! What an app's edge cache did with its requests.

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// By each interval's start, in milliseconds since the Unix epoch.
pub type CacheHistory = BTreeMap<u64, CacheUse>;

/// Requests, by what the cache did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Encode, Decode, ToSchema)]
#[serde(default)]
pub struct CacheUse {
    /// Answered with a fresh page.
    #[n(0)]
    pub hits: u64,
    /// Answered with a page past its lifetime.
    #[n(1)]
    pub stale: u64,
    /// Could have been answered from the cache, and went to the app.
    #[n(2)]
    pub misses: u64,
    /// Writes, requests with credentials, and excluded paths.
    #[n(3)]
    pub bypassed: u64,
}

impl CacheUse {
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            hits: self.hits.saturating_add(other.hits),
            stale: self.stale.saturating_add(other.stale),
            misses: self.misses.saturating_add(other.misses),
            bypassed: self.bypassed.saturating_add(other.bypassed),
        }
    }

    /// The part of all requests that the app was spared, from 0 to 1. `None` without requests.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "it is a ratio")]
    pub fn hit_rate(self) -> Option<f64> {
        let spared = self.hits as f64 + self.stale as f64;
        let all = spared + self.misses as f64 + self.bypassed as f64;
        (all > 0.0).then(|| spared / all)
    }
}
