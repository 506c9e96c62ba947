//! All that a holder needs to know about its pod.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

use bocage_workload::{Options, Service, ServiceOptions, internal::Version};
use serde::{Deserialize, Serialize};

use crate::Launch;
use crate::host::cgroup::Cgroups;
use crate::host::privilege::Mode;
use crate::net::topology::Link;
use crate::redact::Redactor;

/// The kernel takes a limit as a signed number.
const MEMORY_BYTES_MAX: u64 = 1 << 62;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// Higher than those of the plans that the holder got earlier.
    pub(crate) number: usize,
    pub(crate) launch: Launch,
    pub(crate) options: Options,
    pub(crate) redactor: Redactor,
    /// One per service, in their order, then the release command's.
    pub(crate) containers: Vec<Container>,
    /// Those that no earlier plan has created.
    pub(crate) new_links: BTreeSet<Link>,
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

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Container {
    /// Also names its cgroup.
    pub(crate) id: String,
    /// Names its directories. No other container of the holder has it.
    pub(crate) number: usize,
    pub(crate) service: usize,
    pub(crate) arguments: Vec<String>,
    pub(crate) link: Link,
    /// An earlier plan has assembled it.
    pub(crate) is_kept: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Volume {
    pub(crate) path: PathBuf,
    pub(crate) is_new: bool,
}

impl Plan {
    pub(crate) fn services(&self) -> &[Service] {
        &self.launch.app.services
    }

    pub(crate) fn version(&self) -> Version<'_> {
        Version { app: &self.launch.app, options: &self.options, env: &self.launch.env, secrets: &self.launch.secrets }
    }

    pub(crate) fn index_of(&self, service: &str) -> Option<usize> {
        self.services().iter().position(|it| it.name == service)
    }

    /// The containers that this plan assembles.
    pub(super) fn new_containers(&self) -> impl Iterator<Item = usize> + Clone {
        (0..self.containers.len()).filter(|container| !self.containers[*container].is_kept)
    }

    /// The service in whose image the release command runs, if it does in this pod.
    pub(crate) fn release_service(&self) -> Option<usize> {
        self.containers.get(self.services().len()).map(|container| container.service)
    }

    pub(crate) fn link_of(&self, container: usize) -> Link {
        self.containers[container].link
    }

    pub(crate) fn links(&self) -> BTreeSet<Link> {
        self.containers.iter().map(|container| container.link).collect()
    }

    /// The services that have a network namespace of their own.
    pub(crate) fn link_owners(&self) -> impl Iterator<Item = usize> {
        (0..self.services().len()).filter(|service| self.network_of(*service) == *service)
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

    fn pooled(&self) -> impl Iterator<Item = &Service> {
        self.services().iter().filter(|it| self.options.service(&it.name).pools_memory)
    }

    /// Also if it is alone in the pool, because an update may add others.
    fn shares_memory(&self, container: usize) -> bool {
        self.options_of(container).pools_memory
    }

    pub(crate) fn pool_bytes(&self) -> u64 {
        self.pooled().map(|service| service.limits.memory_bytes).fold(0, u64::saturating_add).min(MEMORY_BYTES_MAX)
    }

    /// Creates or resizes the pool, and gives the kept containers their shares in this plan.
    pub(crate) fn apply_limits(&self, pool_bytes: u64) -> io::Result<()> {
        if self.mode != Mode::Root {
            return Ok(());
        }
        if pool_bytes > 0 {
            let cpu_millis = self.pooled().map(|service| service.limits.cpu_millis).fold(0, u64::saturating_add);
            self.cgroups.create_pool(&self.pool, pool_bytes.min(MEMORY_BYTES_MAX), cpu_millis)?;
        }
        for container in self.containers.iter().filter(|container| container.is_kept) {
            let (service, cpu_millis) = (container.service, self.services()[container.service].limits.cpu_millis);
            self.cgroups.set_limits(&self.cgroup(service), self.memory_bytes(service), cpu_millis)?;
        }
        Ok(())
    }

    pub(crate) fn cgroup(&self, container: usize) -> String {
        let id = &self.containers[container].id;
        if self.shares_memory(container) { format!("{}/{id}", self.pool) } else { id.clone() }
    }

    /// A container's own limit, or its pool's.
    pub(crate) fn memory_bytes(&self, container: usize) -> u64 {
        let own = self.service_of(container).limits.memory_bytes.min(MEMORY_BYTES_MAX);
        if self.shares_memory(container) { self.pool_bytes() } else { own }
    }

    pub(crate) fn memory_advice(&self, container: usize) -> &'static str {
        if self.options_of(container).pools_memory {
            "Raise x-bocage.memory, which the services without a limit of their own share."
        } else {
            "Raise its memory limit."
        }
    }
}
