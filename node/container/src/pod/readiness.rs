//! Decides whether a pod's start has succeeded.
//!
//! A new release must bring up every service in time, because the previous one can still take its place. Only a
//! sidecar may stay unhealthy.
//!
//! A resumed one has no such substitute, so it serves with what comes up, and is not interrupted while it recovers its
//! volumes.

use std::time::Duration;

use bocage_workload::{App, Condition, Restart};

use super::service::{Exit, Supervisor};
use super::{Progress, Purpose, Sandbox, State, health};
use crate::ServiceState::{Completed, Running, Starting};
use crate::{Error, Result};

/// Crashes that fail a start, for an app's only service and for one of several.
const CRASHES_MAX: (u32, u32) = (3, 6);
/// How long another service that is still coming up excuses crashes and delays the release command.
const WARM_UP_MAX: Duration = Duration::from_mins(1);
/// How long a resumed service with a volume and no health check may be recovering, and so excuses others' crashes.
const UNCHECKED_RECOVERY_MAX: Duration = Duration::from_mins(30);

/// Marks the pod as ready, or fails it.
pub(super) async fn decide(sandbox: &Sandbox) {
    let (pod, app) = (&sandbox.pod, &sandbox.plan.launch.app);
    let is_settled = |state: &State| {
        state.services.iter().all(|it| is_up(it) || it.skipped.is_some() || (it.unhealthy.is_some() && any_runs(state)))
    };
    let serves = |state: &State| {
        let is_public = |name: &str| app.ingress.as_ref().is_none_or(|it| it.service == name);
        pod.purpose == Purpose::Resume && state.services.iter().any(|it| it.state == Running && is_public(&it.name))
    };
    let limit = health::start_timeout(app);
    sandbox.lease.timeout(limit, pod.until(is_settled)).await;
    let is_decided = |state: &State| is_settled(state) || serves(state);
    if pod.may_recover() && !is_decided(&pod.state.borrow()) {
        let index = late(app, &pod.state.borrow()).map_or(0, |it| it.0);
        pod.log.note(index, "not ready within the start timeout; waiting, because it may be recovering its data");
        pod.until(is_decided).await;
    }
    let late = Some(pod.state.borrow()).filter(|state| !serves(state)).and_then(|state| late(app, &state));
    if let Some((index, late)) = late {
        let obstacle = late.obstacle.as_deref().unwrap_or("it is still starting\nRaise the start timeout.");
        let timed_out = || Error::app(format!("not ready after {} s: {obstacle}", limit.as_secs_f32()));
        pod.fail(pod.blame(index, late.skipped.unwrap_or_else(timed_out)));
    } else if !pod.stop.is_cancelled() {
        pod.state.send_modify(|state| state.ready = true);
        tracing::info!(pod = pod.name, "pod ready");
    }
}

fn is_up(service: &Progress) -> bool {
    matches!(service.state, Running | Completed) || service.repeats
}

fn any_runs(state: &State) -> bool {
    state.services.iter().any(|it| it.state == Running)
}

/// The service that holds the pod up. One that only waits for another has no obstacle of its own.
fn late(app: &App, state: &State) -> Option<(usize, Progress)> {
    let is_excused = |(index, it): &(usize, Progress)| {
        let is_stable = it.unhealthy.is_some() || (it.state == Starting && it.restarts == 0);
        is_stable && any_runs(state) && health::is_sidecar(app, &app.services[*index])
    };
    let late = state.services.iter().cloned().enumerate().filter(|it| !is_up(&it.1) && !is_excused(it));
    late.min_by_key(|(_, it)| (it.obstacle.is_none(), it.unhealthy.is_some()))
}

impl Supervisor<'_> {
    /// Decides whether an exit fails the start of a new release.
    pub(super) async fn check_start(&self, exit: &Exit, again: bool, crashes: &mut u32) -> Result<()> {
        let completed = exit.success && self.sandbox.ingress_port(self.index).is_none();
        if exit.fix.is_some() || !(again || completed) {
            return Err(Error::app(format!("it {}\n{}", exit.cause, exit.advice())));
        }
        let services = self.sandbox.plan.services().len();
        // A policy with a number of attempts gets all of them, within the start timeout.
        let is_counted = matches!(self.service.restart, Restart::OnFailure(Some(_)));
        let mut excused = !again || is_counted || !self.sandbox.lease.is_held();
        for other in 0..services {
            excused = excused || self.is_warming_up(other).await;
        }
        *crashes += u32::from(!excused);
        if *crashes >= if services == 1 { CRASHES_MAX.0 } else { CRASHES_MAX.1 } {
            let runs = self.pod.progress(self.index).restarts + 1;
            return Err(Error::app(format!("it {} (crash loop, {runs} attempts)\n{}", exit.cause, exit.advice())));
        }
        Ok(())
    }

    /// Many apps crash until their database is up, which without a health check shows only by its exposed port.
    pub(super) async fn is_warming_up(&self, other: usize) -> bool {
        let Progress { state, restarts, .. } = self.pod.progress(other);
        let needs_this = self.dependents().iter().any(|it| it.0 == other);
        if needs_this || restarts > 0 || !matches!(state, Starting | Running) || self.created.elapsed() > WARM_UP_MAX {
            return false;
        }
        let exposes = !self.sandbox.plan.services()[other].image.config.exposed_ports.is_empty();
        let is_closed = |open: Vec<std::net::SocketAddr>| open.iter().all(|it| it.ip().is_loopback());
        state == Starting || (exposes && self.sandbox.holder.listening(other).await.is_ok_and(is_closed))
    }

    /// The same for another app, which sees only whether this pod is ready, or for the clients of its old self.
    pub(super) async fn until_listening(&self, has_clients: bool) {
        let declared = &self.sandbox.plan.options.service(&self.service.name).ports;
        let exposes = has_clients || !(declared.is_empty() && self.service.image.config.exposed_ports.is_empty());
        let limit = WARM_UP_MAX.min(health::start_timeout(&self.sandbox.plan.launch.app) / 2);
        while exposes
            && self.created.elapsed() < limit
            && self
                .sandbox
                .holder
                .listening(self.index)
                .await
                .is_ok_and(|open| open.iter().all(|it| it.ip().is_loopback()))
        {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    /// Passes on an error of [`Self::check_start`], unless the pod is resumed and better off without that.
    pub(super) async fn tolerate(&self, error: Error, again: bool) -> Result<()> {
        if self.may_be_skipped() {
            self.update(|it| it.skipped = Some(error));
            return Ok(());
        }
        if !again {
            self.pod.until(|state| !self.awaits_recovery(state, false)).await;
        } else if self.awaits_recovery(&self.pod.state.borrow(), self.created.elapsed() < UNCHECKED_RECOVERY_MAX) {
            return Ok(());
        }
        Err(error)
    }

    /// A resumed pod needs only its public service, and those that must be healthy before that starts.
    pub(super) fn may_be_skipped(&self) -> bool {
        let app = &self.sandbox.plan.launch.app;
        let mut needed: Vec<_> = app.ingress.iter().map(|it| &it.service).collect();
        for service in app.start_order().unwrap_or_default().into_iter().rev() {
            if needed.contains(&&service.name) {
                needed.extend(
                    service.depends_on.iter().filter(|it| it.condition == Condition::Healthy).map(|it| &it.service),
                );
            }
        }
        self.pod.purpose == Purpose::Resume && app.services.len() > 1 && !needed.contains(&&self.service.name)
    }

    /// Whether another service may still be recovering a volume. One without a health check shows no end of that.
    fn awaits_recovery(&self, state: &State, counts_unchecked: bool) -> bool {
        let mut services = self.sandbox.plan.services().iter().zip(&state.services);
        self.pod.purpose == Purpose::Resume
            && services.any(|(service, it)| {
                let is_unchecked = counts_unchecked && it.state == Running && health::check_of(service).is_none();
                let needs_this = service.depends_on.iter().any(|it| it.service == self.service.name);
                service.mounts_volume() && !needs_this && it.skipped.is_none() && (it.state == Starting || is_unchecked)
            })
    }
}
