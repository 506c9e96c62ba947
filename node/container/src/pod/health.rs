//! When a service becomes healthy, and when it no longer is.
//!
//! A problem's first line is its cause and may be shown to anyone. The app's output and the advice follow.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use bocage_workload::{App, Condition, Healthcheck, Probe, Service, internal::exec_arguments};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::pipe;
use tokio::time::{Instant, sleep};

use super::service::Supervisor;
use crate::{Exec, ServiceState};

/// A service with neither port nor check is healthy once it has run for this long.
const SETTLE: Duration = Duration::from_secs(1);
/// How long a service may listen only on other addresses than the ingress port.
const WRONG_PORT_TIMEOUT: Duration = Duration::from_secs(20);
/// Longer than the lease of volumes.
const LAPSE_DELAY: Duration = Duration::from_secs(6);
const LISTENING_INTERVAL: Duration = Duration::from_millis(500);
/// The runtime's work for a check is not charged to the pod.
const INTERVAL_MIN: Duration = Duration::from_millis(500);
/// Of a check's output, in an error.
const OUTPUT_BYTES_MAX: u64 = 400;
/// Of the rest of that output, before the pipe or connection is closed.
const DISCARDED_BYTES_MAX: u64 = 16 << 20;

/// The check that applies to a service.
pub(super) fn check_of(service: &Service) -> Option<Healthcheck> {
    let image = service.image.config.healthcheck.as_ref();
    let mut check = service.healthcheck.as_ref().or(image)?.clone();
    if check.probe == Probe::Inherit {
        check.probe = image?.probe.clone();
    }
    matches!(check.probe, Probe::Command(_) | Probe::Http { .. }).then_some(check)
}

/// The time after which Docker calls a service unhealthy if its check has never passed.
fn allowance_ms(service: &Service) -> u64 {
    check_of(service)
        .map_or(0, |it| it.interval_ms.saturating_mul(it.retries.into()).saturating_add(it.start_period_ms))
}

/// Each service gets the app's timeout or its own allowance, after the allowances of those that it waits for.
pub(super) fn start_timeout(app: &App) -> Duration {
    let (mut times, mut limit) = (BTreeMap::<&str, (u64, u64)>::new(), 0);
    for service in app.start_order().unwrap_or_default() {
        let waits = service.depends_on.iter().map(|it| {
            let (started, healthy) = times[&it.service[..]];
            if it.condition == Condition::Started { started } else { healthy }
        });
        let (started, allowance) = (waits.max().unwrap_or(0), allowance_ms(service));
        times.insert(&service.name, (started, started.saturating_add(allowance)));
        limit = started.saturating_add(allowance.max(app.start_timeout_ms)).max(limit);
    }
    Duration::from_millis(limit)
}

/// Whether a service has a health check that neither visitors nor other services wait for.
pub(super) fn is_sidecar(app: &App, service: &Service) -> bool {
    let mut dependencies = app.services.iter().flat_map(|it| &it.depends_on);
    app.services.len() > 1
        && check_of(service).is_some()
        && app.ingress.as_ref().is_none_or(|it| it.service != service.name)
        && dependencies.all(|it| it.service != service.name || it.condition == Condition::Started)
}

/// Polls so that the delay stays a small part of the time that the service has already taken.
async fn pause(since: Instant, shortest_ms: u64) {
    sleep((since.elapsed() / 8).clamp(Duration::from_millis(shortest_ms), Duration::from_secs(1))).await;
}

impl Supervisor<'_> {
    /// Marks the service as running once it is healthy, and returns the problem that should end this run.
    pub(super) async fn until_unhealthy(&self) -> String {
        if self.is_job() {
            self.blocked_by("it has not completed\nMake it exit, or change the condition in `depends_on`.".into());
            return pending().await;
        }
        let (check, lease) = (check_of(self.service), &self.sandbox.lease);
        if let Err(problem) = self.come_up(check.as_ref()).await {
            return problem;
        }
        let is_taking_over = !self.pod.progress(self.index).is_open;
        if check.is_none() && (self.awaited().is_some() || is_taking_over) {
            self.until_listening(is_taking_over).await;
        }
        if let Err(error) = self.open().await {
            return error.message;
        }
        self.mark_healthy();
        let Some(check) = check else { return pending().await };
        let mut failures = 0;
        loop {
            sleep(Duration::from_millis(check.interval_ms).max(INTERVAL_MIN)).await;
            lease.held().await;
            match self.probe(&check).await {
                Err(problem) if lease.is_held() => {
                    failures += 1;
                    if failures >= check.retries {
                        if self.is_at_fault(&check).await {
                            if self.restarts_after(false) {
                                return problem;
                            }
                            self.mark_unhealthy(&problem);
                        }
                        failures = 0;
                    }
                }
                Err(_) => failures = 0,
                Ok(()) => {
                    failures = 0;
                    self.mark_healthy();
                }
            }
        }
    }

    /// Waits until it is healthy, or returns the problem that should end this run.
    async fn come_up(&self, check: Option<&Healthcheck>) -> Result<(), String> {
        let app = &self.sandbox.plan.launch.app;
        // A check that has never passed may be wrong, which no restart would cure.
        let is_optional = is_sidecar(app, self.service) && self.awaited() != Some(Condition::Healthy);
        let (limit, is_fatal) = if is_optional && !self.pod.progress(self.index).was_healthy {
            (Duration::from_millis(allowance_ms(self.service)).max(SETTLE), false)
        } else if self.pod.is_ready() && !self.pod.may_recover() {
            (start_timeout(app), self.restarts_after(false))
        } else {
            // While the pod starts, its own timeout applies.
            (Duration::MAX, false)
        };
        let mut healthy = std::pin::pin!(self.become_healthy(check));
        if let Some(result) = self.sandbox.lease.timeout(limit, &mut healthy).await {
            return result;
        }
        let problem = self.pod.progress(self.index).obstacle.unwrap_or_default();
        if is_fatal {
            return Err(problem);
        }
        self.mark_unhealthy(&problem);
        healthy.await
    }

    fn mark_healthy(&self) {
        if self.pod.progress(self.index).unhealthy.is_some() {
            self.pod.log.note(self.index, "its health check passes now");
        }
        self.update(|it| (it.state, it.unhealthy, it.was_healthy) = (ServiceState::Running, None, true));
    }

    fn mark_unhealthy(&self, problem: &str) {
        if self.pod.progress(self.index).unhealthy.is_none() {
            self.pod.log.note(self.index, &format!("unhealthy, but left running: {problem}"));
        }
        self.update(|it| it.unhealthy = problem.lines().next().map(Into::into));
    }

    /// Volumes stall as soon as their quorum is silent, but their lease lapses only seconds later. Failures therefore
    /// count only if the lease outlasts them, and the check then fails once more.
    async fn is_at_fault(&self, check: &Healthcheck) -> bool {
        let lease = &self.sandbox.lease;
        let fails_again = async {
            sleep(LAPSE_DELAY).await;
            self.probe(check).await.is_err()
        };
        !lease.can_lapse() || lease.while_held(fails_again).await == Some(true)
    }

    fn blocked_by(&self, problem: String) {
        if self.pod.progress(self.index).unhealthy.is_some() {
            self.mark_unhealthy(&problem);
        }
        self.update(|it| it.obstacle = Some(problem));
    }

    async fn become_healthy(&self, check: Option<&Healthcheck>) -> Result<(), String> {
        if let Some(port) = self.sandbox.ingress_port(self.index) {
            let patience = Duration::from_millis(check.map_or(0, |it| it.start_period_ms)).max(WRONG_PORT_TIMEOUT);
            tokio::select! {
                () = self.until_accepting(port) => {}
                problem = self.until_wrong_port(port, patience) => return Err(problem),
            }
        } else if check.is_none() {
            sleep(SETTLE).await;
        }
        let Some(check) = check else { return Ok(()) };
        self.blocked_by("its health check has not answered\nCorrect the app or its health check.".into());
        let started = Instant::now();
        while let Err(problem) = self.probe(check).await {
            self.blocked_by(problem);
            pause(started, 100).await;
        }
        Ok(())
    }

    async fn until_accepting(&self, port: u16) {
        let started = Instant::now();
        while self.sandbox.dial(self.index, port).await.is_err() {
            pause(started, 1).await;
        }
    }

    async fn until_wrong_port(&self, port: u16, patience: Duration) -> String {
        let mut elsewhere = Duration::ZERO;
        let own = self.pod.hairpin.ports(&self.sandbox.plan, self.index);
        let declared = self.sandbox.plan.declared_ports(self.index);
        loop {
            self.sandbox.lease.sleep(LISTENING_INTERVAL).await;
            let mut listening = self.sandbox.holder.listening(self.index).await.unwrap_or_default();
            listening.retain(|it| !own.contains(&it.port()));
            // Other ports on loopback are typical of an embedded database or debugger, not of a mistake.
            let suspect = listening
                .iter()
                .any(|it| it.port() == port || !(it.ip().is_loopback() || declared.contains(&it.port())));
            elsewhere = if suspect { elsewhere + LISTENING_INTERVAL } else { Duration::ZERO };
            let may_end = !self.pod.is_ready() || self.restarts_after(false);
            if elsewhere >= patience && may_end && !self.pod.may_recover() {
                return port_problem(port, &listening, &declared);
            }
            self.blocked_by(port_problem(port, &listening, &declared));
        }
    }

    async fn probe(&self, check: &Healthcheck) -> Result<(), String> {
        let limit = if check.timeout_ms == 0 { Healthcheck::default().timeout_ms } else { check.timeout_ms };
        let limit = Duration::from_millis(limit);
        let outcome = match &check.probe {
            Probe::Command(command) => self.probe_command(command, limit).await,
            Probe::Http { port, path } => self.sandbox.lease.timeout(limit, self.probe_http(*port, path)).await,
            Probe::Inherit | Probe::Disabled => Some(Ok(())),
        };
        outcome
            .unwrap_or_else(|| Err(format!("no result within {} s", limit.as_secs_f32())))
            .map_err(|cause| format!("its health check failed: {cause}\nCorrect the app or its health check."))
    }

    /// The time limit starts with the command, so that a busy node does not fail a healthy app.
    async fn probe_command(&self, command: &[String], limit: Duration) -> Option<Result<(), String>> {
        let exec = Exec { command: exec_arguments(self.service, command), ..Exec::default() };
        let (process, pipes) = match self.sandbox.holder.run(self.index, Some(exec)).await {
            Ok(started) => started,
            Err(error) => return Some(Err(error.message)),
        };
        drop(pipes.stdin);
        let mut output = std::pin::pin!(futures::future::maybe_done(futures::future::join(
            excerpt(pipes.stdout),
            excerpt(pipes.stderr)
        )));
        // A background child may keep the pipes open, so the exit status decides.
        let exited = async {
            tokio::select! {
                status = process.wait() => status,
                () = &mut output => process.wait().await,
            }
        };
        let status = self.sandbox.lease.timeout(limit, exited).await?;
        if status == 0 {
            return Some(Ok(()));
        }
        let _ = tokio::time::timeout(SETTLE, &mut output).await;
        let (stdout, stderr) = output.take_output().unwrap_or_default();
        Some(Err(format!(
            "exit status {status}\nThe check printed {:?}.",
            self.pod.redactor.apply((stdout + &stderr).trim())
        )))
    }

    async fn probe_http(&self, port: u16, target: &str) -> Result<(), String> {
        // The query may hold a token.
        let path = target.split('?').next().unwrap_or_default();
        let failed = |error: std::io::Error| format!("GET {path}: {error}");
        let mut stream = self.sandbox.dial(self.index, port).await.map_err(|error| error.message)?;
        let headers = "User-Agent: bocage-health\r\nAccept: */*\r\nConnection: close";
        let request = format!("GET {target} HTTP/1.1\r\nHost: localhost:{port}\r\n{headers}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.map_err(failed)?;
        let (mut response, mut line) = (BufReader::new(stream.take(DISCARDED_BYTES_MAX)), Vec::new());
        (&mut response).take(OUTPUT_BYTES_MAX).read_until(b'\n', &mut line).await.map_err(failed)?;
        // Closing with unread data resets the connection, which servers log as an error.
        self.pod.spawn(async move {
            let _ = tokio::time::timeout(SETTLE, tokio::io::copy(&mut response, &mut tokio::io::sink())).await;
        });
        let line = String::from_utf8_lossy(&line);
        match line.strip_prefix("HTTP/").and_then(|rest| rest.split_whitespace().nth(1)?.parse::<u16>().ok()) {
            Some(..400) => Ok(()),
            Some(status) => Err(format!("GET {path} returned status {status}")),
            None => Err(format!("GET {path} got no HTTP/1 response")),
        }
    }
}

async fn excerpt(mut pipe: pipe::Receiver) -> String {
    let mut start = Vec::new();
    let _ = (&mut pipe).take(OUTPUT_BYTES_MAX).read_to_end(&mut start).await;
    let _ = tokio::io::copy(&mut pipe.take(DISCARDED_BYTES_MAX), &mut tokio::io::sink()).await;
    String::from_utf8_lossy(&start).into_owned()
}

fn port_problem(port: u16, listening: &[SocketAddr], declared: &BTreeSet<u16>) -> String {
    if let Some(address) = listening.iter().find(|address| address.port() == port) {
        return format!("it listens on {address} only\nMake it listen on 0.0.0.0:{port}.");
    }
    let all = listening.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match listening.iter().filter(|it| !it.ip().is_loopback()).min_by_key(|it| declared.contains(&it.port())) {
        Some(other) if declared.contains(&other.port()) => format!(
            "it does not listen on port {port}, but on {all}\nSet the app's port to {}, or raise the start timeout.",
            other.port()
        ),
        Some(other) => format!(
            "it does not listen on port {port}, but on {all}\nSet the app's port to {}, or make it listen on {port}.",
            other.port()
        ),
        None if all.is_empty() => {
            format!("it does not listen on any port\nMake it listen on 0.0.0.0:{port}, or raise the start timeout.")
        }
        None => format!("it does not listen on port {port}, but on {all}\nMake it listen on 0.0.0.0:{port}."),
    }
}

#[cfg(test)]
mod tests {
    use bocage_workload::Dependency;

    use super::*;

    #[test]
    fn allowances_add_up_along_the_dependencies_that_wait() {
        let healthcheck = Some(Healthcheck { probe: Probe::Command(Vec::new()), ..Healthcheck::default() });
        let first = Service { name: "a".into(), healthcheck, ..Service::default() };
        for (condition, seconds) in [(Condition::Healthy, 90 + 90 + 120), (Condition::Started, 120)] {
            let after = |name: &str, other: &str| Service {
                name: name.into(),
                depends_on: vec![Dependency { service: other.into(), condition }],
                ..first.clone()
            };
            let app = App { services: vec![after("c", "b"), after("b", "a"), first.clone()], ..App::default() };
            assert_eq!(start_timeout(&app).as_secs(), seconds);
        }
    }
}
