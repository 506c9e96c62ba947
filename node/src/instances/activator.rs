//! Stands in front of one instance: reports its load to the state machine, and holds requests while it is parked.

use std::sync::{Arc, Mutex};

use bocage_protocol::{
    id::InstanceId,
    io::{Input, InstanceChange},
    lease::Meter,
};
use bocage_task::lock;
use tokio::sync::watch;

use super::vitals::Vitals;
use crate::handle::NodeHandle;

pub(super) struct Activator {
    node: NodeHandle,
    instance: InstanceId,
    generation: u64,
    meter: Mutex<Meter>,
    pub(super) vitals: Mutex<Vitals>,
    /// Keeps a sampler's final 0 from overtaking the first report of the next one.
    sampling: tokio::sync::Mutex<()>,
    /// Until a start has succeeded or failed.
    parked: watch::Sender<bool>,
}

/// Counts as a request, and keeps the instance from parking, until it is dropped.
pub(crate) struct InUse(Arc<Activator>);

impl Activator {
    pub(super) fn new(node: NodeHandle, instance: InstanceId, generation: u64) -> Self {
        Self {
            node,
            instance,
            generation,
            meter: Mutex::default(),
            vitals: Mutex::default(),
            sampling: tokio::sync::Mutex::default(),
            parked: watch::Sender::new(false),
        }
    }

    /// Wakes a parked instance, and waits for it.
    pub(super) async fn enter(self: Arc<Self>) -> InUse {
        let in_use = self.occupy();
        in_use.0.awake().await;
        in_use
    }

    /// The same without waiting.
    pub(super) fn occupy(self: Arc<Self>) -> InUse {
        if lock(&self.meter).begin(self.node.clock().instant()) {
            tokio::spawn(self.clone().report_load());
        }
        InUse(self)
    }

    pub(super) async fn awake(&self) {
        let _ = self.parked.subscribe().wait_for(|parked| !parked).await;
    }

    pub(super) fn is_parked(&self) -> bool {
        *self.parked.borrow()
    }

    pub(super) fn hold(&self) {
        self.parked.send_replace(true);
    }

    pub(super) fn open(&self) {
        self.parked.send_replace(false);
    }

    async fn report_load(self: Arc<Self>) {
        let _turn = self.sampling.lock().await;
        let input = |sample| Input::Instance {
            id: self.instance,
            generation: self.generation,
            change: InstanceChange::Load(sample),
        };
        let mut sample = Meter::IN_USE;
        while self.node.input(input(sample)).await.is_ok() && sample > 0 {
            tokio::time::sleep(Meter::EVERY).await;
            sample = lock(&self.meter).sample(self.node.clock().instant());
        }
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        lock(&self.0.meter).end(self.0.node.clock().instant());
    }
}
