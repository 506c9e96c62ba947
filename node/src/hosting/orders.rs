//! Executes the state machine's orders.

use std::{sync::Arc, time::Duration};

use bocage_protocol::{
    cell::Workload,
    frame::Urgency,
    id::InstanceId,
    io::{Input, InstanceChange, Order, Seal, Start},
};

use super::Host;
use crate::{content::Contents, effects::Runtime, inbox::Inlet, runtime::Source, sealing};

pub(super) const UNDECRYPTABLE: &str = "cannot decrypt the app's secrets: if this persists, set all of them again, starting with bocage secrets set --anew";

/// How often what instances used is told to the machine.
const READINGS_EVERY: Duration = Duration::from_secs(10);

/// Carries the machine's orders to the runtime and reports what becomes of them.
pub(crate) struct Orders {
    pub(crate) host: Arc<Host>,
    pub(crate) contents: Arc<Contents>,
    pub(crate) inlet: Inlet,
    pub(crate) tasks: tokio::runtime::Handle,
}

impl Runtime for Orders {
    fn order(&self, order: Order) {
        match order {
            Order::Start(start) if matches!(start.workload, Workload::Component { .. }) => self.start(*start),
            Order::Start(start) => {
                let _context = self.tasks.enter();
                self.host.instances.start(&self.host, *start);
            }
            Order::Reconcile(cell) => self.host.apps.changed(Some(cell)),
            Order::Stop { instance, generation } => {
                super::lock(&self.host.admitted).remove(&instance);
                self.host.instances.stop(instance, u64::MAX);
                self.host.instances.wasm.stop(instance, generation);
                self.report(instance, generation, InstanceChange::Stopped);
            }
            Order::Seal(seal) => self.seal(*seal),
        }
    }
}

impl Orders {
    fn start(&self, mut start: Start) {
        let (instance, generation, release) = (start.instance, start.generation, start.release);
        let Ok(secrets) = sealing::open_all(&start.secrets, &self.host.apps.keys) else {
            return self.report(instance, generation, InstanceChange::Failed { release, why: UNDECRYPTABLE.into() });
        };
        let text = |value: Vec<u8>| String::from_utf8_lossy(&value).into_owned();
        start.env.extend(secrets.into_iter().map(|(name, value)| (name, text(value))));
        let source = match start.workload.content() {
            Some((content, _)) => Source::Path(self.contents.path(content)),
            None => Source::Bytes(bytes::Bytes::new()),
        };
        let update = start.clone();
        let started = self.host.instances.wasm.start(start, source);
        let (inlet, host) = (self.inlet.clone(), self.host.clone());
        self.tasks.spawn(async move {
            follow_offer(&host).await;
            let start = async {
                host.check_update(&update).await.map_err(crate::runtime::StartError::Mismatch)?;

                started.await
            };
            let change = match start.await {
                Ok(()) => {
                    host.instances.stop(instance, release);
                    InstanceChange::Started(release)
                }
                Err(crate::runtime::StartError::Superseded) => return,
                Err(error) => InstanceChange::Failed { release, why: error.to_string() },
            };
            let input = Input::Instance { id: instance, generation, change };
            // An error says that the driver has stopped.
            let _ = inlet.input(Urgency::Request, input).await;
        });
    }

    /// Away from the machine's thread: a data key may be wrapped for a thousand nodes.
    fn seal(&self, seal: Seal) {
        let (inlet, keys) = (self.inlet.clone(), self.host.apps.keys.clone());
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

/// Applies an offer that was changed while the node runs. A withdrawn offer leaves the last limit in place.
async fn follow_offer(host: &Host) {
    if let Some((total, _)) = host.offer().await {
        host.instances.wasm.set_total_memory(total.memory_bytes);
    }
}

pub(crate) async fn tell_readings(host: Arc<Host>, inlet: Inlet) {
    loop {
        tokio::time::sleep(READINGS_EVERY).await;
        let readings = host.instances.wasm.take_readings();
        if !readings.is_empty() {
            follow_offer(&host).await;
        }
        for reading in readings {
            if inlet.input(Urgency::Bulk, Input::Reading(reading)).await.is_err() {
                return;
            }
        }
    }
}
