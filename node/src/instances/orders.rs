//! Executes the state machine's orders.

use std::{sync::Arc, time::Duration};

use bocage_protocol::{
    cell::Workload,
    frame::Urgency,
    id::InstanceId,
    io::{Input, InstanceChange, Order, Seal, Start},
};
use bocage_task::lock;

use super::Host;
use crate::{
    content::Contents,
    effects::Runtime,
    inbox::Inlet,
    runtime::{Source, StartError},
    sealing,
};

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
                lock(&self.host.admitted).remove(&instance);
                self.host.instances.end(instance, generation);
                self.report(instance, generation, InstanceChange::Stopped);
            }
            Order::Park { instance, generation } => self.host.instances.park(instance, generation),
            Order::Seal(seal) => self.seal(*seal),
        }
    }
}

impl Orders {
    fn start(&self, mut start: Start) {
        let (instance, generation, release) = (start.instance, start.generation, start.release);
        let activator = self.host.instances.activator(instance, generation);
        let was_parked = activator.is_parked();
        // Orders count from their creation, so the fallback comes first and yields to every later one.
        let fallback = lock(&activator.component).as_ref().filter(|_| was_parked).map(|last| self.load(last));
        let started = sealing::open_all(&start.secrets, &self.host.apps.keys).ok().map(|secrets| {
            let text = |value: Vec<u8>| String::from_utf8_lossy(&value).into_owned();
            start.env.extend(secrets.into_iter().map(|(name, value)| (name, text(value))));
            self.load(&start)
        });
        let (inlet, host) = (self.inlet.clone(), self.host.clone());
        self.tasks.spawn(async move {
            follow_offer(&host).await;
            let checked = async {
                let Some(started) = started else { return Err(None) };
                host.check_update(&start).await.map_err(StartError::Mismatch)?;
                started.await.map_err(Some)
            };
            let change = match checked.await {
                Ok(()) => {
                    host.instances.stop(instance, release);
                    *lock(&activator.component) = Some(start);
                    InstanceChange::Started(release)
                }
                Err(Some(StartError::Superseded)) => return,
                Err(error) => {
                    let why = error.map_or_else(|| UNDECRYPTABLE.into(), |error| error.to_string());
                    let is_down = match fallback {
                        Some(fallback) => fallback.await.is_err_and(|error| error != StartError::Superseded),
                        None => was_parked,
                    };
                    if is_down { InstanceChange::Lost(why) } else { InstanceChange::Failed { release, why } }
                }
            };
            activator.open();
            let input = Input::Instance { id: instance, generation, change };
            // An error says that the driver has stopped.
            let _ = inlet.input(Urgency::Request, input).await;
        });
    }

    fn load(&self, start: &Start) -> impl Future<Output = Result<(), StartError>> + Send + use<> {
        let source = match start.workload.content() {
            Some((content, _)) => Source::Path(self.contents.path(content)),
            None => Source::Bytes(bytes::Bytes::new()),
        };
        self.host.instances.wasm.start(start.clone(), source)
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
