//! One container of an app.

use serde::{Deserialize, Serialize};

use crate::{Image, Layer};

/// Where an option is `None`, the image's value applies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Service {
    pub name: String,
    /// Further names that resolve to it.
    pub aliases: Vec<String>,
    pub hostname: Option<String>,
    /// Services reach each other if they share a network. Empty: `default`.
    pub networks: Vec<String>,
    /// It has no outbound access.
    pub internal: bool,
    pub image: Image,
    /// Setting it also drops the image's command, as in Docker.
    pub entrypoint: Option<Vec<String>>,
    pub command: Option<Vec<String>>,
    /// Overrides the image's. The app's `[env]` and then its secrets override both.
    pub env: Vec<(String, String)>,
    pub user: Option<String>,
    pub working_dir: Option<String>,
    pub stop_signal: Option<String>,
    /// Between the stop signal and `SIGKILL`. `None`: 10 s.
    pub stop_grace_ms: Option<u64>,
    pub healthcheck: Option<Healthcheck>,
    pub depends_on: Vec<Dependency>,
    pub restart: Restart,
    pub limits: Limits,
    pub mounts: Vec<Mount>,
    pub read_only: bool,
    /// Keep standard input open, as some development servers need.
    pub stdin_open: bool,
    /// Capabilities to drop from the default set, without `CAP_`, or `ALL`.
    pub cap_drop: Vec<String>,
    /// Capabilities of the default set to keep despite `cap_drop`.
    pub cap_keep: Vec<String>,
}

impl Service {
    /// The program and its arguments. `command` replaces the service's.
    #[must_use]
    pub fn arguments(&self, command: Option<&[String]>) -> Vec<String> {
        let image = &self.image.config;
        let inherited = if self.entrypoint.is_some() { &[][..] } else { &image.command };
        let command = command.or(self.command.as_deref()).unwrap_or(inherited);
        [self.entrypoint.as_deref().unwrap_or(&image.entrypoint), command].concat()
    }

    #[must_use]
    pub fn mounts_volume(&self) -> bool {
        self.mounts.iter().any(|mount| matches!(mount.source, MountSource::Volume(_)))
    }

    pub(crate) fn layers(&self) -> impl Iterator<Item = &Layer> {
        self.image.layers.iter().chain(self.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Files(layer) => Some(layer),
            _ => None,
        }))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Dependency {
    pub service: String,
    pub condition: Condition,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    Started,
    Healthy,
    /// It exited with status 0. Such a service is not restarted after that.
    Completed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Restart {
    #[default]
    Always,
    /// With the most attempts, if limited.
    OnFailure(Option<u32>),
    Never,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Healthcheck {
    pub probe: Probe,
    pub interval_ms: u64,
    pub timeout_ms: u64,
    /// Failures do not count for this long after a start.
    pub start_period_ms: u64,
    pub retries: u32,
}

impl Default for Healthcheck {
    /// Docker's defaults.
    fn default() -> Self {
        Self { probe: Probe::Inherit, interval_ms: 30_000, timeout_ms: 30_000, start_period_ms: 0, retries: 3 }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Probe {
    /// The image's probe, if it has one.
    Inherit,
    Disabled,
    /// Healthy on exit status 0.
    Command(Vec<String>),
    /// Healthy on a status below 400.
    Http {
        port: u16,
        path: String,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    pub memory_bytes: u64,
    /// Reserved, and its weight under contention. It may burst above this.
    pub cpu_millis: u64,
    pub cpu_millis_max: Option<u64>,
    pub pids: u32,
    pub shm_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { memory_bytes: 512 << 20, cpu_millis: 100, cpu_millis_max: None, pids: 1_024, shm_bytes: 64 << 20 }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mount {
    pub source: MountSource,
    /// An absolute path in the container.
    pub target: String,
    #[serde(default)]
    pub read_only: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum MountSource {
    /// The file or directory `data` of an archive that ships with the release. Writes to it use scratch space.
    Files(Layer),
    /// One of the app's secrets, as a file in memory. A secret that any service mounts is not set as a variable.
    Secret(String),
    /// A replicated volume, by name.
    Volume(String),
    /// The image's files at the target, in scratch space. It uncovers them below another mount.
    Scratch,
    /// Memory, counted in the service's limit.
    Tmpfs,
}
