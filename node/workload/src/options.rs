//! Settings of a container app that [`App`](crate::App) has no fields for.
//!
//! They are a second file in the release's tree, which 0.2.0 nodes ignore. A release that would misbehave without them
//! therefore requires a capability: see [`Options::are_required`].

mod check;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::LazyLock,
};

use serde::{Deserialize, Serialize};

use crate::{APP_BYTES_MAX, App, Condition, Invalid, Layer};

/// The options' path in a release's tree. Without the file, the defaults apply.
pub const OPTIONS_FILE: &str = "options.json";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Options {
    pub services: BTreeMap<String, ServiceOptions>,
    /// The public service gets no `PORT` variable.
    pub omit_port: bool,
    /// By volume: an archive whose directory `data` fills it when it is new.
    pub seeds: BTreeMap<String, Layer>,
    /// Volumes that never get the image's files, as a bind mount does not.
    pub no_copy: BTreeSet<String>,
    /// The values that the node puts in place of their [placeholders](crate::Value).
    pub values: BTreeSet<crate::Value>,
    /// Texts with placeholders, which services mount like secrets of these names.
    pub templates: BTreeMap<String, String>,
    /// The ports among which the tenant chose the public one at a prompt. Only the CLI reads it, so as not to ask again.
    pub port_question: Option<String>,
    /// The app began with Docker Compose's defaults, and not those of 0.2.0. Only the CLI reads it.
    pub follows_docker: bool,
    /// Gives the app's URL the same port on every node. Without it, each node uses its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub edge: Option<Edge>,
}

/// The public ports of the node that a release was deployed through.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Edge {
    /// The mesh's id. The ports do not apply after a restore in another mesh.
    pub mesh: String,
    pub http_port: u16,
    pub https_port: Option<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<UrlOwner>,
}

/// Another app of the same tenant, whose URL this one uses in place of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UrlOwner {
    pub app: String,
    /// Replaces that app's hostname.
    pub domain: Option<String>,
    pub is_certified: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ServiceOptions {
    /// PID 1 is an init process that forwards signals and reaps orphans.
    pub init: bool,
    pub extra_hosts: Vec<(String, IpAddr)>,
    /// Soft and hard limits by name, such as `nofile`. `u64::MAX` is unlimited. The runner caps them.
    pub ulimits: BTreeMap<String, (u64, u64)>,
    pub sysctls: BTreeMap<String, String>,
    /// The TCP ports that it is declared to listen on, besides its image's.
    pub ports: BTreeSet<u16>,
    /// Such services pool their memory limits, and each may use the whole pool.
    pub pools_memory: bool,
    /// The service whose network namespace it joins.
    pub network_of: Option<String>,
    /// What a service of another app waits for. The pod is not ready before that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaited: Option<Condition>,
    /// By target.
    pub mounts: BTreeMap<String, MountOptions>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct MountOptions {
    /// Of a secret or a shipped file, like `uid` and `gid`.
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    /// Mounts this relative path of a volume or shipped directory. It is created as a directory if it is missing.
    pub subpath: Option<String>,
    /// Mounts of shipped files with the same key have the same archive, and see each other's writes.
    pub share: Option<String>,
}

impl Options {
    /// Parses [`OPTIONS_FILE`], and checks it against its app.
    pub fn decode(bytes: &[u8], app: &App) -> Result<Self, Invalid> {
        if bytes.len() > APP_BYTES_MAX {
            return Err(Invalid(format!("the app's options exceed {APP_BYTES_MAX} bytes")));
        }
        let options: Self = serde_json::from_slice(bytes)
            .map_err(|error| Invalid(format!("cannot read the app's options, which may need a newer node: {error}")))?;
        options.check(app)?;
        Ok(options)
    }

    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all keys are strings")
    }

    /// The [`APP_FILE`](crate::APP_FILE) of a release with these options. If they are required, 0.2.0 cannot read it.
    #[must_use]
    pub fn encode_app(&self, app: &App) -> Vec<u8> {
        if self.are_required() { [crate::GUARD, &app.encode()[1..]].concat() } else { app.encode() }
    }

    /// A service's options, which may be the defaults.
    #[must_use]
    pub fn service(&self, name: &str) -> &ServiceOptions {
        static DEFAULT: LazyLock<ServiceOptions> = LazyLock::new(ServiceOptions::default);
        self.services.get(name).unwrap_or(&DEFAULT)
    }

    /// The service whose network namespace this one uses, usually itself. `None` if they form a cycle.
    #[must_use]
    pub fn network_owner<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        let next = |name: &&str| self.service(name).network_of.as_deref();
        std::iter::successors(Some(name), next).take(crate::SERVICES_MAX).find(|name| next(name).is_none())
    }

    /// The app's layers and the seeds, once each.
    #[must_use]
    pub fn layers<'a>(&'a self, app: &'a App) -> Vec<&'a Layer> {
        let all = self.seeds.values().chain(app.layers()).map(|layer| (&layer.digest, layer));
        all.collect::<BTreeMap<_, _>>().into_values().collect()
    }

    /// Whether a node that ignores these options must not run the release. The others were ignored in 0.2.0 too.
    #[must_use]
    pub fn are_required(&self) -> bool {
        let is_required = |it: &ServiceOptions| {
            !it.extra_hosts.is_empty() || it.network_of.is_some() || it.mounts.values().any(|it| it.subpath.is_some())
        };
        !(self.seeds.is_empty() && self.values.is_empty()) || self.services.values().any(is_required)
    }

    /// The unpacked seeds, which [`App::disk_bytes`] does not count.
    #[must_use]
    pub fn disk_bytes(&self) -> u64 {
        self.seeds.values().fold(0, |sum, layer| sum.saturating_add(layer.unpacked_bytes))
    }
}

/// Whether a kernel parameter affects only a container's own network or IPC namespace. The list is Docker's.
#[must_use]
pub fn is_namespaced_sysctl(name: &str) -> bool {
    const IPC: [&str; 8] = ["msgmax", "msgmnb", "msgmni", "sem", "shmall", "shmmax", "shmmni", "shm_rmid_forced"];
    let is_known = name.starts_with("net.")
        || name.starts_with("fs.mqueue.")
        || name.strip_prefix("kernel.").is_some_and(|it| IPC.contains(&it));
    is_known && name.split('.').all(crate::is_name)
}

/// The names of resource limits.
pub const ULIMITS: [&str; 16] = [
    "as",
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Service, Value};

    #[test]
    fn an_older_node_cannot_read_an_app_whose_options_are_required() {
        let service = Service { name: "a".into(), command: Some(vec!["run".into()]), ..Service::default() };
        let app = App { services: vec![service], ..App::default() };
        assert_eq!(Options::default().encode_app(&app), app.encode());
        let bytes = Options { values: [Value::Url].into(), ..Options::default() }.encode_app(&app);
        assert!(serde_json::from_slice::<App>(&bytes).unwrap_err().to_string().contains("newer than 0.2.0"));
        assert_eq!(App::decode(&bytes), Ok(app));
    }
}
