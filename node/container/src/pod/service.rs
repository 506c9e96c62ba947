//! Supervises one service: its dependencies, release command, restarts and stop.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bocage_task::lock;
use bocage_workload::{Condition, Restart, Service, internal::Change};
use nix::sys::signal::Signal;
use tokio::net::unix::pipe;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::log::Log;
use super::update::Inheritance;
use super::{Pod, Progress, Sandbox};
use crate::ServiceState::{Completed, Failed, Restarting, Running, Starting, Stopped, Waiting};
use crate::holder::handle::{Process, SIGKILL};
use crate::host::probe::architecture;
use crate::{Error, ErrorKind, Result};

/// A process that survives `SIGKILL` for this long is waiting for a volume.
pub(super) const KILL_TIMEOUT: Duration = Duration::from_secs(3);
const OOM_INTERVAL: Duration = Duration::from_secs(3);
const BACKOFF_MIN: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Someone is waiting for a deploy.
const STARTING_BACKOFF_MAX: Duration = Duration::from_secs(2);
/// A run of this length resets the back-off.
const STABLE: Duration = Duration::from_secs(10);

pub(super) struct Supervisor<'a> {
    pub(super) sandbox: &'a Sandbox,
    pub(super) pod: &'a Pod,
    pub(super) index: usize,
    pub(super) service: &'a Service,
    pub(super) created: Instant,
}

/// One run of a container.
pub(super) struct Run {
    container: usize,
    process: Process,
    /// The pod and service whose log gets its output.
    owner: Arc<Mutex<(Arc<Pod>, usize)>>,
    output: JoinSet<()>,
    _stdin: Option<pipe::Sender>,
}

pub(super) struct Exit {
    pub(super) success: bool,
    /// Completes "it ...".
    pub(super) cause: String,
    /// Set if trying again would not help.
    pub(super) fix: Option<String>,
}

impl<'a> Supervisor<'a> {
    pub(super) fn new(sandbox: &'a Sandbox, index: usize) -> Self {
        Self { sandbox, pod: &sandbox.pod, index, service: &sandbox.plan.services()[index], created: Instant::now() }
    }

    /// Returns when the pod is stopping and this service has stopped.
    pub(super) async fn run(self, mut inheritance: Option<Inheritance>) {
        let mut current = None;
        if let Some(Err(error)) = self.pod.stop.run_until_cancelled(self.live(&mut current, &mut inheritance)).await {
            self.pod.fail(self.pod.blame(self.index, error));
        }
        self.pod.stop.cancelled().await;
        let late = inheritance.and_then(|mut inheritance| {
            inheritance.close();
            inheritance.try_recv().ok().flatten()
        });
        let current = self.bequeath(current);
        // If this pod's update is being undone, connections go to the old self again.
        let _ = self.pod.base.route().await;
        for (dependent, _) in self.dependents() {
            self.pod.until(|state| state.services[dependent].state == Stopped).await;
        }
        for mut run in current.into_iter().chain(late) {
            self.terminate(&mut run).await;
        }
        self.update(|it| it.state = Stopped);
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Progress)) {
        self.pod.state.send_modify(|state| change(&mut state.services[self.index]));
    }

    pub(super) fn dependents(&self) -> Vec<(usize, Condition)> {
        let services = self.sandbox.plan.services().iter().enumerate();
        let edges = services.flat_map(|(index, service)| service.depends_on.iter().map(move |it| (index, it)));
        edges.filter(|it| it.1.service == self.service.name).map(|(index, it)| (index, it.condition)).collect()
    }

    /// Whether another service waits for it to complete.
    pub(super) fn is_job(&self) -> bool {
        self.awaited() == Some(Condition::Completed) || self.dependents().iter().any(|it| it.1 == Condition::Completed)
    }

    /// What a service of another app waits for.
    pub(super) fn awaited(&self) -> Option<Condition> {
        self.sandbox.plan.options.service(&self.service.name).awaited
    }

    /// Fails only while the pod is starting, and does not return otherwise.
    async fn live(&self, current: &mut Option<Run>, inheritance: &mut Option<Inheritance>) -> Result<Infallible> {
        let is_kept = inheritance.is_some();
        if !is_kept || self.sandbox.plan.release_service() == Some(self.index) {
            self.await_dependencies().await?;
            self.await_release().await;
            self.clear_the_way().await;
            self.run_release_command(current).await?;
        }
        if self.change() != Some(Change::Overlap) {
            self.open().await?;
        }
        if let Some(awaited) = inheritance {
            *current = self.inherit(awaited).await.map(|run| self.adopt(run));
            *inheritance = None;
        }
        let mut is_returning = false;
        loop {
            let running = async {
                // A dependency may never come back, so the next update must be able to displace it meanwhile.
                if is_returning {
                    self.await_dependencies().await?;
                }
                if !self.pod.progress(self.index).has_ended() {
                    self.keep_running(current).await?;
                }
                std::future::pending::<Result<Infallible>>().await
            };
            tokio::select! {
                biased;
                () = self.until_displaced() => {}
                failed = running => return failed,
            }
            self.make_way(current).await;
            is_returning = true;
        }
    }

    fn adopt(&self, run: Run) -> Run {
        *lock(&run.owner) = (self.sandbox.pod.clone(), self.index);
        Run { container: self.index, ..run }
    }

    /// Returns when the restart policy asks for no further run.
    async fn keep_running(&self, current: &mut Option<Run>) -> Result<()> {
        let (mut backoff, mut crashes) = (BACKOFF_MIN, 0);
        loop {
            let started = Instant::now();
            let exit = match self.run_once(current).await {
                Err(error) if !self.pod.is_ready() && (error.kind != ErrorKind::App || !self.may_be_skipped()) => {
                    return Err(error);
                }
                Err(error) => Exit::failure("could not start", &error.message),
                Ok(exit) => exit,
            };
            *current = None;
            let again = self.record(&exit);
            if !self.pod.is_ready() && !self.pod.progress(self.index).repeats {
                if let Err(error) = self.check_start(&exit, again, &mut crashes).await {
                    self.tolerate(error, again).await?;
                }
                backoff = backoff.min(STARTING_BACKOFF_MAX);
            }
            if !again {
                self.update(|it| it.state = if exit.success { Completed } else { Failed });
                self.pod.log.note(self.index, &format!("{}; not restarting", exit.cause));
                return Ok(());
            }
            if started.elapsed() >= STABLE {
                backoff = BACKOFF_MIN;
            }
            self.pod.log.note(self.index, &format!("{}; restarting in {} s", exit.cause, backoff.as_secs_f32()));
            sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
            self.update(|it| it.restarts = it.restarts.saturating_add(1));
        }
    }

    /// Returns whether the restart policy asks for another run.
    fn record(&self, exit: &Exit) -> bool {
        let usage = self.sandbox.plan.cgroups.usage(&self.sandbox.plan.cgroup(self.index));
        let again = self.restarts_after(exit.success);
        let repeats = again && exit.success && self.may_repeat();
        self.update(|it| {
            it.state = Restarting;
            it.repeats = repeats;
            it.unhealthy = None;
            it.earlier_cpu_micros += usage.cpu_micros;
            it.last_exit = Some(exit.cause.clone());
            it.obstacle = Some(format!("it {}\n{}", exit.cause, exit.advice()));
        });
        again
    }

    /// Whether it may be a helper of a service that keeps running, so that an exit with status 0 is no crash. Compose
    /// files often give `restart: always` to all services. It still applies, because some use it to repeat a task.
    fn may_repeat(&self) -> bool {
        let is_awaited = self.awaited().is_some() || self.dependents().iter().any(|it| it.1 == Condition::Healthy);
        let state = self.pod.state.borrow();
        let mut others = state.services.iter().filter(|it| it.name != self.service.name);
        !is_awaited
            && self.sandbox.ingress_port(self.index).is_none()
            && others.any(|it| !it.repeats && !it.has_ended())
    }

    pub(super) fn restarts_after(&self, success: bool) -> bool {
        match self.service.restart {
            Restart::Always => !(success && self.is_job()),
            Restart::OnFailure(most) => !success && most.is_none_or(|it| self.pod.progress(self.index).restarts < it),
            Restart::Never => false,
        }
    }

    async fn await_dependencies(&self) -> Result<()> {
        for dependency in &self.service.depends_on {
            let other = self.sandbox.index_of(&dependency.service)?;
            let is_met = |state| match dependency.condition {
                Condition::Started => state != Waiting,
                Condition::Healthy => matches!(state, Running | Completed),
                Condition::Completed => state == Completed,
            };
            self.pod
                .until(|state| is_met(state.services[other].state) || state.services[other].skipped.is_some())
                .await;
        }
        Ok(())
    }

    /// New code waits for the release command. A service with another image and no old self may be one that the command
    /// needs without declaring it.
    async fn await_release(&self) {
        let plan = &self.sandbox.plan;
        let Some(commanded) = plan.release_service().filter(|index| *index != self.index) else { return };
        let commanded = &plan.services()[commanded];
        let has_old_self = matches!(self.change(), Some(Change::Restart | Change::Overlap));
        let is_needed = plan.launch.app.dependencies_of(&commanded.name).contains(&self.service.name[..]);
        if !is_needed && (has_old_self || self.service.image == commanded.image) {
            self.pod.until(|state| state.is_released).await;
        }
    }

    async fn run_release_command(&self, current: &mut Option<Run>) -> Result<()> {
        let container = self.sandbox.plan.services().len();
        if self.sandbox.plan.release_service() != Some(self.index) {
            return Ok(());
        }
        // It gets one attempt, so a database that has merely started is not enough.
        for dependency in self.service.depends_on.iter().filter(|it| it.condition == Condition::Started) {
            while self.is_warming_up(self.sandbox.index_of(&dependency.service)?).await {
                sleep(BACKOFF_MIN).await;
            }
        }
        self.pod.log.note(self.index, "running the release command");
        self.update(|it| it.obstacle = Some("the release command is still running\nRaise the start timeout.".into()));
        let run = self.start(container).await.map_err(|it| Error::new(it.kind, format!("release command: {it}")))?;
        let run = current.insert(run);
        let status = run.process.wait().await;
        let exit = self.explain(run, status).await;
        *current = None;
        if !exit.success {
            return Err(Error::app(format!("the release command {}\n{}", exit.cause, exit.advice())));
        }
        self.update(|it| it.obstacle = None);
        self.pod.state.send_modify(|state| state.is_released = true);
        Ok(())
    }

    async fn run_once(&self, current: &mut Option<Run>) -> Result<Exit> {
        let (run, known_kills) = match current {
            Some(inherited) => (inherited, self.sandbox.plan.cgroups.oom_kills(&self.sandbox.plan.cgroup(self.index))),
            None => (current.insert(self.start(self.index).await?), 0),
        };
        tokio::select! {
            biased;
            status = run.process.wait() => Ok(self.explain(run, status).await),
            problem = self.until_unhealthy() => {
                if !self.pod.is_ready() && self.pod.progress(self.index).state == Starting {
                    return Err(Error::app(problem));
                }
                self.pod.log.note(self.index, &problem);
                self.terminate(run).await;
                Ok(Exit::failure("was unhealthy", &problem))
            }
            never = self.report_oom_kills(known_kills) => match never {},
        }
    }

    /// The kernel may kill only a worker process, which would otherwise vanish without explanation.
    async fn report_oom_kills(&self, mut reported: u64) -> Infallible {
        let limit = self.sandbox.plan.memory_bytes(self.index) >> 20;
        loop {
            sleep(OOM_INTERVAL).await;
            let kills = self.sandbox.plan.cgroups.oom_kills(&self.sandbox.plan.cgroup(self.index));
            if kills > std::mem::replace(&mut reported, kills) {
                let fix = self.sandbox.plan.memory_advice(self.index);
                let text =
                    format!("bocage: a process ran out of memory at the limit of {limit} MiB and was killed. {fix}");
                self.pod.log.output(self.index, true, text);
                self.count_oom_kill();
            }
        }
    }

    fn count_oom_kill(&self) {
        self.update(|it| {
            let kills = it.out_of_memory.get_or_insert_default();
            (kills.count, kills.limit_bytes) =
                (kills.count.saturating_add(1), self.sandbox.plan.memory_bytes(self.index));
        });
    }

    async fn start(&self, container: usize) -> Result<Run> {
        self.sandbox.lease.held().await;
        let (process, pipes) = self.sandbox.holder.run(container, None).await?;
        // Before any output is logged, so that whoever sees a line can also run a command in the service.
        if container == self.index {
            self.update(|it| it.state = Starting);
        }
        let (mut output, owner) = (JoinSet::new(), Arc::new(Mutex::new((self.sandbox.pod.clone(), self.index))));
        for (pipe, stderr) in [(pipes.stdout, false), (pipes.stderr, true)] {
            let owner = owner.clone();
            output.spawn(Log::capture(pipe, move |line| {
                let (pod, service) = &*lock(&owner);
                pod.log.output(*service, stderr, line);
            }));
        }
        let keep_open = self.service.stdin_open && container == self.index;
        Ok(Run { container, process, owner, output, _stdin: keep_open.then_some(pipes.stdin) })
    }

    pub(super) async fn terminate(&self, run: &mut Run) {
        // After a failed start without volumes there is nothing to save, and the error should not wait.
        if self.pod.state.borrow().failure.is_none() || self.sandbox.lease.can_lapse() {
            let grace = self.service.stop_grace();
            run.process.signal(self.service.stop_signal_number().unwrap_or(SIGKILL));
            if timeout(grace, run.process.wait()).await.is_err() {
                let seconds = grace.as_secs_f32();
                self.pod.log.note(self.index, &format!("still running {seconds} s after the stop signal; killing it"));
            }
        }
        run.process.signal(SIGKILL);
        if timeout(KILL_TIMEOUT, run.process.wait()).await.is_ok() {
            run.drain().await;
        }
    }

    async fn explain(&self, run: &mut Run, status: u8) -> Exit {
        run.drain().await;
        let cause = match Signal::try_from(i32::from(status) - 128) {
            Ok(signal) => format!("exited with status {status} ({signal})"),
            Err(_) => format!("exited with status {status}"),
        };
        // The runtime reports a failed `execve` only on the container's standard error.
        let last = self.pod.log.tail(self.index).pop().filter(|line| line.starts_with("exec ")).unwrap_or_default();
        let (cause, fix) = if status == 0 {
            (cause, None)
        } else if self.sandbox.plan.cgroups.oom_kills(&self.sandbox.plan.cgroup(run.container)) > 0 {
            self.count_oom_kill();
            let limit = self.sandbox.plan.memory_bytes(self.index) >> 20;
            (
                format!("ran out of memory at its limit of {limit} MiB"),
                Some(self.sandbox.plan.memory_advice(self.index).into()),
            )
        } else if last.ends_with("exec format error") {
            let fix = format!("Build it for linux/{}, or start the script with #!/bin/sh.", architecture());
            ("has a program of the wrong architecture or format".into(), Some(fix))
        } else if last.ends_with("no such file or directory") {
            let fix =
                "Check a script's #! line and Windows line endings, or that a binary's C library is in the image.";
            ("has a program whose interpreter is missing".into(), Some(fix.into()))
        } else {
            (cause, None)
        };
        Exit { success: status == 0, cause, fix }
    }
}

impl Run {
    /// Waits for its last lines. Another service could have been passed the pipes, so not for ever.
    async fn drain(&mut self) {
        let _ = timeout(KILL_TIMEOUT, async { while self.output.join_next().await.is_some() {} }).await;
    }
}

impl Exit {
    fn failure(cause: &str, detail: &str) -> Self {
        Self { success: false, cause: format!("{cause}: {}", detail.lines().next().unwrap_or_default()), fix: None }
    }

    pub(super) fn advice(&self) -> &str {
        match &self.fix {
            Some(fix) => fix,
            None if self.success => {
                "Keep its program in the foreground. A one-off task in a compose file needs `restart: \"no\"`."
            }
            None => "Check its command, variables and log, then deploy again.",
        }
    }
}
