//! All that a holder needs to know about its pod.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use bocage_workload::{Options, Service, ServiceOptions};
use serde::{Deserialize, Serialize};

use crate::Launch;
use crate::host::cgroup::Cgroups;
use crate::host::privilege::Mode;
use crate::redact::Redactor;

#[derive(Serialize, Deserialize)]
pub(crate) struct Plan {
    pub(crate) launch: Launch,
    pub(crate) options: Options,
    pub(crate) redactor: Redactor,
    /// One per service, in their order, then the release command's.
    pub(crate) containers: Vec<Container>,
    pub(crate) mode: Mode,
    pub(crate) id_base: u32,
    pub(crate) runtime: PathBuf,
    pub(crate) cgroups: Cgroups,
    /// Names the cgroup of the services that pool their memory.
    pub(crate) pool: String,
    /// The owner's cache.
    pub(crate) layers: PathBuf,
    /// An unused path on the runner's disk.
    pub(crate) scratch: PathBuf,
    pub(crate) volumes: BTreeMap<String, Volume>,
    /// No service runs, so a command is the first process of its container.
    pub(crate) is_rescue: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Container {
    /// Also names its cgroup.
    pub(crate) id: String,
    pub(crate) service: usize,
    pub(crate) arguments: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Volume {
    pub(crate) path: PathBuf,
    pub(crate) is_new: bool,
}

impl Plan {
    pub(crate) fn services(&self) -> &[Service] {
        &self.launch.app.services
    }

    pub(super) fn service_of(&self, container: usize) -> &Service {
        &self.services()[self.containers[container].service]
    }

    pub(crate) fn options_of(&self, container: usize) -> &ServiceOptions {
        self.options.service(&self.service_of(container).name)
    }

    /// The service whose network namespace and address a container uses.
    pub(crate) fn network_of(&self, container: usize) -> usize {
        let owner = self.options.network_owner(&self.service_of(container).name);
        self.services().iter().position(|it| Some(&it.name[..]) == owner).expect("the options were checked")
    }

    /// The ports that the app or its images list for a service's network namespace.
    pub(crate) fn declared_ports(&self, service: usize) -> BTreeSet<u16> {
        let members = (0..self.services().len()).filter(|it| self.network_of(*it) == self.network_of(service));
        let ports = |it| self.options_of(it).ports.iter().chain(&self.service_of(it).image.config.exposed_ports);
        members.flat_map(ports).copied().collect()
    }

    pub(super) fn pooled(&self) -> impl Iterator<Item = &Service> {
        self.services().iter().filter(|it| self.options.service(&it.name).pools_memory)
    }

    pub(super) fn shares_memory(&self, container: usize) -> bool {
        self.options_of(container).pools_memory && self.pooled().count() > 1
    }

    pub(crate) fn cgroup(&self, container: usize) -> String {
        let id = &self.containers[container].id;
        if self.shares_memory(container) { format!("{}/{id}", self.pool) } else { id.clone() }
    }

    /// A container's own limit, or its pool's.
    pub(crate) fn memory_bytes(&self, container: usize) -> u64 {
        let pool = self.pooled().map(|it| it.limits.memory_bytes).fold(0, u64::saturating_add);
        if self.shares_memory(container) { pool } else { self.service_of(container).limits.memory_bytes }.min(1 << 62)
    }

    pub(crate) fn memory_advice(&self, container: usize) -> &'static str {
        if self.options_of(container).pools_memory {
            "Raise x-bocage.memory, which the services without a limit of their own share."
        } else {
            "Raise its memory limit."
        }
    }
}
