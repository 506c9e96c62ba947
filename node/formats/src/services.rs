//! What a runner reports about a container app's services.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A [`ServiceStatus`] with what only newer runners report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ServiceReport {
    #[serde(flatten)]
    pub status: ServiceStatus,
    /// Why its health check fails, if it keeps running nonetheless.
    pub unhealthy: Option<String>,
    /// Present if it has written much there.
    pub outside_volumes: Option<ScratchUse>,
    /// It asks for an init process, and its node has no program for that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_init: bool,
}

/// What a service has written outside volumes, without temporary files, caches and logs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ScratchUse {
    pub bytes: u64,
    /// The deepest directory that holds most of it, unless that is the root.
    pub directory: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceStatus {
    pub name: String,
    pub state: ServiceState,
    pub restarts: u32,
    /// Such as "exited with status 1".
    pub last_exit: Option<String>,
    /// Without inactive page cache. 0 on a rootless runner.
    pub memory_bytes: u64,
    /// Over all restarts. 0 on a rootless runner.
    pub cpu_micros: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServiceState {
    /// For its dependencies or the release command.
    #[default]
    Waiting,
    /// Running, but not yet healthy.
    Starting,
    Running,
    Restarting,
    /// It exited with status 0 and is not restarted.
    Completed,
    /// It failed and is not restarted.
    Failed,
    Stopped,
}

impl fmt::Display for ServiceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}
