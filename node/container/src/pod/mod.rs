//! A pod as the runner sees it. One task per pod runs its [`lifecycle`], and requests only observe or signal it.

pub(crate) mod admission;
pub(crate) mod lifecycle;
pub(crate) mod base;
mod resources;
mod layout;
mod update;
mod service;
mod readiness;
mod health;
pub(crate) mod session;
mod log;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock, Weak},
    time::Duration,
};

use bocage_workload::internal::Changes;
use futures::FutureExt as _;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use self::{base::Base, update::Bequest};
use crate::{
    Error, ErrorKind, PodSpec, PodStatus, PrivateName, Result, ServiceState, ServiceStatus,
    api::{OutOfMemory, PodReport},
    holder::{Plan, handle::Holder},
    net::{hairpin::Hairpin, ingress::Ingress, lease::Lease},
    redact::Redactor,
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A release that has yet to prove that it starts.
    Start,
    /// A release that has served before.
    Resume,
    /// One command, and none of the services.
    Rescue,
}

pub(crate) struct Pod {
    pub(crate) name: String,
    pub(crate) owner: String,
    label: String,
    purpose: Purpose,
    has_volumes: bool,
    pub(crate) stop_time: Duration,
    pub(crate) base: Arc<Base>,
    pub(crate) log: log::Log,
    pub(crate) hairpin: Hairpin,
    /// Lowercase names that lead to services of other apps.
    pub(crate) links: BTreeMap<String, PrivateName>,
    /// Present if it updates another pod.
    pub(crate) changes: Option<Changes>,
    redactor: Redactor,
    state: watch::Sender<State>,
    sandbox: OnceLock<Weak<Sandbox>>,
    /// For the services that a pod which updates this one keeps, by the number of their container.
    bequests: Mutex<BTreeMap<usize, Bequest>>,
    /// `gone` of the pods that it updates or is updated by.
    relatives: Mutex<Vec<CancellationToken>>,
    pub(crate) stop: CancellationToken,
    /// All its resources are released, and its name is free.
    pub(crate) gone: CancellationToken,
}

#[derive(Default)]
struct State {
    ready: bool,
    /// The release command has succeeded.
    is_released: bool,
    failure: Option<Error>,
    services: Vec<Progress>,
}

#[derive(Clone, Default)]
struct Progress {
    name: String,
    state: ServiceState,
    restarts: u32,
    last_exit: Option<String>,
    earlier_cpu_micros: u64,
    out_of_memory: Option<OutOfMemory>,
    /// Why it is not healthy yet, and the fix.
    obstacle: Option<String>,
    /// The failure after which a resumed pod stopped waiting for it.
    skipped: Option<Error>,
    /// Why its health check fails, while it is left running.
    unhealthy: Option<String>,
    was_healthy: bool,
    /// Its last run did its work and exited with status 0. Only its restart policy runs it again.
    repeats: bool,
    /// It asks for an init process, and this machine has no program for that.
    lacks_init: bool,
    /// It takes the connections to the service's address, and its old self no longer does.
    is_open: bool,
    displacement: Option<Displacement>,
}

/// A service makes way for an update.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Displacement {
    Asked,
    Done,
}

/// A pod whose namespaces and mounts exist.
pub(crate) struct Sandbox {
    pub(crate) pod: Arc<Pod>,
    pub(crate) plan: Plan,
    pub(crate) holder: Holder,
    pub(crate) lease: Lease,
    pub(crate) ingress: Ingress,
    /// Of the pod that it updates, until that is gone.
    old: Weak<Sandbox>,
    sessions: Semaphore,
}

impl Pod {
    pub(crate) fn new(spec: &PodSpec, purpose: Purpose, base: Arc<Base>) -> Self {
        let launch = &spec.launch;
        let names = launch.app.services.iter().map(|service| service.name.clone());
        let services = names.clone().map(|name| Progress { name, ..Progress::default() }).collect();
        Self {
            name: launch.pod.clone(),
            owner: launch.owner.clone(),
            label: launch.label.clone(),
            purpose,
            has_volumes: launch.volumes.is_some(),
            stop_time: launch.app.stop_time(),
            log: log::Log::new(names.collect()),
            state: watch::Sender::new(State { services, ..State::default() }),
            sandbox: OnceLock::new(),
            hairpin: Hairpin::new(spec),
            links: spec.links.clone(),
            changes: None,
            redactor: Redactor::new(&spec.redacted),
            bequests: Mutex::default(),
            relatives: Mutex::default(),
            stop: base.kill.child_token(),
            base,
            gone: CancellationToken::new(),
        }
    }

    /// The outcome of its start. A failure is reported only once the pod is gone.
    pub(crate) async fn started(&self) -> Result<()> {
        if self.gone.run_until_cancelled(self.until(|state| state.ready)).await.is_some() {
            return Ok(());
        }
        Err(self.state.borrow().failure.clone().unwrap_or_else(|| self.stopped()))
    }

    pub(crate) fn stopped(&self) -> Error {
        Error::new(ErrorKind::NotFound, format!("pod {} was stopped", self.name))
    }

    pub(crate) fn sandbox(&self) -> Result<Arc<Sandbox>> {
        let starting = || Error::new(ErrorKind::Refused, "the app is still starting\nTry again in a moment.");
        self.sandbox.get().ok_or_else(starting)?.upgrade().ok_or_else(|| self.stopped())
    }

    pub(crate) fn report(&self) -> PodReport {
        let sandbox = self.sandbox().ok();
        let service = |(index, it): (usize, Progress)| {
            let runs = matches!(it.state, ServiceState::Starting | ServiceState::Running);
            let usage = sandbox.as_ref().filter(|_| runs).map(|it| it.plan.cgroups.usage(&it.plan.cgroup(index)));
            ServiceStatus {
                name: it.name,
                state: if it.repeats && it.state == ServiceState::Restarting {
                    ServiceState::Completed
                } else {
                    it.state
                },
                restarts: it.restarts,
                last_exit: it.last_exit,
                memory_bytes: usage.map_or(0, |usage| usage.memory_bytes),
                cpu_micros: it.earlier_cpu_micros + usage.map_or(0, |usage| usage.cpu_micros),
            }
        };
        let ready = self.is_ready() && !self.stop.is_cancelled();
        let services = self.state.borrow().services.clone();
        let out_of_memory = services.iter().filter_map(|it| Some((it.name.clone(), it.out_of_memory?))).collect();
        let unhealthy = services.iter().filter_map(|it| Some((it.name.clone(), it.unhealthy.clone()?))).collect();
        let displaced = services.iter().filter(|it| it.displacement.is_some()).map(|it| it.name.clone()).collect();
        let repeating = services.iter().filter(|it| it.repeats).map(|it| it.name.clone()).collect();
        let without_init = services.iter().filter(|it| it.lacks_init).map(|it| it.name.clone()).collect();
        let disk_io = |index| Some(sandbox.as_ref()?.plan.cgroups.disk_io(&sandbox.as_ref()?.plan.cgroup(index)));
        let disk_io: Vec<_> =
            services.iter().enumerate().filter_map(|(index, it)| Some((it.name.clone(), disk_io(index)?))).collect();
        let read_bytes_by_service = disk_io.iter().map(|(name, io)| (name.clone(), io.read_bytes)).collect();
        let written_bytes_by_service: BTreeMap<_, _> =
            disk_io.into_iter().map(|(name, io)| (name, io.written_bytes)).collect();
        let services = services.into_iter().enumerate().map(service).collect();
        PodReport {
            status: PodStatus { pod: self.name.clone(), label: self.label.clone(), ready, services },
            out_of_memory,
            unhealthy,
            written_bytes: written_bytes_by_service.values().sum(),
            written_bytes_by_service,
            read_bytes_by_service,
            displaced,
            repeating,
            without_init,
            is_stopping: self.stop.is_cancelled(),
            may_recover: self.may_recover(),
        }
    }

    /// Logs where the holder could not follow the app's settings.
    fn take_notes(&self, notes: Vec<(usize, String)>) {
        for (service, note) in notes {
            self.log.note(service, &note);
            if note == crate::holder::NO_INIT {
                self.state.send_modify(|state| state.services[service].lacks_init = true);
            }
        }
    }

    /// The task ends with this pod, even if its base lives on.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.base.spawn(self.gone.clone().run_until_cancelled_owned(task).map(drop));
    }

    fn is_ready(&self) -> bool {
        self.state.borrow().ready
    }

    /// Crash recovery takes a time that depends on the data, and starts over if it is interrupted.
    fn may_recover(&self) -> bool {
        self.has_volumes && (self.purpose == Purpose::Resume || self.is_ready())
    }

    fn progress(&self, service: usize) -> Progress {
        self.state.borrow().services[service].clone()
    }

    async fn until(&self, condition: impl FnMut(&State) -> bool) {
        let _ = self.state.subscribe().wait_for(condition).await;
    }

    /// Stops the pod. The first failure is the one reported.
    fn fail(&self, error: Error) {
        self.state.send_modify(|state| _ = state.failure.get_or_insert(error));
        self.stop.cancel();
    }

    /// Adds a service's name and last output to an error.
    fn blame(&self, service: usize, error: Error) -> Error {
        let error = error.in_service(&self.progress(service).name);
        match &self.log.tail(service)[..] {
            [] => error,
            lines => Error::new(
                error.kind,
                format!("{error}\nIts last log lines:\n  {}", self.redactor.apply(&lines.join("\n  "))),
            ),
        }
    }
}

impl Sandbox {
    pub(crate) fn index_of(&self, name: &str) -> Result<usize> {
        let names = || self.plan.services().iter().map(|service| &service.name);
        // A name from DNS has lost its case.
        let index = names().position(|it| it == name).or_else(|| names().position(|it| it.eq_ignore_ascii_case(name)));
        index.ok_or_else(|| self.choose_service(&format!("the app has no service {name:?}")))
    }

    pub(crate) fn ingress_port(&self, service: usize) -> Option<u16> {
        let ingress = self.plan.launch.app.ingress.as_ref()?;
        (ingress.service == self.plan.services()[service].name).then_some(ingress.port)
    }

    fn choose_service(&self, problem: &str) -> Error {
        let names: Vec<_> = self.plan.services().iter().map(|service| service.name.as_str()).collect();
        Error::app(format!("{problem}\nChoose one of: {}.", names.join(", ")))
    }
}
