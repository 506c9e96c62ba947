//! WebAssembly components, which run inside the daemon.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use bocage_edge::Idempotent;
use bocage_protocol::{
    cell::Description,
    frame::Urgency,
    id::{ContentHash, InstanceId},
    io::{Input, Start},
};
use bocage_task::lock;
use http::Request;

use crate::{
    apps::Host,
    content::Contents,
    inbox::Inlet,
    instances::driver::{Driver, Failed, Prepared, Running, Served, open_secrets},
    network::{Connections, private::Client},
    runtime::{Body, RequestContext, Runtime as _, Source, WasmRuntime},
};

/// How often the instances' usage is reported to the state machine.
const READINGS_EVERY: Duration = Duration::from_secs(10);

pub(super) struct Components {
    host: Arc<Host>,
    wasm: Arc<WasmRuntime>,
    idempotent: Idempotent,
    contents: Arc<Contents>,
    inlet: Inlet,
    /// The number of [`Loaded`] of each instance, and its latest generation.
    users: Mutex<BTreeMap<InstanceId, (usize, u64)>>,
}

struct Release {
    components: Arc<Components>,
    /// With the secrets in its environment.
    start: Start,
    content: ContentHash,
}

/// The runtime has one slot per instance, which a new release takes over. Dropping the last of these empties it.
struct Loaded {
    components: Arc<Components>,
    instance: InstanceId,
}

impl Components {
    pub(super) fn new(host: Arc<Host>, wasm: Arc<WasmRuntime>, contents: Arc<Contents>, inlet: Inlet) -> Self {
        let idempotent = Idempotent::new(host.apps.node.clone(), wasm.clone());
        Self { host, wasm, idempotent, contents, inlet, users: Mutex::default() }
    }

    /// Applies an offer that was changed while the node runs. A withdrawn offer leaves the last limit in place.
    async fn follow_offer(&self) {
        if let Some((total, _)) = self.host.offer().await {
            self.wasm.set_total_memory(total.memory_bytes);
        }
    }
}

#[async_trait]
impl Driver for Components {
    async fn prepare(
        self: Arc<Self>,
        app: &Arc<Description>,
        start: &Start,
        _: Option<&dyn Running>,
        _: bool,
    ) -> Result<Box<dyn Prepared>, Failed> {
        let (mut secrets, mut start) = (open_secrets(start, &self.host.apps.keys)?, start.clone());
        let only_files = app.rollout().map(|it| it.file_secrets).unwrap_or_default();
        secrets.retain(|(name, _)| !only_files.contains(name));
        start.env.extend(secrets.into_iter().map(|(name, value)| (name, String::from_utf8_lossy(&value).into_owned())));
        let (content, size_bytes) = start.workload.content().ok_or("the release has no component")?;
        let (wasm, source) = (self.wasm.clone(), Source::Path(self.contents.path(content)));
        // Spawned, so that a later order for the same component does not restart a long compilation.
        let compiled = tokio::spawn(async move { wasm.compile(content, size_bytes, source).await });
        self.follow_offer().await;
        compiled.await.map_err(Failed::host)?.map_err(Failed::public)?;
        Ok(Box::new(Release { components: self, start, content }))
    }

    fn name(&self) -> &'static str {
        "components"
    }

    async fn run(self: Arc<Self>) {
        loop {
            tokio::time::sleep(READINGS_EVERY).await;
            let readings = self.wasm.take_readings();
            if !readings.is_empty() {
                self.follow_offer().await;
            }
            for reading in readings {
                if self.inlet.input(Urgency::Bulk, Input::Reading(reading)).await.is_err() {
                    return;
                }
            }
        }
    }
}

#[async_trait]
impl Prepared for Release {
    async fn start(&mut self) -> Result<Arc<dyn Running>, Failed> {
        let components = &self.components;
        // Counted before the start, which the previous release's end would otherwise supersede.
        let loaded = Loaded::new(components, &self.start);
        let source = Source::Path(components.contents.path(self.content));
        components.wasm.start(self.start.clone(), source).await.map_err(Failed::public)?;
        Ok(Arc::new(loaded))
    }
}

impl Loaded {
    fn new(components: &Arc<Components>, start: &Start) -> Self {
        let mut users = lock(&components.users);
        let (count, generation) = users.entry(start.instance).or_default();
        (*count, *generation) = (*count + 1, start.generation.max(*generation));
        Self { components: components.clone(), instance: start.instance }
    }
}

impl Running for Loaded {
    fn serve(&self, request: Request<Body>, context: RequestContext) -> Served<'_> {
        self.components.idempotent.serve(self.instance, request, context)
    }

    fn waiting_for_state(&self) -> usize {
        self.components.wasm.waiting_for_state(self.instance)
    }
}

impl Drop for Loaded {
    fn drop(&mut self) {
        let mut users = lock(&self.components.users);
        match users.remove(&self.instance) {
            Some((count @ 2.., generation)) => _ = users.insert(self.instance, (count - 1, generation)),
            Some((_, generation)) => self.components.wasm.stop(self.instance, generation),
            None => {}
        }
    }
}

/// Connects components to their tenant's apps.
pub(super) fn private_network(connections: &Arc<Connections>) -> bocage_wasm::PrivateNetwork {
    let connections = Arc::downgrade(connections);
    Box::new(move |instance, host, port| {
        let (name, connections) = (bocage_container::PrivateName::parse(host)?, connections.upgrade()?);
        let (guest, stream) = tokio::io::duplex(64 << 10);
        tokio::spawn(async move {
            if let Some(client) = Client::new(connections, instance).await {
                client.connect(stream, name, port).await;
            }
        });
        Some(guest)
    })
}
