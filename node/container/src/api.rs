//! What the daemon and the runner exchange.

use std::{fmt, io};

use bocage_workload::{App, Options};
use serde::{Deserialize, Serialize};

pub use bocage_formats::{
    exec::Exec,
    services::{ScratchUse, ServiceReport, ServiceState, ServiceStatus},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Info {
    /// As OCI spells it: `amd64`, `arm64`.
    pub architecture: String,
    pub rootless: bool,
    pub volumes: bool,
    pub warnings: Vec<String>,
}

/// An [`Info`] with what only newer runners report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Features {
    #[serde(flatten)]
    pub info: Info,
    /// It applies all of a [`PodSpec`].
    #[serde(default)]
    pub options: bool,
    /// It hands over connections to other apps.
    #[serde(default)]
    pub network: bool,
    /// Of the file system that holds its images, scratch space and volumes.
    #[serde(default)]
    pub disk_size_bytes: Option<u64>,
    #[serde(default)]
    pub disk_free_bytes: Option<u64>,
}

/// A [`Launch`] with what only newer runners apply.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PodSpec {
    pub launch: Launch,
    pub options: Options,
    /// See [`Client::resume`](crate::Client::resume).
    pub has_served: bool,
    /// The secrets within its commands and variables, which errors must not quote.
    pub redacted: Vec<String>,
    /// The app's hostnames, its own first. See [`Client::accept_hairpin`](crate::Client::accept_hairpin).
    pub hostnames: Vec<String>,
    /// The ports in its URLs.
    pub edge_ports: std::collections::BTreeSet<u16>,
    /// Lowercase names that lead to services of other apps.
    pub links: std::collections::BTreeMap<String, crate::PrivateName>,
    /// Set it only after [`Client::compare`](crate::Client::compare) has found changes: an older runner ignores it.
    #[doc(hidden)]
    pub update: Option<Update>,
}

/// Starts a pod within a running one, whose unchanged services it takes over when that one is stopped.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Update {
    /// The running pod.
    pub of: String,
    /// The services that get HTTP requests by a route.
    pub routed: std::collections::BTreeSet<String>,
    /// The node has memory for old and new containers at once.
    pub has_room: bool,
}

impl From<Launch> for PodSpec {
    fn from(launch: Launch) -> Self {
        Self { launch, ..Self::default() }
    }
}

/// A pod to start. It holds secrets, so it is not `Debug`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Launch {
    /// Up to 100 of `a-z`, `0-9` and `-`.
    pub pod: String,
    /// Opaque to the runner, and returned in [`PodStatus`].
    pub label: String,
    /// Selects the layer cache.
    pub owner: String,
    pub app: App,
    /// For every service.
    pub env: Vec<(String, String)>,
    pub secrets: Vec<(String, Vec<u8>)>,
    pub run_release_command: bool,
    /// The key for [`Volumes::attach`](crate::Volumes::attach).
    pub volumes: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodStatus {
    pub pod: String,
    pub label: String,
    /// Its start succeeded and it is not stopping. This stays true while a service restarts.
    pub ready: bool,
    pub services: Vec<ServiceStatus>,
}

/// A [`PodStatus`] with what only newer runners report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PodReport {
    #[serde(flatten)]
    pub status: PodStatus,
    /// By service.
    #[serde(default)]
    pub out_of_memory: std::collections::BTreeMap<String, OutOfMemory>,
    #[serde(default)]
    pub is_stopping: bool,
    /// Its services get unlimited time to become healthy, because they may be recovering its volumes.
    #[serde(default)]
    pub may_recover: bool,
    /// The services that keep running although their health checks fail, each with the cause.
    #[serde(default)]
    pub unhealthy: std::collections::BTreeMap<String, String>,
    /// What its running containers have written to block devices. Volumes are not among those.
    #[serde(default)]
    pub written_bytes: u64,
    /// The same by service.
    #[serde(default)]
    pub written_bytes_by_service: std::collections::BTreeMap<String, u64>,
    /// What each has read from block devices, which leaves out the page cache.
    #[serde(default)]
    pub read_bytes_by_service: std::collections::BTreeMap<String, u64>,
    /// The services that have made way for an update.
    #[serde(default)]
    pub displaced: std::collections::BTreeSet<String>,
    /// The private services whose last run completed, and which only their restart policy runs again.
    #[serde(default)]
    pub repeating: std::collections::BTreeSet<String>,
    /// The services that run without the init process that they ask for.
    #[serde(default)]
    pub without_init: std::collections::BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OutOfMemory {
    /// Rises when the kernel has killed any of the service's processes.
    pub count: u32,
    pub limit_bytes: u64,
}

/// The bytes on a pod's outbound connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OutboundBytes {
    pub sent: u64,
    pub received: u64,
    /// Those of both that had to wait.
    pub throttled: u64,
}

/// A line of a service's output. The runner's own lines start with `bocage: `.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    /// Unix time.
    pub at_ms: u64,
    pub service: String,
    pub stderr: bool,
    pub text: String,
}

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub kind: ErrorKind,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorKind {
    /// The runner is down, shutting down or of another protocol version. The request may have taken effect.
    Unreachable,
    /// There is no such pod, or it was stopped before it became ready.
    NotFound,
    /// Nothing accepts connections on that port.
    Refused,
    /// The app or the request is at fault, and would fail on another node too.
    App,
    /// This machine is at fault.
    Host,
}

impl Error {
    #[must_use]
    pub fn is_unreachable(&self) -> bool {
        self.kind == ErrorKind::Unreachable
    }

    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    pub(crate) fn app(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::App, message)
    }

    pub(crate) fn host(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Host, message)
    }

    pub(crate) fn in_service(self, name: &str) -> Self {
        Self::new(self.kind, format!("service {name:?}: {self}"))
    }
}

/// Turns a system error into "cannot ACTION: cause".
pub(crate) trait Context<T> {
    fn or_cannot(self, action: impl fmt::Display) -> Result<T>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn or_cannot(self, action: impl fmt::Display) -> Result<T> {
        self.map_err(|error| Error::host(format!("cannot {action}: {}", error.into())))
    }
}
