//! Publishes what this node can run, reports its readiness and evictions, and deletes what no app needs.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bocage_blob::{Hash, Quota};
use bocage_protocol::{
    capacity::Capabilities,
    cell::{Description, Eviction, HostAction, InstanceState, Workload, state::RULES_OF_HOSTING},
    command::{Command, Reply},
    id::CellId,
    resources::Resources,
};
use bocage_task::blocking;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{Host, pod::Label};
use crate::settings::wall;

const AGAIN: Duration = Duration::from_secs(1);
/// Apps that need a runner move away once it has been down this long.
const RUNNER_DOWN_MAX: Duration = Duration::from_mins(1);
/// A tree that no release names is kept this long after its last use, so that an upload can resume.
const UNUSED_MAX: Duration = Duration::from_hours(6);
/// Blob storage of a node without an offer, which only passes uploads on.
const UNOFFERED_BYTES_MAX: u64 = 16 << 30;

pub(super) fn needing_runner() -> Capabilities {
    Capabilities::AMD64 | Capabilities::ARM64 | Capabilities::VOLUME
}

pub(super) async fn run(host: &Arc<Host>) {
    let lasting = &watch::Sender::new(Capabilities::NONE);
    let tend = host.apps.reconcile(|cell| host.tend(cell, *lasting.borrow()));
    tokio::join!(host.advertise(lasting), tend, host.stop_orphans(), host.collect_garbage());
}

impl Host {
    /// The total and the used part.
    pub(super) async fn offer(&self) -> Option<(Resources, Resources)> {
        let Ok(Reply::Status(status)) = self.apps.ask(Command::Status).await else { return None };
        status.offer.map(|(terms, used)| (terms.total, used))
    }

    /// Keeps the offer's capabilities current. `lasting` gets those that are missing for more than a restart.
    async fn advertise(&self, lasting: &watch::Sender<Capabilities>) {
        let (mut conditions, mut told, mut last_seen) = (self.conditions.subscribe(), None, Instant::now());
        loop {
            let provided = self.runner_capabilities().await;
            let missing = needing_runner().without(provided.unwrap_or(Capabilities::NONE));
            if provided.is_some() {
                last_seen = Instant::now();
            }
            if (provided.is_some() || last_seen.elapsed() > RUNNER_DOWN_MAX) && lasting.send_replace(missing) != missing
            {
                self.apps.changed(None);
            }
            let mut admission = conditions.borrow_and_update().clone();
            admission.capabilities = admission.capabilities.without(missing);
            if told.as_ref() != Some(&admission)
                && self.apps.ask(Command::Admit(Box::new(admission.clone()))).await.is_ok()
            {
                told = Some(admission);
                self.apps.changed(None);
            }
            let pause = if provided.is_none() && self.runner.is_some() { AGAIN / 4 } else { AGAIN * 2 };
            let _ = timeout(pause, conditions.changed()).await;
        }
    }

    async fn runner_capabilities(&self) -> Option<Capabilities> {
        let info = timeout(AGAIN * 10, self.runner().ok()?.pods.info()).await.ok()?.ok()?;
        Some(Capabilities::containers(&info.architecture)? | Capabilities::VOLUME.when(info.volumes))
    }

    async fn tend(&self, cell: CellId, missing: Capabilities) -> Option<Duration> {
        let app = self.apps.get(cell).await.filter(|app| app.rules >= RULES_OF_HOSTING && app.removed.is_none())?;
        if let Some(eviction) = self.eviction(&app, missing) {
            let _ = self.apps.report(&app, HostAction::Evict(eviction)).await;
            return Some(AGAIN);
        }
        let member =
            app.members.iter().rfind(|member| member.node == self.apps.me).filter(|_| app.policy.uses_blobs())?;
        let current = &app.release()?.workload;
        let is_ready = app.hosting.as_ref().is_some_and(|it| it.ready == Some(member.replica));
        if !member.votes && !is_ready && app.policy.is_home(member.jurisdiction) {
            if self.bring(&app, current).await && self.has_volumes_of(&app).await && self.buckets.has_objects_of(&app) {
                // For rollbacks. An old release that no node has any more must not block a repair.
                for release in &app.releases {
                    self.bring(&app, &release.workload).await;
                }
                let _ = self.apps.report(&app, HostAction::Ready(member.replica)).await;
            }
            return Some(AGAIN);
        }
        if app.policy.is_bucket() {
            // A replica fills up without any change to the cell.
            return Some(AGAIN * 60);
        }
        // A standby unpacks the images now, so that a failover does not have to.
        let runs_elsewhere = app.leases.iter().any(|it| it.node != self.apps.me && it.state == InstanceState::Running);
        (app.policy.has_volumes() && runs_elsewhere && self.unpack(&app, current).await.is_err()).then_some(AGAIN * 30)
    }

    /// The request to be replaced, or its withdrawal, that the cell has yet to hear.
    fn eviction(&self, app: &Description, missing: Capabilities) -> Option<Eviction> {
        let (me, conditions) = (self.apps.me, self.conditions.borrow());
        let (offered, objection) =
            (conditions.capabilities.without(missing), conditions.objection(app.tenant, app.cell));
        let is_full = self.buckets.health(app.cell).is_some_and(|health| health.is_full);
        let objection = objection.or(is_full.then_some("its node has no room for the bucket"));
        let refuses = |needs| objection.is_some() || !offered.contains(needs);
        let replica =
            app.members.iter().rfind(|it| it.node == me && refuses(app.policy.replica_needs())).map(|it| it.replica);
        let instance = app
            .leases
            .iter()
            .find(|it| it.node == me && refuses(app.policy.instance_needs()))
            .map(|it| it.instance.number);
        let before = app.hosting.as_ref().and_then(|it| it.evictions.get(&me));
        let is_known = before.map_or((None, None), |it| (it.replica, it.instance)) == (replica, instance);
        if is_known || !app.is_hosted_by(me) {
            return None;
        }
        let lacking = || format!("its node does not offer {}", app.policy.instance_needs().without(offered));
        let made = before.map_or(wall(), |it| wall().max(it.made + AGAIN));
        Some(Eviction { replica, instance, reason: objection.map_or_else(lacking, str::to_owned), made })
    }

    /// Stops pods whose leases ended while the daemon was down.
    async fn stop_orphans(&self) {
        let Ok(runner) = self.runner() else { return };
        let mut suspects = BTreeSet::new();
        loop {
            let before = std::mem::take(&mut suspects);
            for pod in runner.pods.list().await.unwrap_or_default() {
                if Label::of(&pod).is_some_and(|label| !self.instances.is_supervised(label.instance())) {
                    if before.contains(&pod.pod) {
                        let _ = runner.pods.stop(&pod.pod).await;
                    }
                    suspects.insert(pod.pod);
                }
            }
            sleep(Duration::from_secs(30)).await;
        }
    }

    /// Follows the offer and the tenants' quotas, which may change while the node runs.
    async fn set_blob_quota(&self) {
        let total_bytes = self.offer().await.map_or(UNOFFERED_BYTES_MAX, |(total, _)| total.disk_bytes);
        let conditions = self.conditions.borrow();
        let largest = conditions.quota.map(|usual| {
            conditions.quotas.values().fold(usual.resources.disk_bytes, |most, it| most.max(it.resources.disk_bytes))
        });
        self.trees.store.set_quota(Quota { total_bytes, owner_bytes: largest.unwrap_or(total_bytes) });
    }

    async fn collect_garbage(&self) {
        loop {
            for _ in 0..60 {
                self.set_blob_quota().await;
                sleep(Duration::from_mins(1)).await;
            }
            let Ok(Reply::Needed(needed)) = self.apps.ask(Command::Needed).await else { continue };
            let (store, live): (_, Vec<_>) =
                (self.trees.store.clone(), needed.iter().map(|root| Hash(root.0)).collect());
            if let Err(error) = blocking(move || store.collect(&live, UNUSED_MAX)).await {
                tracing::warn!(%error, "cannot delete unused blobs");
            }
            let Ok(runner) = self.runner() else { continue };
            let mut layers = Vec::new();
            for app in self.apps.all().await {
                if let Some(release) = app.release().filter(|it| matches!(it.workload, Workload::Container { .. }))
                    && let Ok(description) = self.description(&app, &release.workload).await
                {
                    layers.extend(description.layers().iter().map(|it| (app.tenant.to_string(), it.digest.clone())));
                }
            }
            if let Err(error) = runner.pods.retain_layers(layers).await {
                tracing::warn!(%error, "cannot delete unused layers");
            }
        }
    }
}
