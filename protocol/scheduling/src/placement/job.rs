//! Scheduled jobs: the manifest's `[[cron]]` entries.

use std::time::Duration;

use bocage_base::codec;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// Scheduled jobs of one app.
pub const JOBS_MAX: usize = 32;
/// One job as encoded, with its path or command.
pub const JOB_BYTES_MAX: usize = 4 << 10;

/// Requests `path`, or else runs `command`, on one instance per tick.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct Job {
    /// Unique within the app.
    #[n(0)]
    pub name: String,
    /// A cron expression.
    #[n(1)]
    pub schedule: String,
    /// An IANA name. `None`: UTC.
    #[n(2)]
    pub timezone: Option<String>,
    #[cbor(n(3), with = "codec::duration_ms")]
    pub timeout: Duration,
    #[n(4)]
    pub path: Option<String>,
    /// `None`: GET.
    #[n(5)]
    pub method: Option<String>,
    #[n(6)]
    pub command: Vec<String>,
    /// Where the command runs. `None`: the public or only service.
    #[n(7)]
    pub service: Option<String>,
}
