//! Keeps one instance on the release that the state machine orders.
//!
//! A new release starts beside the old one and takes over once it is healthy. If the old one, or a part of it that
//! requests need, has to stop first, requests wait. When the new one fails, the cell orders the old one again.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bocage_protocol::{
    app::{Kind, failure},
    cell::rollout::Revision,
    id::InstanceId,
    io::{Input, InstanceChange, Start},
};
use bocage_task::lock;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{
    Serving, Wanted,
    activator::Activator,
    allowance::Allowance,
    driver::{Driver, Drivers, Failed, Prepared, Running, Takeover},
    starts::{Starts, Urgency},
};
use crate::apps::Host;

/// Requests to a replaced release get this long to finish.
const DRAIN_MAX: Duration = Duration::from_secs(30);
/// The same where the successor is waiting for that.
const WRITER_DRAIN_MAX: Duration = Duration::from_secs(3);

/// After a failed start, requests wait this long for the cell to order the previous release.
const REVERT_MAX: Duration = Duration::from_secs(15);
/// The time for an app that is taken down to stop by itself.
const TAKEDOWN_GRACE_MAX: Duration = Duration::from_secs(2);
const OUTDATED_POLL: Duration = Duration::from_secs(3);

pub(super) struct Supervisor {
    host: Arc<Host>,
    drivers: Arc<Drivers>,
    starts: Arc<Starts>,
    instance: InstanceId,
    activator: Arc<Activator>,
    allowance: Allowance,
    serving: watch::Sender<Serving>,
    last_started: Option<Box<dyn Prepared>>,
    /// Those that the instance may have run. Other drivers are not asked, so that a hung one delays only its own apps.
    kinds: BTreeSet<Kind>,
    has_volumes: bool,
}

impl Supervisor {
    pub(super) fn new(
        host: Arc<Host>,
        drivers: Arc<Drivers>,
        starts: Arc<Starts>,
        first: &Start,
        activator: Arc<Activator>,
        serving: watch::Sender<Serving>,
    ) -> Self {
        Self {
            host,
            drivers,
            starts,
            instance: first.instance,
            activator,
            allowance: Allowance(first.resources),
            serving,
            last_started: None,
            kinds: BTreeSet::new(),
            has_volumes: false,
        }
    }

    /// Each order cancels the work on the one before. The end of `orders` stops the instance.
    pub(super) async fn run(mut self, mut orders: watch::Receiver<Wanted>) {
        let first = orders.borrow().start.clone();
        Box::pin(self.adopt(&first)).await;
        let (cell, mut denylist) = (self.instance.cell, self.host.denylist.subscribe());
        loop {
            let Wanted { start, is_parked } = orders.borrow_and_update().clone();
            let was_listed = denylist.borrow().cells.contains(&cell);
            let takedown = Box::pin(self.host.takedown_of(cell)).await;
            if let Some(why) = takedown {
                self.switch(Serving::Nothing);
                self.end_start(false);
                Box::pin(self.report(&start, InstanceChange::Lost(why.into()))).await;
                Box::pin(self.take_down()).await;
            } else if is_parked {
                self.switch(Serving::Held);
                self.end_start(false);
            }
            let work = async {
                if !is_parked && takedown.is_none() {
                    self.follow(&start).await;
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                            biased;
                            changed = orders.changed() => if changed.is_err() { break },
                            _ = denylist.wait_for(|it| it.cells.contains(&cell) != was_listed) => {}
                            () = work => {}
            }
        }
        self.switch(Serving::Nothing);
        self.stop_strays(None).await;
        if Box::pin(self.host.takedown_of(cell)).await.is_some() {
            Box::pin(self.take_down()).await;
        }
    }

    async fn take_down(&self) {
        self.stop_strays(None).await;
        sleep(TAKEDOWN_GRACE_MAX).await;
        for driver in self.used_drivers() {
            driver.kill(self.instance).await;
        }
    }

    /// Serves from what outlived the last daemon.
    async fn adopt(&mut self, start: &Start) {
        let Some(app) = self.host.apps.get(self.instance.cell).await else { return };
        self.kinds.extend(app.releases.iter().map(|release| Kind::of(&release.workload, &app.policy)));
        for driver in self.used_drivers() {
            let Some((running, release)) = driver.adopt(start).await else { continue };
            self.switch(Serving::Running(running));
            // The same release with other secrets must not be reported as started yet.
            if release < start.release {
                self.report(start, InstanceChange::Started(release)).await;
            }
        }
    }

    /// The steps are boxed, because every instance spends its life in this future.
    async fn follow(&mut self, start: &Start) {
        let mut has_started = Box::pin(self.roll_and_report(start)).await;
        while let Some(running) = self.running() {
            tokio::select! {
                () = running.ended() => {}
                () = Box::pin(self.until_outdated(&*running, start)), if has_started => {
                    has_started = Box::pin(self.roll_and_report(start)).await;
                    continue;
                }
            }
            self.serving.send_replace(Serving::Held);
            // Time for a runner to restart, or for the order that follows a fencing.
            sleep(Duration::from_secs(1)).await;
            if let Err(failed) = self.start_again().await {
                Box::pin(self.report(start, InstanceChange::Lost(failed.summary))).await;
            }
        }
    }

    /// A change that comes with a new release is left to that release's order.
    async fn until_outdated(&self, running: &dyn Running, start: &Start) {
        while let Some(app) = self.host.apps.get(self.instance.cell).await
            && let Some(is_outdated) = running.is_outdated(&app)
        {
            if is_outdated && app.current == start.release {
                return;
            }
            drop(app);
            sleep(OUTDATED_POLL).await;
        }
        std::future::pending::<()>().await;
    }

    /// Returns whether the release has started.
    async fn roll_and_report(&mut self, start: &Start) -> bool {
        let (was_parked, release) = (self.activator.is_parked(), start.release);
        // If this node has filled up meanwhile, the cell places the app elsewhere.
        if was_parked && let Err(why) = self.allowance.check_wake(&self.host, start).await {
            self.switch(Serving::Nothing);
            self.report(start, InstanceChange::Lost(why)).await;
            return false;
        }
        lock(&self.activator.vitals).begin_start(Revision::new(release, start.secrets.key_generation));
        let result = self.roll(start).await;
        self.resume();
        let has_started = result.is_ok();
        self.end_start(has_started);
        match result {
            Ok(prepared) => {
                self.last_started = Some(prepared);
                self.report(start, InstanceChange::Started(release)).await;
                self.record_failure(start, None).await;
                if let Some(prepared) = &self.last_started {
                    prepared.confirm().await;
                }
            }
            Err(failed) => self.fail(start, failed, was_parked).await,
        }
        has_started
    }

    async fn fail(&mut self, start: &Start, Failed { summary: why, details }: Failed, was_parked: bool) {
        let is_stopped = (was_parked || matches!(*self.serving.borrow(), Serving::Held)) && self.running().is_none();
        let rollout = self.host.apps.get(self.instance.cell).await.and_then(|app| app.rollout()).unwrap_or_default();
        let cell_reverts = rollout.can_revert && !rollout.has_old_client;
        // Only where the cell does not restore the previous release at once, as under older rules.
        let is_restored = is_stopped && !cell_reverts && rollout.cause().is_none() && self.start_again().await.is_ok();
        if details.is_some() {
            self.record_failure(start, details.as_deref()).await;
        }
        let failed = InstanceChange::Failed { release: start.release, why: why.clone() };
        if !is_stopped || is_restored {
            return self.report(start, failed).await;
        }
        if cell_reverts {
            self.tell(start, failed).await;
            sleep(REVERT_MAX).await;
        }
        self.switch(Serving::Nothing);
        self.report(start, InstanceChange::Lost(why)).await;
    }

    fn end_start(&self, has_started: bool) {
        lock(&self.activator.vitals).end_start(has_started);
        self.host.apps.changed(Some(self.instance.cell));
    }

    async fn roll(&mut self, start: &Start) -> Result<Box<dyn Prepared>, Failed> {
        let app = self.host.apps.get(self.instance.cell).await.ok_or("the app has left this node")?;
        let kind = Kind::of(&start.workload, &app.policy);
        let driver = self.drivers.get(&kind).ok_or("this kind of workload does not run on this node")?.clone();
        self.kinds.insert(kind);
        self.has_volumes = app.policy.has_volumes();
        self.allowance.check_update(&self.host, &app, start).await.map_err(Failed::host)?;
        self.stop_strays(Some(start)).await;
        // A cancelled start may have left it paused.
        self.resume();

        let is_running = self.running().is_some_and(|it| it.satisfies(start) && it.is_outdated(&app) != Some(true));
        let mut prepared = driver.prepare(&app, start, self.running().as_deref(), is_running).await?;
        if !is_running {
            match prepared.takeover() {
                Takeover::Beside => {}
                Takeover::Paused => self.pause().await,
                Takeover::AfterStop => self.switch(Serving::Held),
            }
            let running = match kind {
                Kind::Container => self.starts.run(Urgency::of(&app, self.running().is_some()), prepared.start()).await,
                _ => prepared.start().await,
            };
            self.switch(Serving::Running(running?));
        } else if let Some(running) = self.running() {
            running.update(start).await;
        }
        Ok(prepared)
    }

    async fn start_again(&mut self) -> Result<(), Failed> {
        let started = match &mut self.last_started {
            Some(prepared) => prepared.start().await,
            None => Err("it stopped, and this node has no earlier release to start".into()),
        };
        self.switch(started.as_ref().cloned().map_or(Serving::Nothing, Serving::Running));
        self.host.apps.changed(Some(self.instance.cell));
        started.map(drop)
    }

    fn running(&self) -> Option<Arc<dyn Running>> {
        self.serving.borrow().started()
    }

    async fn pause(&self) {
        if let Some(running) = self.running() {
            self.serving.send_replace(Serving::Paused(running.clone()));
            let _ = timeout(WRITER_DRAIN_MAX, running.idle()).await;
        }
    }

    fn resume(&self) {
        self.serving.send_if_modified(|serving| {
            let Serving::Paused(running) = serving else { return false };
            *serving = Serving::Running(running.clone());
            true
        });
    }

    fn switch(&self, to: Serving) {
        lock(&self.activator.vitals).recover();
        let is_awaited = self.has_volumes && !matches!(to, Serving::Running(_));
        if let Some(old) = self.serving.send_replace(to).started() {
            old.retire(if is_awaited { WRITER_DRAIN_MAX } else { DRAIN_MAX });
        }
    }

    fn used_drivers(&self) -> Vec<Arc<dyn Driver>> {
        self.kinds.iter().filter_map(|kind| self.drivers.get(kind).cloned()).collect()
    }

    async fn stop_strays(&self, wanted: Option<&Start>) {
        for driver in self.used_drivers() {
            driver.stop_strays(self.instance, self.running().as_deref(), wanted).await;
        }
    }

    /// With `None`, clears the last one.
    async fn record_failure(&self, start: &Start, message: Option<&str>) {
        let Some(app) = self.host.apps.get(self.instance.cell).await else { return };
        let added = message.map(|message| failure::add(&app, start.release, start.secrets.key_generation, message));
        if let Some(write) = added.or_else(|| failure::clear(&app)) {
            let _ = self.host.apps.write(&app, &write).await;
        }
    }

    async fn report(&self, start: &Start, change: InstanceChange) {
        self.activator.open();
        self.tell(start, change).await;
    }

    async fn tell(&self, start: &Start, change: InstanceChange) {
        let input = Input::Instance { id: self.instance, generation: start.generation, change };
        let _ = self.host.apps.node.input(input).await;
    }
}
