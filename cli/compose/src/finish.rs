//! The decisions that need the images, and the final validation.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use bocage_workload::{App, Condition, Healthcheck, Mount, MountSource, Probe, Service};

use crate::{
    Error, Location, Project, Replicas,
    ingress::Public,
    ports::Port,
    service::inherit,
    storage::{Choice, Lender},
};

/// More than a valid project's mounts can cause.
const WARNINGS_MAX: usize = 20_000;

/// What the file said, for [`Project::finish`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Pending {
    /// By service.
    pub(crate) locations: BTreeMap<String, Location>,
    /// By service, with zero for the fields to inherit.
    pub(crate) healthchecks: BTreeMap<String, Healthcheck>,
    /// The services without a restart policy.
    pub(crate) default_restart: BTreeSet<String>,
    pub(crate) ports: Vec<Port>,
    pub(crate) exposed: Vec<Port>,
    pub(crate) public: Public,
    pub(crate) http2: bool,
    /// One that names no service.
    pub(crate) release_command: Option<(Vec<String>, Location)>,
    /// Replaced when the public port is chosen again.
    pub(crate) port_warnings: Vec<String>,
    /// By service.
    pub(crate) replicas: BTreeMap<String, Replicas>,
    /// `x-bocage.split`.
    pub(crate) splits: Option<bool>,
    pub(crate) choices: Vec<Choice>,
    /// By service: those whose anonymous volumes it mounts.
    pub(crate) lenders: BTreeMap<String, Vec<Lender>>,
    /// The services and targets of bind mounts that are neither kept nor shipped.
    pub(crate) discarded: BTreeSet<(String, String)>,
}

impl Project {
    /// Call this after filling in the images. It may change the public port, health checks, volumes and warnings.
    pub fn finish(&mut self) -> Result<(), Error> {
        self.choose_ingress()?;
        if let (Public::Service { name, at, .. }, None) = (&self.pending.public, &self.app.ingress) {
            return Err(at.error(
                format!("service `{name}` does not expose exactly one port"),
                format!("Write \"{name}:PORT\"."),
            ));
        }
        for service in &mut self.app.services {
            if let (Some(written), Some(base)) =
                (self.pending.healthchecks.get(&service.name), &service.image.config.healthcheck)
            {
                service.healthcheck = Some(inherit(written, base));
            }
        }
        self.app.services.iter().try_for_each(|service| self.check_conditions(service))?;
        self.settle_anonymous();
        self.check_choices(true)?;
        self.warn_of_unmounted();
        self.warn_of_heaps();
        self.check(&self.app)
    }

    pub(crate) fn warn(&mut self, warning: String) {
        if self.warnings.len() < WARNINGS_MAX && !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    fn check_conditions(&self, service: &Service) -> Result<(), Error> {
        let awaited = service.depends_on.iter().filter(|it| it.condition == Condition::Healthy);
        for other in awaited.filter_map(|it| self.app.service(&it.service)) {
            let check = other.healthcheck.as_ref().or(other.image.config.healthcheck.as_ref());
            if check.is_none_or(|it| matches!(it.probe, Probe::Inherit | Probe::Disabled)) {
                let message =
                    format!("`{}` waits for `{}` to be healthy, but it has no health check", service.name, other.name);
                let help = format!("Add `healthcheck` to `{}`, or use `condition: service_started`.", other.name);
                return Err(self.location(|name| name == service.name).error(message, help));
            }
        }
        Ok(())
    }

    /// Finds cycles, bad targets and the like before anything is pulled, with placeholders for what is still unknown.
    pub(crate) fn check_without_images(&self) -> Result<(), Error> {
        let mut app = self.app.clone();
        for service in &mut app.services {
            service.image.config.command = vec![String::new()];
            let shipped = self.files.iter().filter(|it| it.service == service.name);
            service.mounts.extend(shipped.map(|it| Mount {
                source: MountSource::Scratch,
                target: it.target.clone(),
                read_only: true,
            }));
        }
        self.check(&app)
    }

    fn check(&self, app: &App) -> Result<(), Error> {
        app.check().map_err(|invalid| {
            let (message, fix) = invalid.0.rsplit_once(": ").unwrap_or((&invalid.0, "correct the file"));
            let subject = app.invalid_service();
            let is_subject = |name: &str| subject.is_some_and(|it| it.name == name);
            self.location(is_subject).error(message, format!("To fix this, {fix}."))
        })
    }

    /// Of the matching service, or else of any.
    fn location(&self, matches: impl Fn(&str) -> bool) -> Location {
        let found = self.pending.locations.iter().min_by_key(|(name, _)| !matches(name));
        found.map_or_else(|| Location::start(Path::new("")), |(_, at)| at.clone())
    }
}
