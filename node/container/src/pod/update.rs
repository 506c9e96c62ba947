//! A pod that *updates* another starts in that one's [`Base`](super::base::Base), and runs only what has changed.
//!
//! Unchanged services stay with the old pod for now. Whichever pod is then stopped decides:
//!
//! - The old one hands those services over to the new one, and stops its others.
//! - The new one stops its own services, and the old one starts those again that had to make way.

use std::collections::BTreeMap;

use bocage_task::lock;
use bocage_workload::internal::{Change, Changes, Facts, Observed, Version};
use tokio::sync::oneshot;

use super::service::{Run, Supervisor};
use super::{Displacement, Pod, Progress, Sandbox, State, health};
use crate::ServiceState::{Completed, Failed, Restarting, Running, Starting, Stopped, Waiting};
use crate::{PodSpec, Result, Update};

/// Delivers a kept service's process, if it has one at that moment.
pub(super) type Inheritance = oneshot::Receiver<Option<Run>>;
pub(super) type Bequest = oneshot::Sender<Option<Run>>;

impl Sandbox {
    /// What an update to `spec` would do. `None`: the release needs a base of its own.
    pub(crate) async fn compare(&self, spec: &PodSpec, update: &Update) -> Option<Changes> {
        let launch = &spec.launch;
        let is_same_instance = launch.owner == self.pod.owner && launch.volumes == self.plan.launch.volumes;
        if !is_same_instance || self.plan.is_rescue || !self.pod.is_ready() || self.pod.stop.is_cancelled() {
            return None;
        }
        let mut running = BTreeMap::new();
        for (index, service) in self.plan.services().iter().enumerate() {
            if matches!(self.pod.progress(index).state, Starting | Running) {
                running.insert(service.name.clone(), self.observe(index).await);
            }
        }
        let facts = Facts {
            running,
            routed: update.routed.clone(),
            runs_release_command: launch.run_release_command,
            has_room: update.has_room,
        };
        let new = Version { app: &launch.app, options: &spec.options, env: &launch.env, secrets: &launch.secrets };
        Changes::between(self.plan.version(), new, &facts)
    }

    async fn observe(&self, service: usize) -> Observed {
        let mut open = self.holder.listening(service).await.unwrap_or_default();
        open.retain(|address| !address.ip().is_loopback());
        let memory_bytes = self.plan.cgroups.usage(&self.plan.cgroup(service)).memory_bytes;
        Observed { listens: !open.is_empty(), memory_bytes }
    }

    /// Makes `heir` the next owner of the services that it keeps. Returns their inheritances, by its index.
    pub(super) fn appoint(&self, heir: &Sandbox) -> Result<BTreeMap<usize, Inheritance>> {
        let (mut bequests, mut inheritances) = (lock(&self.pod.bequests), BTreeMap::new());
        // Under the lock, because a supervisor looks for its bequest only once.
        if self.pod.stop.is_cancelled() {
            return Err(self.pod.stopped());
        }
        bequests.clear();
        for container in heir.plan.containers.iter().filter(|container| container.is_kept) {
            let (bequest, inheritance) = oneshot::channel();
            bequests.insert(container.number, bequest);
            inheritances.insert(container.service, inheritance);
        }
        Ok(inheritances)
    }

    /// After an update that was not completed, starts the services again that made way for it, and waits for them.
    pub(super) async fn reinstate(&self) {
        let (pod, mut displaced) = (&self.pod, Vec::new());
        pod.state.send_modify(|state| {
            for (index, service) in state.services.iter_mut().enumerate() {
                displaced.extend(service.displacement.take().map(|_| index));
            }
        });
        // An old service may crash on data that the failed release has changed. Its dependents then wait for ever.
        let is_held_up = |state: &State, service: &Progress| {
            let needed = self.plan.launch.app.dependencies_of(&service.name);
            state.services.iter().any(|it| needed.contains(&*it.name) && matches!(it.state, Restarting | Failed))
        };
        let is_back = |state: &State| {
            displaced.iter().map(|it| &state.services[*it]).all(|it| match it.state {
                Waiting => is_held_up(state, it),
                Starting => false,
                Running | Restarting | Completed | Failed | Stopped => true,
            })
        };
        let patience = health::start_timeout(&self.plan.launch.app);
        pod.stop.run_until_cancelled(tokio::time::timeout(patience, pod.until(is_back))).await;
    }
}

/// The new pod's side.
impl Supervisor<'_> {
    pub(super) fn change(&self) -> Option<Change> {
        self.pod.changes.as_ref()?.of(&self.service.name)
    }

    /// Has the old pod stop the services that must not run beside this one.
    pub(super) async fn clear_the_way(&self) {
        let (Some(changes), Some(old)) = (&self.pod.changes, self.sandbox.old.upgrade()) else { return };
        let names = changes.in_the_way_of(self.service, old.plan.version());
        let mut others: Vec<_> = names.iter().filter_map(|name| old.plan.index_of(name)).collect();
        if self.change() == Some(Change::Start) {
            // One that is between two crashes could start again.
            others.extend(old.plan.index_of(&self.service.name));
        }
        old.pod.state.send_modify(|state| {
            for other in &others {
                state.services[*other].displacement.get_or_insert(Displacement::Asked);
            }
        });
        let has_left = |other: &Progress| other.displacement == Some(Displacement::Done) || other.state == Stopped;
        old.pod.until(|state| others.iter().all(|other| has_left(&state.services[*other]))).await;
    }

    /// Takes the service's new connections from its old self.
    pub(super) async fn open(&self) -> Result<()> {
        if self.pod.progress(self.index).is_open {
            return Ok(());
        }
        self.update(|progress| progress.is_open = true);
        self.pod.base.route().await
    }

    /// Shows the state of the old pod's service as its own, until that is handed over.
    pub(super) async fn inherit(&self, inheritance: &mut Inheritance) -> Option<Run> {
        let source =
            self.sandbox.old.upgrade().and_then(|old| Some((old.pod.clone(), old.plan.index_of(&self.service.name)?)));
        let Some((old, index)) = source else { return inheritance.await.ok().flatten() };
        let mut changes = old.state.subscribe();
        loop {
            let theirs = changes.borrow_and_update().services[index].clone();
            // `Stopped` only means that it has been handed over.
            if theirs.state != Stopped {
                self.update(|own| own.follow(theirs));
            }
            tokio::select! {
                run = &mut *inheritance => return run.ok().flatten(),
                _ = changes.changed() => {}
            }
        }
    }
}

/// The old pod's side.
impl Supervisor<'_> {
    pub(super) async fn until_displaced(&self) {
        self.pod.until(|state| state.services[self.index].displacement.is_some()).await;
    }

    /// Stops the service after its dependents that make way too. Returns if the update is undone.
    pub(super) async fn make_way(&self, current: &mut Option<Run>) {
        for (dependent, _) in self.dependents() {
            self.pod.until(|state| state.services[dependent].displacement != Some(Displacement::Asked)).await;
        }
        if let Some(run) = current {
            self.pod.log.note(self.index, "stopping, because a new release replaces it");
            self.terminate(run).await;
        }
        *current = None;
        self.update(|progress| {
            progress.displacement = progress.displacement.map(|_| Displacement::Done);
            if !progress.has_ended() {
                progress.state = Waiting;
            }
        });
        self.pod.until(|state| state.services[self.index].displacement != Some(Displacement::Done)).await;
    }

    /// Returns the process unless another pod has taken it.
    pub(super) fn bequeath(&self, run: Option<Run>) -> Option<Run> {
        let number = self.sandbox.plan.containers[self.index].number;
        match lock(&self.pod.bequests).remove(&number) {
            Some(bequest) => bequest.send(run).err().flatten(),
            None => run,
        }
    }
}

impl Progress {
    /// Restarts and exits stay with the pod in which they were reported.
    fn follow(&mut self, theirs: Self) {
        let Self { state, earlier_cpu_micros, obstacle, unhealthy, was_healthy, repeats, .. } = theirs;
        *self = Self { state, earlier_cpu_micros, obstacle, unhealthy, was_healthy, repeats, ..std::mem::take(self) };
    }

    pub(super) fn has_ended(&self) -> bool {
        matches!(self.state, Completed | Failed)
    }
}

impl Pod {
    /// Waits until no other pod shares its base, and no service of its own is displaced.
    pub(crate) async fn until_alone(&self) {
        let others = lock(&self.relatives).clone();
        for other in others {
            other.cancelled().await;
        }
    }

    /// Makes each wait for the other in [`Self::until_alone`].
    pub(crate) fn relate(&self, other: &Self) {
        for (pod, relative) in [(self, other), (other, self)] {
            let mut relatives = lock(&pod.relatives);
            relatives.retain(|gone| !gone.is_cancelled());
            relatives.push(relative.gone.clone());
        }
    }
}
