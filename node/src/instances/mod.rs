//! Runs the instances that the state machine places on this node, whatever their kind.
//!
//! `orders` takes the machine's orders, and a `supervisor` per instance rolls it from release to release through its
//! kind's [`Driver`]. [`Instances`] hands each request to what serves, past the `activator` that meters and wakes it.
//! Containers take turns in `starts`. `observer` reports each instance's `vitals` to its cell.
//! `jobs` runs cron ticks, and `upkeep` keeps the node's offer and replicas in line with the drivers.

pub(crate) mod driver;
mod orders;
mod supervisor;
mod starts;
mod allowance;
mod activator;
mod vitals;
mod observer;
mod jobs;
mod upkeep;

use std::{
    any::Any,
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Instant,
};

use bocage_edge::{Denylist, keeping};
use bocage_protocol::{
    app::internal::Conductor,
    app::{cron::Cron, data::DataReporter},
    id::InstanceId,
    io::Start,
};
use bocage_task::lock;
use http::{Request, Response};
use tokio::{sync::watch, time::timeout_at};

use self::{
    activator::Activator,
    driver::{Driver, Drivers, Running, Served},
    starts::Starts,
    supervisor::Supervisor,
};
use crate::{
    apps::Host,
    runtime::{Body, RequestContext, RunError, Runtime},
    traffic::{Exchange, Traffic},
};

pub(crate) use self::{activator::InUse, orders::Orders};

pub(crate) struct Instances {
    host: Arc<Host>,
    pub(crate) traffic: Traffic,
    /// One for each lease.
    activators: Mutex<BTreeMap<InstanceId, Arc<Activator>>>,
    /// One for each instance that this daemon was ordered to start. Removing a slot stops it.
    slots: Mutex<BTreeMap<InstanceId, Slot>>,
    starts: Arc<Starts>,
}

struct Slot {
    wanted: watch::Sender<Wanted>,
    serving: watch::Receiver<Serving>,
}

#[derive(Clone)]
struct Wanted {
    start: Arc<Start>,
    is_parked: bool,
}

enum Serving {
    Nothing,
    /// Requests wait while the instance is parked or restarts.
    Held,
    /// Requests wait while an update restarts something that they need.
    Paused(Arc<dyn Running>),
    Running(Arc<dyn Running>),
}

impl Serving {
    fn running(&self) -> Option<Arc<dyn Running>> {
        if let Self::Running(running) = self { Some(running.clone()) } else { None }
    }

    /// Even if it gets no requests at the moment.
    fn started(&self) -> Option<Arc<dyn Running>> {
        if let Self::Running(running) | Self::Paused(running) = self { Some(running.clone()) } else { None }
    }
}

impl Instances {
    pub(crate) fn new(host: Arc<Host>) -> Self {
        Self {
            host,
            traffic: Traffic::default(),
            activators: Mutex::default(),
            slots: Mutex::default(),
            starts: Arc::new(Starts::new()),
        }
    }

    /// Starts the background work, with that of the drivers.
    pub(crate) fn spawn_tasks(self: &Arc<Self>, drivers: &Arc<Drivers>) {
        let (tasks, parts) = (&self.host.apps.tasks, (self.clone(), drivers.clone()));
        tasks.spawn("upkeep", parts.clone(), |(this, drivers)| async move { upkeep::run(&this.host, &drivers).await });
        tasks.spawn("cron", self.clone(), |this| async move { this.host.apps.control::<Cron>(this.clone()).await });
        tasks.spawn("health reports", self.clone(), |this| async move { observer::run(&this).await });
        tasks.spawn("data reports", parts, |(this, drivers)| async move {
            this.host.apps.control::<DataReporter>(Arc::new(observer::Copies(drivers))).await;
        });
        tasks.spawn("group operations", self.host.apps.clone(), |apps| async move {
            apps.control::<Conductor>(Arc::new(apps.clone())).await;
        });
        tasks.spawn("links", self.host.clone(), |host| async move { host.keep_links().await });
        for driver in drivers.values() {
            tasks.spawn(driver.name(), driver.clone(), Driver::run);
        }
    }

    /// Wakes the instance if it is parked. `None`: it has no lease here.
    pub(crate) async fn enter(&self, instance: InstanceId) -> Option<InUse> {
        let activator = lock(&self.activators).get(&instance)?.clone();
        Some(activator.enter().await)
    }

    /// Whether it would take a request without a wait.
    pub(crate) fn is_serving(&self, instance: InstanceId) -> bool {
        lock(&self.slots).get(&instance).is_some_and(|slot| matches!(*slot.serving.borrow(), Serving::Running(_)))
    }

    pub(crate) fn is_supervised(&self, instance: InstanceId) -> bool {
        lock(&self.slots).contains_key(&instance)
    }

    /// Whether the last order, with at least this generation of secrets, is satisfied or has been parked since.
    pub(crate) fn is_settled(&self, instance: InstanceId, secrets: u64) -> bool {
        // An instance that was parked when the daemon started has no slot.
        let is_parked = lock(&self.activators).get(&instance).is_some_and(|it| it.is_parked());
        lock(&self.slots).get(&instance).map_or(is_parked, |slot| {
            let wanted = slot.wanted.borrow();
            let serves = slot.serving.borrow().running().is_some_and(|it| it.satisfies(&wanted.start));
            wanted.start.secrets.key_generation >= secrets && (serves || wanted.is_parked)
        })
    }

    /// What serves once any restart is over, if it is a `T`. It wakes no parked instance.
    pub(crate) async fn find<T: Running>(&self, instance: InstanceId) -> Option<Arc<T>> {
        lock(&self.activators).get(&instance).filter(|it| !it.is_parked())?;
        let running: Arc<dyn Any + Send + Sync> = self.running(instance).await?;
        running.downcast().ok()
    }

    pub(crate) async fn running(&self, instance: InstanceId) -> Option<Arc<dyn Running>> {
        let mut serving = lock(&self.slots).get(&instance)?.serving.clone();
        serving.wait_for(|it| !matches!(it, Serving::Held | Serving::Paused(_))).await.ok()?.running()
    }

    /// Starts an instance, or rolls it to a new release.
    fn start(&self, drivers: &Arc<Drivers>, start: Start) {
        let start = Arc::new(start);
        let activator = self.activator(start.instance, start.generation);
        let (order, mut slots) = (Wanted { start: start.clone(), is_parked: false }, lock(&self.slots));
        if let Some(slot) = slots.get(&start.instance) {
            slot.wanted.send_replace(order);
            return;
        }
        let (wanted, orders) = watch::channel(order);
        let (serves, serving) = watch::channel(Serving::Nothing);
        slots.insert(start.instance, Slot { wanted, serving });
        let parts = (self.host.clone(), drivers.clone(), self.starts.clone(), activator, serves, orders);
        self.host.apps.tasks.spawn("instances", parts, |(host, drivers, starts, activator, serves, orders)| {
            // After a panic, it adopts what still runs, as after a restart of the daemon.
            serves.send_replace(Serving::Nothing);
            let start = orders.borrow().start.clone();
            Supervisor::new(host, drivers, starts, &start, activator, serves).run(orders)
        });
    }

    fn park(&self, instance: InstanceId, generation: u64) {
        self.activator(instance, generation).hold();
        if let Some(slot) = lock(&self.slots).get(&instance) {
            slot.wanted.send_modify(|wanted| wanted.is_parked = true);
        }
    }

    /// Held requests go to another instance.
    fn stop(&self, instance: InstanceId) {
        lock(&self.slots).remove(&instance);
        if let Some(activator) = lock(&self.activators).remove(&instance) {
            activator.open();
        }
    }

    fn activator(&self, instance: InstanceId, generation: u64) -> Arc<Activator> {
        let new = || Arc::new(Activator::new(self.host.apps.node.clone(), instance, generation));
        lock(&self.activators).entry(instance).or_insert_with(new).clone()
    }

    fn running_now(&self, instance: InstanceId) -> Option<Arc<dyn Running>> {
        lock(&self.slots).get(&instance)?.serving.borrow().running()
    }

    async fn running_by(&self, instance: InstanceId, deadline: Instant) -> Option<Arc<dyn Running>> {
        match self.running_now(instance) {
            None => Box::pin(timeout_at(deadline.into(), self.running(instance))).await.ok()?,
            running => running,
        }
    }
}

impl Runtime for Instances {
    fn serve(&self, instance: InstanceId, request: Request<Body>, context: RequestContext) -> Served<'_> {
        Box::pin(async move {
            let began = Instant::now();
            let activator = lock(&self.activators).get(&instance).cloned().ok_or(RunError::NotRunning)?;
            lock(&activator.vitals).request(began);
            let in_use = activator.clone().occupy();
            if activator.is_parked() {
                Box::pin(timeout_at(context.deadline.into(), activator.awake())).await.or(Err(RunError::NotRunning))?;
            }
            let (exchange, request) = Exchange::begin(self.host.meters.of(instance.cell), request, began).await;
            let result = match self.running_by(instance, context.deadline).await {
                Some(running) => running.serve(request, context).await,
                None => Err(RunError::NotRunning),
            };
            if !result.as_ref().map_or_else(RunError::status, Response::status).is_server_error() {
                lock(&activator.vitals).recover();
            }
            self.traffic.observe(instance.cell, began, &result);
            let response = exchange.end(result).await?;
            let is_denied = move |list: &Denylist| list.cells.contains(&instance.cell);
            Ok(response.map(|body| keeping(Denylist::guard(&self.host.denylist, body, is_denied), in_use)))
        })
    }

    fn waiting_for_state(&self, instance: InstanceId) -> usize {
        self.running_now(instance).map_or(0, |it| it.waiting_for_state())
    }
}
