//! How edges treat an app's requests: the manifest's `[http]` section.
use std::time::Duration;

use bocage_base::codec;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// Start from [`HttpPolicy::default`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HttpPolicy {
    /// A request ends when neither of its bodies has moved for this long.
    #[cbor(n(0), with = "codec::duration_ms")]
    pub idle_timeout: Duration,
    /// The app recognises repeats by their `Idempotency-Key`, so a request that may have run can run again.
    #[n(1)]
    pub retry_keyed: bool,
    /// In a route, the generation of the app's cached pages if it has a cache. A release's own value is ignored.
    #[n(2)]
    #[serde(skip)]
    #[doc(hidden)]
    pub cache_generation: Option<u64>,
}

impl HttpPolicy {
    /// The shortest `idle_timeout`.
    pub const IDLE_TIMEOUT_MIN: Duration = Duration::from_secs(1);
    /// The longest `idle_timeout`. An idle request holds a slot and memory on a hoster's node.
    pub const IDLE_TIMEOUT_MAX: Duration = Duration::from_hours(1);
}

impl Default for HttpPolicy {
    fn default() -> Self {
        Self { idle_timeout: Duration::from_mins(1), retry_keyed: false, cache_generation: None }
    }
}
