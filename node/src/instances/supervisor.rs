//! Keeps one site or container instance on the release that the state machine orders.
//!
//! A new pod starts beside the old one and takes over once it is healthy. With volumes the old pod stops first, and
//! starts again if the new one fails.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bocage_container::{Launch, has_bucket};
use bocage_protocol::{
    cell::{Description, Workload},
    id::InstanceId,
    io::{Input, InstanceChange, Start},
};
use bocage_site::Site;
use bocage_task::{blocking, lock};
use tokio::{sync::watch, task::JoinHandle, time::sleep};

use super::{
    Host,
    activator::Activator,
    instances::{Serving, Wanted},
    launch::{Failed, pod_name},
    ledger,
    pod::{Label, Pod},
};

/// Requests to a replaced pod get this long to finish.
const DRAIN_MAX: Duration = Duration::from_secs(30);
/// The same where the successor is waiting for the pod's volumes.
const WRITER_DRAIN_MAX: Duration = Duration::from_secs(3);

pub(super) struct Supervisor {
    host: Arc<Host>,
    instance: InstanceId,
    activator: Arc<Activator>,
    serving: watch::Sender<Serving>,
    /// Starts the last healthy release again.
    fallback: Option<(Launch, Label)>,
    /// By the pod's name.
    retiring: BTreeMap<String, JoinHandle<()>>,
    has_volumes: bool,
    has_migrated: bool,
}

impl Supervisor {
    pub(super) fn new(
        host: Arc<Host>,
        instance: InstanceId,
        activator: Arc<Activator>,
        serving: watch::Sender<Serving>,
    ) -> Self {
        Self {
            host,
            instance,
            activator,
            serving,
            fallback: None,
            retiring: BTreeMap::new(),
            has_volumes: false,
            has_migrated: false,
        }
    }

    /// Each order cancels the work on the one before. The end of `orders` stops the instance.
    pub(super) async fn run(mut self, mut orders: watch::Receiver<Wanted>) {
        let first = orders.borrow().start.clone();
        self.adopt(&first).await;
        loop {
            let Wanted { start, is_parked } = orders.borrow_and_update().clone();
            if is_parked {
                self.switch(Serving::Held);
            }
            let changed = tokio::select! {
                changed = orders.changed() => changed,
                () = Box::pin(self.follow(&start)), if !is_parked => orders.changed().await,
            };
            if changed.is_err() {
                break;
            }
        }
        self.switch(Serving::Nothing);
        self.stop_strays(None).await;
    }

    /// Serves from a pod that outlived the last daemon.
    async fn adopt(&mut self, start: &Start) {
        let ready = self.pods().await.into_iter().filter(|(_, _, ready)| *ready);
        let best = ready.max_by_key(|(name, label, _)| (*name == pod_name(start), label.release));
        let (Some((name, label, _)), Ok(runner)) = (best, self.host.runner()) else { return };
        // The same release with other secrets must not be reported as started yet.
        let earlier = (label.release < start.release).then_some(label.release);
        let pod = Pod::follow(&runner.pods, &self.host.logs, name, label);
        if has_bucket(&start.env) {
            self.host.attach_bucket(start.tenant, &pod);
        }
        self.switch(Serving::Pod(pod));
        if let Some(release) = earlier {
            self.report(start, InstanceChange::Started(release)).await;
        }
    }

    async fn follow(&mut self, start: &Start) {
        let (host, release) = (self.host.clone(), start.release);
        let was_parked = self.activator.is_parked();
        // If this node has filled up meanwhile, the cell places the app elsewhere.
        if was_parked
            && matches!(start.workload, Workload::Container { .. })
            && let Err(why) = host.check_wake(start).await
        {
            self.switch(Serving::Nothing);
            return self.report(start, InstanceChange::Lost(why)).await;
        }
        match self.roll(start).await {
            Ok(()) => {
                host.instances.wasm.stop(self.instance, start.generation);
                *lock(&self.activator.component) = None;
                self.report(start, InstanceChange::Started(release)).await;
                host.apps.record_failure(start, None).await;
                if std::mem::take(&mut self.has_migrated) {
                    host.apps.finish_release_command(start).await;
                }
            }
            Err(failed) => {
                let was_stopped = matches!(*self.serving.borrow(), Serving::Held);
                let is_down = if was_stopped { self.fall_back().await.is_err() } else { was_parked };
                if let Failed::App(message) = &failed {
                    host.apps.record_failure(start, Some(message)).await;
                }
                let why = summary(&failed);
                self.report(
                    start,
                    if is_down { InstanceChange::Lost(why) } else { InstanceChange::Failed { release, why } },
                )
                .await;
            }
        }
        while let Some(pod) = self.pod() {
            pod.ended().await;
            self.serving.send_replace(Serving::Held);
            // Time for a runner to restart, or for the order that follows a fencing.
            sleep(Duration::from_secs(1)).await;
            if let Err(failed) = self.fall_back().await {
                self.report(start, InstanceChange::Lost(summary(&failed))).await;
            }
        }
    }

    async fn roll(&mut self, start: &Start) -> Result<(), Failed> {
        let host = self.host.clone();
        let app = host.apps.get(self.instance.cell).await.ok_or("the app has left this node")?;
        (self.has_volumes, self.has_migrated) = (app.policy.has_volumes(), false);
        let name = pod_name(start);
        let is_running = self.pod().is_some_and(|pod| pod.name == name);

        host.check_update(start).await.map_err(Failed::Host)?;

        self.stop_strays(Some(&name)).await;
        if app.policy.is_bucket() {
            self.switch(Serving::Bucket(super::buckets::Instance::open(&host, &app, start)?));
            return Ok(());
        }
        if matches!(start.workload, Workload::Site { .. }) {
            let site = self.open_site(start).await?;
            self.switch(Serving::Site(Arc::new(site)));
            return Ok(());
        }
        let (launch, label) = host.prepare(&app, start).await?;
        if is_running {
            self.has_migrated = launch.app.release_command.is_some();
        } else {
            self.replace(&app, start, launch.clone(), label.clone()).await?;
        }
        self.fallback = Some((launch, label));
        Ok(())
    }

    async fn replace(
        &mut self,
        app: &Description,
        start: &Start,
        mut launch: Launch,
        label: Label,
    ) -> Result<(), Failed> {
        sleep(ledger::back_off(app)).await;
        if launch.app.release_command.is_some() {
            // A database without a volume starts empty in each pod.
            let is_per_pod = launch.app.services.len() > 1 && !self.has_volumes;
            self.has_migrated = !is_per_pod && self.host.apps.claim_release_command(start).await;
            launch.run_release_command = is_per_pod || self.has_migrated;
        }
        if self.has_volumes {
            self.host.await_volumes(app).await?;
            self.switch(Serving::Held);
        }
        self.start(launch, label).await
    }

    async fn fall_back(&mut self) -> Result<(), Failed> {
        let result = match self.fallback.clone() {
            Some((launch, label)) => self.start(launch, label).await,
            None => Err("its containers stopped".into()),
        };
        result.inspect_err(|_| self.switch(Serving::Nothing))
    }

    async fn start(&mut self, launch: Launch, label: Label) -> Result<(), Failed> {
        for (name, retiring) in &mut self.retiring {
            if (self.has_volumes || *name == launch.pod) && !retiring.is_finished() {
                let _ = retiring.await;
            }
        }
        let client = &self.host.runner()?.pods;
        let pod = Pod::follow(client, &self.host.logs, launch.pod.clone(), label);
        if has_bucket(&launch.env)
            && let Ok(tenant) = launch.owner.parse()
        {
            self.host.attach_bucket(tenant, &pod);
        }
        client.start(launch).await?;
        self.switch(Serving::Pod(pod));
        Ok(())
    }

    async fn open_site(&self, start: &Start) -> Result<Site, Failed> {
        let (cell, workload) = (self.instance.cell, start.workload.clone());
        let root = self.host.tree(start.tenant, &workload).await?.root();
        let host = Arc::downgrade(&self.host);
        let repair = move || {
            let (host, workload) = (host.upgrade(), workload.clone());
            async move {
                if let Some(host) = host
                    && let Some(app) = host.apps.get(cell).await
                {
                    host.bring(&app, &workload).await;
                }
            }
        };
        let (store, cache) = (self.host.trees.store.clone(), self.host.site_cache.clone());
        Ok(blocking(move || Site::open(store, root, cache)).await.map_err(Failed::host)?.on_damage(repair))
    }

    fn pod(&self) -> Option<Arc<Pod>> {
        if let Serving::Pod(pod) = &*self.serving.borrow() { Some(pod.clone()) } else { None }
    }

    fn switch(&mut self, to: Serving) {
        if let Serving::Pod(old) = self.serving.send_replace(to) {
            let drain = if self.has_volumes { WRITER_DRAIN_MAX } else { DRAIN_MAX };
            self.retiring.insert(old.name.clone(), tokio::spawn(old.retire(drain)));
        }
    }

    /// Stops the pods of cancelled starts.
    async fn stop_strays(&mut self, wanted: Option<&str>) {
        self.retiring.retain(|_, task| !task.is_finished());
        for (name, ..) in self.pods().await {
            let is_known = wanted == Some(&name)
                || self.retiring.contains_key(&name)
                || self.pod().is_some_and(|pod| pod.name == name);
            if !is_known && let Ok(runner) = self.host.runner() {
                let client = runner.pods.clone();
                self.retiring.insert(name.clone(), tokio::spawn(async move { drop(client.stop(&name).await) }));
            }
        }
    }

    /// This instance's pods, and whether each is ready.
    async fn pods(&self) -> Vec<(String, Label, bool)> {
        let Ok(runner) = self.host.runner() else { return Vec::new() };
        let all = runner.pods.list().await.unwrap_or_default().into_iter();
        all.filter_map(|pod| {
            Label::of(&pod).filter(|it| it.instance() == self.instance).map(|label| (pod.pod, label, pod.ready))
        })
        .collect()
    }

    async fn report(&self, start: &Start, change: InstanceChange) {
        self.activator.open();
        let _ = self
            .host
            .apps
            .node
            .input(Input::Instance { id: self.instance, generation: start.generation, change })
            .await;
    }
}

/// Any node can read a lease's state, so it gets no log lines.
fn summary(failed: &Failed) -> String {
    failed.to_string().lines().next().unwrap_or_default().to_owned()
}
