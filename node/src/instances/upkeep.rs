//! Publishes what this node can run, reports its readiness and evictions, and deletes what no app needs.

use std::time::Duration;

use bocage_blob::{Hash, Quota};
use bocage_protocol::{
    app::Kind,
    capacity::Capabilities,
    cell::{Description, Eviction, HostAction, Member, data::DataState, state::RULES_OF_HOSTING},
    command::{Command, Reply},
    id::CellId,
};
use bocage_task::blocking;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::driver::{Driver, Drivers};
use crate::{apps::Host, settings::wall};

const AGAIN: Duration = Duration::from_secs(1);
/// Apps that need a runner move away once it has been down this long.
const RUNNER_DOWN_MAX: Duration = Duration::from_mins(1);
/// A move waits this long for the history. After an hour the cell would replace the new copy.
const HISTORY_WAIT_MAX: Duration = Duration::from_mins(45);
/// A tree that no release names is kept this long after its last use, so that an upload can resume.
const UNUSED_MAX: Duration = Duration::from_hours(6);
/// Blob storage of a node without an offer, which only passes uploads on.
const UNOFFERED_BYTES_MAX: u64 = 16 << 30;

struct Upkeep<'a> {
    host: &'a Host,
    drivers: &'a Drivers,
}

pub(super) async fn run(host: &Host, drivers: &Drivers) {
    let (upkeep, lasting) = (&Upkeep { host, drivers }, &watch::Sender::new(Capabilities::NONE));
    let tend = host.apps.reconcile(|cell| upkeep.tend(cell, *lasting.borrow()));
    tokio::join!(upkeep.advertise(lasting), tend, upkeep.collect_garbage());
}

impl Upkeep<'_> {
    /// Keeps the offer's capabilities current. `lasting` gets those that are missing for more than a restart.
    async fn advertise(&self, lasting: &watch::Sender<Capabilities>) {
        let (mut conditions, mut told, mut last_seen) = (self.host.conditions.subscribe(), None, Instant::now());
        loop {
            let (mut missing, mut is_down) = (Capabilities::NONE, false);
            for driver in self.drivers.values() {
                if let Some(its) = driver.missing().await {
                    (missing, is_down) = (missing | its.capabilities, is_down || its.is_down);
                }
            }
            if !is_down {
                last_seen = Instant::now();
            }
            if (!is_down || last_seen.elapsed() > RUNNER_DOWN_MAX) && lasting.send_replace(missing) != missing {
                self.host.apps.changed(None);
            }
            let mut admission = conditions.borrow_and_update().clone();
            admission.capabilities = admission.capabilities.without(missing);
            if told.as_ref() != Some(&admission)
                && self.host.apps.ask(Command::Admit(Box::new(admission.clone()))).await.is_ok()
            {
                told = Some(admission);
                self.host.apps.changed(None);
            }
            let pause = if is_down { AGAIN / 4 } else { AGAIN * 2 };
            let _ = timeout(pause, conditions.changed()).await;
        }
    }

    async fn tend(&self, cell: CellId, missing: Capabilities) -> Option<Duration> {
        let app =
            self.host.apps.get(cell).await.filter(|app| app.rules >= RULES_OF_HOSTING && app.removed.is_none())?;
        let driver = &**self.drivers.get(&Kind::of_app(&app))?;
        if let Some(eviction) = self.eviction(driver, &app, missing) {
            let _ = self.host.apps.report(&app, HostAction::Evict(eviction)).await;
            return Some(AGAIN);
        }
        let member =
            app.members.iter().rfind(|member| member.node == self.host.apps.me).filter(|_| app.policy.uses_blobs())?;
        let current = &app.release()?.workload;
        let is_ready = app.hosting.as_ref().is_some_and(|it| it.ready == Some(member.replica));
        if !member.votes && !is_ready && app.policy.is_home(member.jurisdiction) {
            if self.host.trees.bring(&app, current).await
                && driver.report(&app).await.is_none_or(|it| it.state == DataState::Current)
                && !(self.can_wait_for_history(&app, member) && driver.is_fetching_history(&app).await)
            {
                // For rollbacks. An old release that no node has any more must not block a repair.
                for release in &app.releases {
                    self.host.trees.bring(&app, &release.workload).await;
                }
                let _ = self.host.apps.report(&app, HostAction::Ready(member.replica)).await;
            }
            return Some(AGAIN);
        }
        driver.stand_by(&app).await
    }

    /// In a planned move, the old copy stays until the new one has its history. A repair does not wait for that.
    fn can_wait_for_history(&self, app: &Description, learner: &Member) -> bool {
        let data = app.data().unwrap_or_default();
        let is_sound = |voter: &Member| {
            self.host.mesh.is_up(voter.node) && data.of(voter.replica).is_some_and(|it| it.state == DataState::Current)
        };
        let own = data.members.get(&learner.replica).filter(|own| own.report.state == DataState::Current);
        app.members.iter().filter(|member| member.votes).all(is_sound)
            && own.is_none_or(|own| wall() < own.changed + HISTORY_WAIT_MAX)
    }

    /// The request to be replaced, or its withdrawal, that the cell has yet to hear.
    fn eviction(&self, driver: &dyn Driver, app: &Description, missing: Capabilities) -> Option<Eviction> {
        let (me, conditions) = (self.host.apps.me, self.host.conditions.borrow());
        let (offered, objection) =
            (conditions.capabilities.without(missing), conditions.objection(app.tenant, app.cell));
        let refusal = self.host.denylist.borrow().reason(app.tenant, &app.app).map(str::to_owned);
        let objection = objection.or(refusal.as_deref()).or_else(|| driver.objection(app));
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

    /// Follows the offer and the tenants' quotas, which may change while the node runs.
    async fn set_blob_quota(&self) {
        let total_bytes = self.host.offer().await.map_or(UNOFFERED_BYTES_MAX, |(total, _)| total.disk_bytes);
        let conditions = self.host.conditions.borrow();
        let largest = conditions.quota.map(|usual| {
            conditions.quotas.values().fold(usual.resources.disk_bytes, |most, it| most.max(it.resources.disk_bytes))
        });
        self.host.trees.store.set_quota(Quota { total_bytes, owner_bytes: largest.unwrap_or(total_bytes) });
    }

    async fn collect_garbage(&self) {
        loop {
            for _ in 0..60 {
                self.set_blob_quota().await;
                sleep(Duration::from_mins(1)).await;
            }
            let Ok(Reply::Needed(needed)) = self.host.apps.ask(Command::Needed).await else { continue };
            let (store, live): (_, Vec<_>) =
                (self.host.trees.store.clone(), needed.iter().map(|root| Hash(root.0)).collect());
            if let Err(error) = blocking(move || store.collect(&live, UNUSED_MAX)).await {
                tracing::warn!(%error, "cannot delete unused blobs");
            }
        }
    }
}
