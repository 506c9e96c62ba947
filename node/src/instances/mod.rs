//! Hands each request to its instance's component, site or pod.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Instant,
};

use bocage_edge::{Idempotent, keeping, problem};
use bocage_protocol::{
    id::InstanceId,
    io::Start,
    refusal::{Code, Refusal},
};
use bocage_task::lock;
use futures::future::BoxFuture;
use http::{Request, Response};
use tokio::sync::watch;

use super::{
    Host,
    activator::{Activator, InUse},
    launch::pod_name,
    pod::Pod,
    supervisor::Supervisor,
};
use crate::{
    handle::NodeHandle,
    runtime::{Body, RequestContext, RunError, Runtime, WasmRuntime},
    traffic::Traffic,
};

pub(crate) struct Instances {
    pub(super) wasm: Arc<WasmRuntime>,
    pub(crate) traffic: Traffic,
    components: Idempotent,
    node: NodeHandle,
    /// One for each lease.
    activators: Mutex<BTreeMap<InstanceId, Arc<Activator>>>,
    /// Sites and containers. Removing a slot stops its instance.
    slots: Mutex<BTreeMap<InstanceId, Slot>>,
}

struct Slot {
    wanted: watch::Sender<Wanted>,
    serving: watch::Receiver<Serving>,
}

#[derive(Clone)]
pub(super) struct Wanted {
    pub(super) start: Start,
    pub(super) is_parked: bool,
}

#[derive(Clone)]
pub(super) enum Serving {
    /// An earlier release may still serve as a component.
    Nothing,
    /// Requests wait while the instance is parked, or an app with volumes restarts.
    Held,
    Site(Arc<bocage_site::Site>),
    Bucket(Arc<super::buckets::Instance>),
    Pod(Arc<Pod>),
}

impl Instances {
    pub(super) fn new(node: NodeHandle, wasm: Arc<WasmRuntime>) -> Self {
        Self {
            components: Idempotent::new(node.clone(), wasm.clone()),
            node,
            activators: Mutex::default(),
            wasm,
            slots: Mutex::default(),
            traffic: Traffic::default(),
        }
    }

    pub(super) fn activator(&self, instance: InstanceId, generation: u64) -> Arc<Activator> {
        let new = || Arc::new(Activator::new(self.node.clone(), instance, generation));
        lock(&self.activators).entry(instance).or_insert_with(new).clone()
    }

    /// Wakes the instance if it is parked. `None`: it has no lease here.
    pub(crate) async fn enter(&self, instance: InstanceId) -> Option<InUse> {
        let activator = lock(&self.activators).get(&instance)?.clone();
        Some(activator.enter().await)
    }

    pub(super) fn park(&self, instance: InstanceId, generation: u64) {
        self.activator(instance, generation).hold();
        self.wasm.stop(instance, generation);
        if let Some(slot) = lock(&self.slots).get(&instance) {
            slot.wanted.send_modify(|wanted| wanted.is_parked = true);
        }
    }

    /// Stops whatever runs. Held requests go to another instance.
    pub(super) fn end(&self, instance: InstanceId, generation: u64) {
        self.stop(instance, u64::MAX);
        self.wasm.stop(instance, generation);
        if let Some(activator) = lock(&self.activators).remove(&instance) {
            activator.open();
        }
    }

    /// Starts a site or container, or rolls it to a new release.
    pub(super) fn start(&self, host: &Arc<Host>, start: Start) {
        let (instance, activator) = (start.instance, self.activator(start.instance, start.generation));
        let (order, mut slots) = (Wanted { start, is_parked: false }, lock(&self.slots));
        if let Some(slot) = slots.get(&instance) {
            slot.wanted.send_replace(order);
            return;
        }
        let (wanted, orders) = watch::channel(order);
        let (serves, serving) = watch::channel(Serving::Nothing);
        slots.insert(instance, Slot { wanted, serving });
        tokio::spawn(Supervisor::new(host.clone(), instance, activator, serves).run(orders));
    }

    /// Stops a site or container, unless it was ordered to run `release` or a later one.
    pub(super) fn stop(&self, instance: InstanceId, release: u64) {
        let mut slots = lock(&self.slots);
        if slots.get(&instance).is_some_and(|slot| slot.wanted.borrow().start.release < release) {
            slots.remove(&instance);
        }
    }

    pub(super) fn is_supervised(&self, instance: InstanceId) -> bool {
        lock(&self.slots).contains_key(&instance)
    }

    /// Whether the pod last ordered, with at least this generation of secrets, serves or has been parked since.
    pub(crate) fn is_settled(&self, instance: InstanceId, secrets: u64) -> bool {
        // An instance that was parked when the daemon started has no slot.
        let is_parked = lock(&self.activators).get(&instance).is_some_and(|it| it.is_parked());
        lock(&self.slots).get(&instance).map_or(is_parked, |slot| {
            let wanted = slot.wanted.borrow();
            let serves = matches!(&*slot.serving.borrow(), Serving::Pod(pod) if pod.name == pod_name(&wanted.start));
            wanted.start.secrets.key_generation >= secrets && (serves || wanted.is_parked)
        })
    }

    /// The pod that serves, once any restart is over.
    pub(crate) async fn pod(&self, instance: InstanceId) -> Option<Arc<Pod>> {
        lock(&self.activators).get(&instance).filter(|it| !it.is_parked())?;
        let mut serving = lock(&self.slots).get(&instance)?.serving.clone();
        match &*serving.wait_for(|it| !matches!(it, Serving::Held)).await.ok()? {
            Serving::Pod(pod) => Some(pod.clone()),
            _ => None,
        }
    }

    fn dispatch(
        &self,
        instance: InstanceId,
        request: Request<Body>,
        context: RequestContext,
    ) -> BoxFuture<'_, Result<Response<Body>, RunError>> {
        let slot = lock(&self.slots).get(&instance).map(|slot| slot.serving.clone());
        let Some(mut slot) = slot else { return self.components.serve(instance, request, context) };
        Box::pin(async move {
            let released = async { slot.wait_for(|it| !matches!(it, Serving::Held)).await.map(|it| it.clone()) };
            match tokio::time::timeout_at(context.deadline.into(), released).await {
                Ok(Ok(Serving::Site(site))) => Ok(site.serve(&request.into_parts().0).await),
                Ok(Ok(Serving::Bucket(bucket))) => Ok(Box::pin(bucket.serve(request)).await),
                Ok(Ok(Serving::Pod(pod))) => match &pod.upstream {
                    Some(upstream) => upstream.serve(request).await,
                    None => Ok(problem(&Refusal::definite(Code::NotFound, "this app has no public port"))),
                },
                _ if self.wasm.runs(instance) => self.components.serve(instance, request, context).await,
                _ => Err(RunError::NotRunning),
            }
        })
    }
}

impl Runtime for Instances {
    fn serve(
        &self,
        instance: InstanceId,
        request: Request<Body>,
        context: RequestContext,
    ) -> BoxFuture<'_, Result<Response<Body>, RunError>> {
        Box::pin(async move {
            let began = Instant::now();
            let entered = tokio::time::timeout_at(context.deadline.into(), self.enter(instance)).await;
            let in_use = entered.ok().flatten().ok_or(RunError::NotRunning)?;
            let result = self.dispatch(instance, request, context).await;
            self.traffic.observe(instance.cell, began, &result);
            Ok(result?.map(|body| keeping(body, in_use)))
        })
    }
}
