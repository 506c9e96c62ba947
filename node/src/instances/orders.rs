//! Executes the state machine's orders.

use std::sync::Arc;

use bocage_protocol::{
    frame::Urgency,
    id::InstanceId,
    io::{Input, InstanceChange, Order, Seal},
};

use super::{Instances, driver::Drivers};
use crate::{effects::Runtime, inbox::Inlet, sealing};

/// Carries the machine's orders to the runtime and reports what becomes of them.
pub(crate) struct Orders {
    pub(crate) instances: Arc<Instances>,
    pub(crate) drivers: Arc<Drivers>,
    pub(crate) inlet: Inlet,
    pub(crate) tasks: tokio::runtime::Handle,
}

impl Runtime for Orders {
    fn order(&self, order: Order) {
        match order {
            Order::Start(start) => {
                let _context = self.tasks.enter();
                self.instances.start(&self.drivers, *start);
            }
            Order::Reconcile(cell) => self.instances.host.apps.changed(Some(cell)),
            Order::Stop { instance, generation } => {
                self.instances.stop(instance);
                self.report(instance, generation, InstanceChange::Stopped);
            }
            Order::Park { instance, generation } => self.instances.park(instance, generation),
            Order::Seal(seal) => self.seal(*seal),
        }
    }
}

impl Orders {
    /// Away from the machine's thread: a data key may be wrapped for a thousand nodes.
    fn seal(&self, seal: Seal) {
        let (inlet, keys) = (self.inlet.clone(), self.instances.host.apps.keys.clone());
        self.tasks.spawn(async move {
            let (cell, key) = (seal.cell, seal.secrets.key());
            match tokio::task::spawn_blocking(move || sealing::care(&seal, &keys)).await {
                Ok(Ok(wrapping)) => {
                    let _ = inlet.input(Urgency::Request, Input::Sealed { cell, key, wrapping }).await;
                }
                Ok(Err(_)) => {
                    tracing::warn!(%cell, "cannot decrypt the app's data key to rewrap it for other nodes");
                }
                Err(_) => tracing::error!(%cell, "sealing secrets failed: this is a bug"),
            }
        });
    }

    fn report(&self, id: InstanceId, generation: u64, change: InstanceChange) {
        let inlet = self.inlet.clone();
        self.tasks.spawn(async move {
            let _ = inlet.input(Urgency::Request, Input::Instance { id, generation, change }).await;
        });
    }
}
