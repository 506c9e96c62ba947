//! Validation. The CLI runs it for early errors, and the runner because it trusts no tenant.

use std::collections::BTreeSet;

use crate::{App, MountSource, Probe, Service};

/// The size of a container app's description.
pub const APP_BYTES_MAX: usize = 4 << 20;
/// Services in one app.
pub const SERVICES_MAX: usize = 64;
/// Layers in one image, as in Docker.
pub const LAYERS_MAX: usize = 127;
/// Mounts, aliases and networks of one service, and outbound hosts of one app.
pub(crate) const ITEMS_MAX: usize = 128;
/// The OCI runtime itself needs about this much memory to start a container.
const MEMORY_BYTES_MIN: u64 = 8 << 20;

/// What is wrong with a description, and how to fix it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub String);

/// Whether this can name a service, network or volume. Such a name is safe as a file name and in `/etc/hosts`.
#[must_use]
pub fn is_name(text: &str) -> bool {
    text.len() <= 63
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
}

pub(crate) fn ensure(holds: bool, message: impl FnOnce() -> String) -> Result<(), Invalid> {
    if holds { Ok(()) } else { Err(Invalid(message())) }
}

impl App {
    pub fn check(&self) -> Result<(), Invalid> {
        ensure((1..=SERVICES_MAX).contains(&self.services.len()), || {
            format!("an app has 1 to {SERVICES_MAX} services")
        })?;
        let mut names = BTreeSet::new();
        for service in &self.services {
            service.check().map_err(|error| Invalid(format!("service {:?}: {error}", service.name)))?;
            ensure(names.insert(&service.name), || format!("two services are named {:?}: rename one", service.name))?;
        }
        let used = self.services.iter().flat_map(|service| &service.depends_on).map(|it| &it.service);
        let used = used.chain(self.ingress.iter().map(|it| &it.service));
        for name in used.chain(self.release_command.iter().map(|it| &it.service)) {
            ensure(names.contains(name), || format!("there is no service {name:?}: define it or correct the name"))?;
        }
        ensure(self.ingress.as_ref().is_none_or(|it| it.port != 0), || "port 0 is invalid: use 1 to 65535".into())?;
        let hosts = self.outbound.as_ref().map_or(0, Vec::len);
        ensure(hosts <= ITEMS_MAX, || format!("too many outbound hosts: list at most {ITEMS_MAX}"))?;
        self.start_order().map(drop)
    }

    /// The service to point at when [`Self::check`] fails: one that is invalid, or whose dependencies never start.
    #[must_use]
    pub fn invalid_service(&self) -> Option<&Service> {
        self.services.iter().find(|service| service.check().is_err()).or_else(|| self.sort().1.pop())
    }

    /// The services, each after its dependencies.
    pub fn start_order(&self) -> Result<Vec<&Service>, Invalid> {
        let (ordered, waiting) = self.sort();
        let names: Vec<_> = waiting.iter().map(|service| service.name.as_str()).collect();
        ensure(names.is_empty(), || format!("depends_on forms a cycle among {}: remove one", names.join(", ")))?;
        Ok(ordered)
    }

    /// A topological sort. Also returns the services that have no place in it.
    fn sort(&self) -> (Vec<&Service>, Vec<&Service>) {
        let (mut ordered, mut waiting) = (Vec::<&Service>::new(), self.services.iter().collect::<Vec<_>>());
        loop {
            let is_up = |name: &String| ordered.iter().any(|service| service.name == *name);
            let Some(next) = waiting.iter().position(|it| it.depends_on.iter().all(|it| is_up(&it.service))) else {
                return (ordered, waiting);
            };
            ordered.push(waiting.remove(next));
        }
    }
}

impl Service {
    fn check(&self) -> Result<(), Invalid> {
        let most = self.mounts.len().max(self.aliases.len()).max(self.networks.len());
        ensure(most <= ITEMS_MAX, || format!("use at most {ITEMS_MAX} each of mounts, aliases and networks"))?;
        let volumes = self.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Volume(name) => Some(name),
            _ => None,
        });
        for name in volumes.chain([&self.name]).chain(&self.aliases).chain(&self.hostname).chain(&self.networks) {
            ensure(is_name(name), || format!("invalid name {name:?}: use up to 63 letters, digits, _, . and -"))?;
        }
        ensure(self.image.layers.len() <= LAYERS_MAX, || format!("its image has over {LAYERS_MAX} layers: squash it"))?;
        ensure(!self.arguments(None).is_empty(), || "its image has no CMD or ENTRYPOINT: set `command`".into())?;
        ensure(self.limits.memory_bytes >= MEMORY_BYTES_MIN, || {
            "its memory limit is too low: use at least 8 MiB".into()
        })?;
        ensure(self.limits.pids > 0, || "its process limit is 0: raise it".into())?;
        for (name, value) in self.image.config.env.iter().chain(&self.env) {
            let valid = !name.is_empty() && !name.contains(['=', '\0']) && !value.contains('\0');
            ensure(valid, || format!("invalid variable {name:?}: names cannot contain =, and NUL is not allowed"))?;
        }
        for check in self.healthcheck.iter().chain(&self.image.config.healthcheck) {
            if let Probe::Http { path, .. } = &check.probe {
                let valid = path.starts_with('/') && path.bytes().all(|byte| byte.is_ascii_graphic());
                ensure(valid, || format!("invalid health check path {path:?}: start with / and percent-encode it"))?;
            }
        }
        let mut targets = BTreeSet::new();
        for target in self.mounts.iter().map(|mount| &mount.target) {
            let parts: Vec<&str> = target.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
            let allowed = !matches!(parts[..], [] | ["proc" | "sys" | "dev", ..]) && !parts.contains(&"..");
            ensure(allowed && target.starts_with('/') && !target.contains('\0'), || {
                format!("cannot mount at {target:?}: use an absolute path without .., outside /proc, /sys and /dev")
            })?;
            ensure(targets.insert(parts), || format!("two mounts have the target {target:?}: remove one"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Condition, Dependency, Mount};

    fn app(services: &[(&str, &[&str])]) -> App {
        let service = |(name, needs): &(&str, &[&str])| Service {
            name: (*name).into(),
            command: Some(vec!["run".into()]),
            depends_on: needs
                .iter()
                .map(|it| Dependency { service: (*it).into(), condition: Condition::Started })
                .collect(),
            ..Service::default()
        };
        App { services: services.iter().map(service).collect(), ..App::default() }
    }

    #[test]
    fn dependencies_start_first_and_cycles_are_named() {
        let good = app(&[("web", &["db"]), ("db", &[])]);
        assert_eq!(good.start_order().unwrap()[0].name, "db");
        assert_eq!(App::decode(&good.encode()), Ok(good));
        assert!(app(&[("a", &["b"]), ("b", &["a"])]).check().unwrap_err().0.contains("cycle among a, b"));
        assert!(app(&[("a", &["typo"])]).check().unwrap_err().0.contains("no service \"typo\""));
    }

    #[test]
    fn the_invalid_service_is_identified() {
        let culprit = |app: App| app.invalid_service().map(|it| it.name.clone());
        assert_eq!(culprit(app(&[("web", &["db"]), ("db", &[])])), None);
        assert_eq!(culprit(app(&[("web", &[]), ("a b", &[])])).unwrap(), "a b");
        assert_eq!(culprit(app(&[("a", &["b"]), ("b", &["a"]), ("c", &[])])).unwrap(), "b");
    }

    #[test]
    fn names_and_targets_cannot_escape() {
        for name in ["", "..", "a/b", "a b", "-a", "a\n"] {
            assert!(app(&[(name, &[])]).check().is_err(), "{name:?}");
        }
        for (target, valid) in
            [("/data/", true), ("/", false), ("data", false), ("/a/../proc", false), ("/./proc", false)]
        {
            let mut app = app(&[("web", &[])]);
            app.services[0].mounts.push(Mount { source: MountSource::Tmpfs, target: target.into(), read_only: false });
            assert_eq!(app.check().is_ok(), valid, "{target}");
        }
    }

    #[test]
    fn an_entrypoint_drops_the_images_command() {
        let mut service = Service::default();
        service.image.config.entrypoint = vec!["init".into()];
        service.image.config.command = vec!["serve".into()];
        assert_eq!(service.arguments(None), ["init", "serve"]);
        assert_eq!(service.arguments(Some(&["migrate".into()])), ["init", "migrate"]);
        service.entrypoint = Some(vec!["sh".into()]);
        assert_eq!(service.arguments(None), ["sh"]);
    }
}
