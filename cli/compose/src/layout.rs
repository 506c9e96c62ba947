//! Divides a project's services among apps, because all instances of one app are alike.
//!
//! Services that share files or a network namespace form a unit. A stateless unit with replicas becomes an app, and the
//! rest stay in the main app. That one starts first, so a unit that waits for another app must leave it too.

use std::collections::{BTreeMap, BTreeSet};

use bocage_workload::{Condition, MountSource, Probe, Restart, Service};

use crate::{Error, Project, Replicas};

#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Layout {
    /// The main app, and then the others in the order in which they start.
    pub parts: Vec<Part>,
    /// About each service that does not get its replicas.
    pub warnings: Vec<String>,
}

/// The services of one app.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Part {
    /// An app other than the main one is named after the first.
    pub services: Vec<String>,
    /// `None`: the scale at the top level applies.
    pub replicas: Option<Replicas>,
}

/// Why a service runs only once per instance of the main app.
#[derive(Clone, Debug)]
pub struct Obstacle {
    cause: String,
    help: String,
}

impl Obstacle {
    /// `cause` follows "because", and `help` is a sentence.
    pub fn new(cause: impl Into<String>, help: impl Into<String>) -> Self {
        Self { cause: cause.into(), help: help.into() }
    }
}

/// Services that must run together. The owner of a network namespace comes first.
type Unit<'a> = Vec<&'a Service>;

impl Project {
    /// Final after [`Self::finish`], because an image may add a volume. `obstacle` prevents further apps.
    pub fn layout(&self, obstacle: Option<&Obstacle>) -> Result<Layout, Error> {
        let units = self.units();
        let obstacles = self.obstacles(&units, obstacle);
        let mut warnings = Vec::new();
        for (index, Obstacle { cause, help }) in &obstacles {
            for Service { name, .. } in &units[*index] {
                match self.pending.replicas.get(name) {
                    Some(it) if it.is_required => {
                        return Err(it.at.error(format!("service `{name}` cannot scale, because {cause}"), help));
                    }
                    Some(it) => warnings.push(format!(
                        "Service {name} runs once per instance, not {} times, because {cause}. {help}",
                        it.scale["min"]
                    )),
                    None => {}
                }
            }
        }
        let (mut staying, mut leaving) = (Vec::new(), Vec::new());
        for (index, unit) in units.into_iter().enumerate() {
            let scales = self.replicas_of(&unit).is_some() && !obstacles.contains_key(&index);
            if scales { &mut leaving } else { &mut staying }.push(unit);
        }
        while let Some(next) = staying.iter().position(|it| leaving.iter().any(|other| waiter(it, other).is_some())) {
            leaving.push(staying.remove(next));
        }
        let mut main = Part { services: names(&staying.concat()), replicas: None };
        let part = |unit: &Unit<'_>| Part { services: names(unit), replicas: self.replicas_of(unit).cloned() };
        let mut others: Vec<_> = in_start_order(leaving).iter().map(part).collect();
        // An app needs a service that keeps running.
        if !others.is_empty() && staying.iter().flatten().all(|it| self.is_job(it) && !it.mounts_volume()) {
            let first = others.remove(0);
            let leader = &first.services[0];
            warnings.extend(main.services.iter().map(|job| {
                format!(
                    "Service {job} runs in each instance of {leader}. To run it once, use x-bocage.release_command."
                )
            }));

            main = Part { services: [first.services, main.services].concat(), ..first };
        }
        Ok(Layout { parts: [main].into_iter().chain(others).collect(), warnings })
    }

    fn units(&self) -> Vec<Unit<'_>> {
        let mut units = Vec::<(BTreeSet<_>, Unit<'_>)>::new();
        for service in &self.app.services {
            let own = self.shared_by(service);
            let (mut shared, mut unit) = (own.clone(), vec![service]);
            for (theirs, others) in units.extract_if(.., |it| !it.0.is_disjoint(&own)) {
                shared.extend(theirs);
                unit.extend(others);
            }
            unit.sort_by_key(|&it| (self.is_sidecar(it), &it.name));
            units.push((shared, unit));
        }
        units.into_iter().map(|(_, unit)| unit).collect()
    }

    fn shared_by<'a>(&'a self, service: &'a Service) -> BTreeSet<(&'static str, &'a str)> {
        let files = self.options.service(&service.name).mounts.values().filter_map(|it| it.share.as_deref());
        let network = self.options.network_owner(&service.name).map(|it| ("network", it));
        volumes(service).map(|it| ("volume", it)).chain(files.map(|it| ("files", it))).chain(network).collect()
    }

    /// By the unit's index.
    fn obstacles(&self, units: &[Unit<'_>], outer: Option<&Obstacle>) -> BTreeMap<usize, Obstacle> {
        let common = self.common_obstacle().or_else(|| outer.cloned());
        let own = |(index, unit)| Some((index, self.obstacle_of(unit).or_else(|| common.clone())?));
        let mut found: BTreeMap<_, _> = units.iter().enumerate().filter_map(own).collect();
        let mut queue: Vec<_> = found.keys().copied().collect();
        while let Some(fixed) = queue.pop() {
            for (index, unit) in units.iter().enumerate() {
                if let Some(name) = waiter(&units[fixed], unit).filter(|_| !found.contains_key(&index)) {
                    let cause = format!("{name} waits for it, and cannot leave the main app");
                    found.insert(index, Obstacle::new(cause, format!("Remove it from `depends_on` of {name}.")));
                    queue.push(index);
                }
            }
        }
        found
    }

    fn common_obstacle(&self) -> Option<Obstacle> {
        let cause = match self.pending.splits {
            _ if self.previous.is_plain => {
                return Some(Obstacle::new("this program makes one app", "Scale the app with x-bocage.scale."));
            }
            Some(false) => "x-bocage.split is false",
            None if self.pending.replicas.values().any(|it| it.is_required) => return None,
            None if self.previous.is_legacy => "the app keeps the defaults of 0.2.0",
            None if self.is_scaled() || self.settings.contains_key("scale") => "x-bocage scales the whole app",
            Some(true) | None => return None,
        };
        Some(Obstacle::new(cause, "To scale it separately, set x-bocage.split to true."))
    }

    fn obstacle_of(&self, unit: &Unit<'_>) -> Option<Obstacle> {
        if let Some((name, volume)) = unit.iter().find_map(|it| Some((&it.name, volumes(it).next()?))) {
            let help = "Keep that data in a database or bucket. If it may be lost, remove the mount or list its path \
                        in x-bocage.ship.";
            return Some(Obstacle::new(format!("{name} mounts the volume {volume}"), help));
        }
        let is_one_off = |it: &&Service| it.restart == Restart::Never && self.replicas_of(unit).is_none();
        if unit.iter().all(|it| self.is_job(it) || is_one_off(it)) {
            return Some(Obstacle::new("another service waits for it to complete", "Remove its replicas."));
        }
        let scale = |it: &Service| self.pending.replicas.get(&it.name).map(|it| &it.scale);
        let odd =
            unit.iter().find(|it| scale(it) != scale(unit[0]) && !(self.is_sidecar(it) && scale(it).is_none()))?;
        let cause = format!("{} and {} share writable files or a network namespace", unit[0].name, odd.name);
        Some(Obstacle::new(cause, "Give both the same replicas, or mount the files with :ro."))
    }

    fn replicas_of(&self, unit: &Unit<'_>) -> Option<&Replicas> {
        self.pending.replicas.get(&unit[0].name)
    }

    fn is_sidecar(&self, service: &Service) -> bool {
        self.options.service(&service.name).network_of.is_some()
    }

    fn is_job(&self, service: &Service) -> bool {
        let mut dependencies = self.app.services.iter().flat_map(|it| &it.depends_on);
        dependencies.any(|it| it.service == service.name && it.condition == Condition::Completed)
    }
}

fn names(unit: &Unit<'_>) -> Vec<String> {
    unit.iter().map(|it| it.name.clone()).collect()
}

fn volumes(service: &Service) -> impl Iterator<Item = &str> {
    service.mounts.iter().filter_map(|it| if let MountSource::Volume(name) = &it.source { Some(&**name) } else { None })
}

/// A service of `unit` that cannot come up without `other`.
///
/// A plain `depends_on` promises only that the name resolves. A health check or a single attempt needs more than that.
fn waiter<'a>(unit: &Unit<'a>, other: &Unit<'_>) -> Option<&'a str> {
    let waits = |service: &&&Service| {
        let is_strict = service.restart == Restart::Never
            || service.healthcheck.as_ref().is_some_and(|it| it.probe != Probe::Disabled);
        conditions(service, other).any(|it| is_strict || it != Condition::Started)
    };
    unit.iter().find(waits).map(|it| &*it.name)
}

fn conditions(service: &Service, unit: &Unit<'_>) -> impl Iterator<Item = Condition> {
    service.depends_on.iter().filter(|it| unit.iter().any(|other| other.name == it.service)).map(|it| it.condition)
}

/// Units can form a cycle although services cannot. It is broken at the first.
fn in_start_order(mut waiting: Vec<Unit<'_>>) -> Vec<Unit<'_>> {
    let mut ordered = Vec::new();
    while !waiting.is_empty() {
        let is_free = |unit: &Unit<'_>| {
            let mut others = waiting.iter().filter(|it| it[0].name != unit[0].name);
            others.all(|other| unit.iter().all(|it| conditions(it, other).next().is_none()))
        };
        let next = waiting.iter().position(is_free).unwrap_or(0);
        ordered.push(waiting.remove(next));
    }
    ordered
}
