//! The description of a container app, shared by the CLI, the daemon and the runner.
//!
//! A release of such an app is a blob tree that holds [`APP_FILE`] and one file per [`Layer`]. The description is a
//! stored format: fields may be added with a default, and never renamed. Unknown fields are an error, so that an old
//! runner does not silently ignore a setting.

mod changes;
mod check;
mod entrypoint;
mod image;
mod names;
mod options;
mod service;
mod stop;
mod values;

use serde::{Deserialize, Serialize};

pub use check::{APP_BYTES_MAX, Invalid, LAYERS_MAX, SERVICES_MAX, is_name};
pub use image::{Compression, Digest, Image, ImageConfig, Layer};
pub use names::{app_name, outbound_host};
pub use options::{Edge, MountOptions, OPTIONS_FILE, Options, ServiceOptions, ULIMITS, UrlOwner, is_namespaced_sysctl};
pub use service::{Condition, Dependency, Healthcheck, Limits, Mount, MountSource, Probe, Restart, Service};
pub use values::Value;

/// For Bocage's own crates. It may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::{
        changes::{Change, Changes, Facts, Observed, Version},
        entrypoint::{
            BUILDPACK_LAUNCHER, as_script, exec_arguments, portable_command, release_arguments, written_command,
        },
    };
}

/// The description's path in a release's tree.
pub const APP_FILE: &str = "app.json";

/// Starts [`APP_FILE`] if the release requires its options. A 0.2.0 node that already runs the app overlooks a
/// capability that it does not know, but rejects this field, and quotes it.
const GUARD: &[u8] = br#"{"needs a node newer than 0.2.0":true,"#;

/// Services that run together on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct App {
    pub services: Vec<Service>,
    /// The only port that the world can reach. `None` for workers and databases.
    pub ingress: Option<Ingress>,
    pub release_command: Option<ReleaseCommand>,
    /// `None`: any public address. Otherwise only these, each `HOST` or `HOST:PORT`, where `HOST` is a name, `*.` and a
    /// name, or a public address.
    pub outbound: Option<Vec<String>>,
    /// Bounds what all services together write outside volumes.
    pub scratch_bytes: u64,
    /// An app that is not healthy after this long has failed to start. Health checks with a longer allowance extend it.
    pub start_timeout_ms: u64,
}

impl Default for App {
    fn default() -> Self {
        Self {
            services: Vec::new(),
            ingress: None,
            release_command: None,
            outbound: None,
            scratch_bytes: 1 << 30,
            start_timeout_ms: 120_000,
        }
    }
}

/// Where the edge sends requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ingress {
    pub service: String,
    pub port: u16,
    /// Send every request as cleartext HTTP/2. gRPC requests always are.
    #[serde(default)]
    pub http2: bool,
}

/// Runs to completion in a service's image and environment, after its dependencies are up and before it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReleaseCommand {
    pub service: String,
    /// Replaces the service's command. A shell or a buildpack's process as the entrypoint does not swallow it.
    pub command: Vec<String>,
}

impl App {
    /// Parses and checks [`APP_FILE`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Invalid> {
        if bytes.len() > APP_BYTES_MAX {
            return Err(Invalid(format!("the app's description exceeds {APP_BYTES_MAX} bytes")));
        }
        let unguarded = bytes.strip_prefix(GUARD).map(|rest| [b"{", rest].concat());
        let app: Self = serde_json::from_slice(unguarded.as_deref().unwrap_or(bytes)).map_err(|error| {
            Invalid(format!("cannot read the app's description, which may need a newer node: {error}"))
        })?;
        app.check()?;
        Ok(app)
    }

    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all keys are strings")
    }

    #[must_use]
    pub fn service(&self, name: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.name == name)
    }

    /// Every image layer and shipped archive, once.
    #[must_use]
    pub fn layers(&self) -> Vec<&Layer> {
        let mut layers: Vec<&Layer> = self.services.iter().flat_map(Service::layers).collect();
        layers.sort_by_key(|layer| &layer.digest);
        layers.dedup_by_key(|layer| &layer.digest);
        layers
    }

    /// The sum of the services' memory limits.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.services.iter().fold(0, |sum, service| sum.saturating_add(service.limits.memory_bytes))
    }

    /// Scratch space and unpacked layers.
    #[must_use]
    pub fn disk_bytes(&self) -> u64 {
        self.layers().iter().fold(self.scratch_bytes, |sum, layer| sum.saturating_add(layer.unpacked_bytes))
    }

    /// The sum of the services' CPU reservations.
    #[must_use]
    pub fn cpu_millis(&self) -> u64 {
        self.services.iter().fold(0, |sum, service| sum.saturating_add(service.limits.cpu_millis))
    }
}
