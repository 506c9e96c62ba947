//! Which services a new release restarts, and which of those start beside their old selves.
//!
//! The runner decides with what it observes. `bocage plan` predicts the same from the two releases.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{App, MountSource, Options, Service, ServiceOptions};

/// A release, with all that its services receive.
#[derive(Clone, Copy)]
pub struct Version<'a> {
    pub app: &'a App,
    pub options: &'a Options,
    /// For every service.
    pub env: &'a [(String, String)],
    /// Those that services mount.
    pub secrets: &'a [(String, Vec<u8>)],
}

#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The old release's services that run, by name.
    pub running: BTreeMap<String, Observed>,
    /// The services that get HTTP requests by a route.
    pub routed: BTreeSet<String>,
    pub runs_release_command: bool,
    /// The node has memory for old and new containers at once.
    pub has_room: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Observed {
    /// On a port that other services can reach.
    pub listens: bool,
    pub memory_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// It keeps running.
    Keep,
    /// No old self runs.
    Start,
    /// Its old self stops first.
    Restart,
    /// Its old self serves until the new release is ready.
    Overlap,
    /// The new release lacks it, and it stops first.
    Remove,
    /// The new release lacks it, and it serves until that is ready.
    RemoveLast,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    /// The new release's services, and the running ones that it lacks.
    pub services: BTreeMap<String, Change>,
    /// By service: the memory that is needed beyond the new release's own, until the old one has stopped.
    pub extra_memory_bytes: BTreeMap<String, u64>,
    /// Something that requests need stops before its replacement starts, so they must wait.
    pub interrupts: bool,
}

impl Changes {
    /// `None` if the new release needs a pod of its own.
    #[must_use]
    pub fn between(old: Version<'_>, new: Version<'_>, facts: &Facts) -> Option<Self> {
        let is_single = old.app.services.len() == 1 && new.app.services.len() == 1;
        let has_same_frame = old.app.scratch_bytes == new.app.scratch_bytes && old.app.outbound == new.app.outbound;
        let has_its_volumes = new.volumes().is_subset(&old.volumes());
        let changes = (has_same_frame && has_its_volumes).then(|| Comparison { old, new, facts }.decide())?;
        (!is_single || changes.services.values().all(|change| *change == Change::Keep)).then_some(changes)
    }

    #[must_use]
    pub fn of(&self, service: &str) -> Option<Change> {
        self.services.get(service).copied()
    }

    #[must_use]
    pub fn extra_memory_total_bytes(&self) -> u64 {
        self.extra_memory_bytes.values().fold(0, |sum, bytes| sum.saturating_add(*bytes))
    }

    /// The old services that must have stopped before this one of the new release starts.
    #[must_use]
    pub fn in_the_way_of<'a>(&self, service: &Service, old: Version<'a>) -> BTreeSet<&'a str> {
        let own_volumes: BTreeSet<_> = volumes_of(service).collect();
        let stopping = |other: &&Service| matches!(self.of(&other.name), Some(Change::Restart | Change::Remove));
        let is_in_the_way = |other: &&Service| {
            self.of(&other.name) == Some(Change::Remove)
                || old.are_bound(&other.name, &service.name)
                || volumes_of(other).any(|volume| own_volumes.contains(volume))
        };
        let first: Vec<_> = old.app.services.iter().filter(stopping).filter(is_in_the_way).collect();
        // A database's shutdown may wait for its clients.
        let goes_along = |other: &&Service| {
            let needed = old.app.dependencies_of(&other.name);
            first.iter().any(|stopped| stopped.name == other.name || needed.contains(&stopped.name[..]))
        };
        old.app.services.iter().filter(stopping).filter(goes_along).map(|other| &other.name[..]).collect()
    }
}

struct Comparison<'a> {
    old: Version<'a>,
    new: Version<'a>,
    facts: &'a Facts,
}

impl<'a> Comparison<'a> {
    fn decide(&self) -> Changes {
        let preferred = self.changes(self.facts.has_room);
        // While requests wait anyway, nothing is gained from running two selves.
        if preferred.interrupts && self.facts.has_room { self.changes(false) } else { preferred }
    }

    fn changes(&self, may_overlap: bool) -> Changes {
        let mut changed: BTreeSet<_> = self.names().filter(|name| self.has_changed(name)).collect();
        let command = self.new.app.release_command.as_ref().filter(|_| self.facts.runs_release_command);
        let commanded = command.map(|command| &command.service[..]);
        // The command takes its service's memory if there is no other.
        changed.extend(commanded.filter(|_| !self.facts.has_room));
        let changed = self.with_bound(changed);
        let stopping = changed.iter().copied().filter(|name| !(may_overlap && self.may_overlap(name)));
        let stopping = self.with_bound(stopping.collect());

        let mut changes = Changes::default();
        for name in self.names() {
            let observed = self.facts.running.get(name);
            let change = match (observed, self.new.app.service(name)) {
                (None, None) => continue,
                (None, Some(_)) => Change::Start,
                (Some(_), Some(_)) if !changed.contains(name) => Change::Keep,
                (Some(_), Some(_)) if stopping.contains(name) => Change::Restart,
                (Some(_), Some(_)) => Change::Overlap,
                (Some(_), None) if stopping.contains(name) => Change::Remove,
                (Some(_), None) => Change::RemoveLast,
            };
            let is_doubled = match change {
                Change::Overlap | Change::RemoveLast => true,
                Change::Keep => commanded == Some(name),
                Change::Start | Change::Restart | Change::Remove => false,
            };
            if is_doubled && let Some(service) = self.old.app.service(name) {
                // In a pool it may use more than its share.
                let used = observed.map_or(0, |observed| observed.memory_bytes);
                changes.extra_memory_bytes.insert(name.into(), service.limits.memory_bytes.max(used));
            }
            changes.interrupts |= matches!(change, Change::Restart | Change::Remove) && self.is_needed(name);
            changes.services.insert(name.into(), change);
        }
        changes
    }

    fn names(&self) -> impl Iterator<Item = &'a str> {
        self.old.app.services.iter().chain(&self.new.app.services).map(|service| &service.name[..])
    }

    fn has_changed(&self, name: &str) -> bool {
        let (Some(before), Some(after)) = (self.old.identity(name), self.new.identity(name)) else { return true };
        before != after || !self.facts.running.contains_key(name) || self.outgrows_pool(name)
    }

    fn outgrows_pool(&self, name: &str) -> bool {
        let pooled = || self.new.app.services.iter().filter(|service| self.new.is_pooled(&service.name));
        let used = pooled().filter_map(|service| self.facts.running.get(&service.name)).map(|it| it.memory_bytes);
        let limit = pooled().map(|service| service.limits.memory_bytes).fold(0, u64::saturating_add);
        self.new.is_pooled(name) && used.fold(0, u64::saturating_add) > limit
    }

    /// Adds the services that share a network namespace or writable files with these, in either release.
    fn with_bound(&self, mut names: BTreeSet<&'a str>) -> BTreeSet<&'a str> {
        let are_bound = |one: &str, other: &str| self.old.are_bound(one, other) || self.new.are_bound(one, other);
        let is_missing = |names: &BTreeSet<&str>, other: &str| {
            !names.contains(other) && names.iter().any(|name| are_bound(name, other))
        };
        while let Some(other) = self.names().find(|other| is_missing(&names, other)) {
            names.insert(other);
        }
        names
    }

    /// Any other could be a scheduler, of which two must not run.
    fn may_overlap(&self, name: &str) -> bool {
        !self.mounts_volume(name) && (self.takes_requests(name) || (self.listens(name) && self.is_upstream(name)))
    }

    /// Without a port, it may still serve through a socket in a volume.
    fn is_needed(&self, name: &str) -> bool {
        self.takes_requests(name) || self.listens(name) || (self.is_upstream(name) && self.mounts_volume(name))
    }

    fn takes_requests(&self, name: &str) -> bool {
        let is_public = |version: Version<'_>| version.app.ingress.as_ref().is_some_and(|it| it.service == name);
        is_public(self.old) || is_public(self.new) || self.facts.routed.contains(name)
    }

    /// Whether a service that takes requests depends on it, as a reverse proxy does on its backend.
    fn is_upstream(&self, name: &str) -> bool {
        self.names().any(|front| self.takes_requests(front) && self.old.app.dependencies_of(front).contains(name))
    }

    fn listens(&self, name: &str) -> bool {
        self.facts.running.get(name).is_some_and(|observed| observed.listens)
    }

    fn mounts_volume(&self, name: &str) -> bool {
        [self.old, self.new].iter().filter_map(|version| version.app.service(name)).any(Service::mounts_volume)
    }
}

/// All that a service's container is made from.
#[derive(PartialEq)]
struct Identity<'a> {
    service: Service,
    options: ServiceOptions,
    env: &'a [(String, String)],
    secrets: Vec<&'a (String, Vec<u8>)>,
    port_variable: Option<u16>,
}

impl<'a> Version<'a> {
    fn identity(self, name: &str) -> Option<Identity<'a>> {
        let (mut service, mut options) = (self.app.service(name)?.clone(), self.options.service(name).clone());
        // These order a start, or are shares that depend on the number of services and apply to a running container.
        service.depends_on.clear();
        service.limits.cpu_millis = 0;
        options.awaited = None;
        if options.pools_memory {
            service.limits.memory_bytes = 0;
        }
        let is_mounted = |(secret, _): &&(String, Vec<u8>)| {
            service.mounts.iter().any(|mount| matches!(&mount.source, MountSource::Secret(name) if name == secret))
        };
        let secrets = self.secrets.iter().filter(is_mounted).collect();
        let ingress = self.app.ingress.as_ref().filter(|ingress| ingress.service == name && !self.options.omit_port);
        Some(Identity { service, options, env: self.env, secrets, port_variable: ingress.map(|ingress| ingress.port) })
    }

    fn is_pooled(self, name: &str) -> bool {
        self.options.service(name).pools_memory
    }

    fn volumes(self) -> BTreeSet<&'a str> {
        self.app.services.iter().flat_map(volumes_of).collect()
    }

    fn are_bound(self, one: &str, other: &str) -> bool {
        let shares = |name: &str| self.options.service(name).mounts.values().filter_map(|mount| mount.share.as_ref());
        self.options.network_owner(one) == self.options.network_owner(other)
            || shares(one).any(|key| shares(other).any(|theirs| theirs == key))
    }
}

fn volumes_of(service: &Service) -> impl Iterator<Item = &str> {
    service.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Volume(name) => Some(&name[..]),
        MountSource::Files(_) | MountSource::Secret(_) | MountSource::Scratch | MountSource::Tmpfs => None,
    })
}

impl App {
    /// The services that this one waits for, directly or through others.
    #[doc(hidden)]
    #[must_use]
    pub fn dependencies_of(&self, name: &str) -> BTreeSet<&str> {
        let (mut found, mut unread) = (BTreeSet::new(), Vec::from_iter(self.service(name)));
        while let Some(service) = unread.pop() {
            let fresh = service.depends_on.iter().filter(|dependency| found.insert(&dependency.service[..]));
            unread.extend(fresh.filter_map(|dependency| self.service(&dependency.service)));
        }
        found
    }
}

#[cfg(test)]
mod tests;
