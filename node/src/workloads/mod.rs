//! One [`Driver`] for each kind of workload.

mod component;
mod site;
pub(crate) mod bucket;
pub(crate) mod container;

use std::sync::Arc;

use bocage_protocol::{
    app::Kind,
    capacity::Capabilities,
    cell::{Description, data::DataReport},
};

use self::{
    bucket::Buckets,
    component::Components,
    container::{Containers, origin::Origins},
    site::Sites,
};
use crate::{
    apps::Host,
    content::Contents,
    inbox::Inlet,
    instances::{
        Instances,
        driver::{Driver, Drivers},
    },
    network::Connections,
    runtime::WasmRuntime,
    settings::Hosting,
};

/// The node's instances and drivers. Those with routes or measurements of their own are also here by name.
pub(crate) struct Workloads {
    pub(crate) host: Arc<Host>,
    pub(crate) instances: Arc<Instances>,
    pub(crate) drivers: Arc<Drivers>,
    pub(crate) containers: Arc<Containers>,
    pub(crate) buckets: Arc<Buckets>,
    pub(crate) connections: Arc<Connections>,
}

impl Workloads {
    pub(crate) fn new(
        host: Arc<Host>,
        settings: &Hosting,
        origins: Origins,
        wasm: Arc<WasmRuntime>,
        contents: Arc<Contents>,
        inlet: Inlet,
    ) -> Self {
        host.provide(Capabilities::RESERVES | Capabilities::WASI_0_3.when(settings.wasm.wasi_0_3));
        let instances = Arc::new(Instances::new(host.clone()));
        let buckets = Arc::new(Buckets::new(host.clone(), instances.clone()));
        let connections = Arc::new(Connections::new(host.clone(), instances.clone(), origins.zone.clone()));
        wasm.set_private_network(component::private_network(&connections));
        let containers = Arc::new(Containers::new(
            host.clone(),
            instances.clone(),
            buckets.clone(),
            connections.clone(),
            settings,
            origins,
        ));
        wasm.set_internal(buckets.for_components());
        let drivers: [(Kind, Arc<dyn Driver>); _] = [
            (Kind::Component, Arc::new(Components::new(host.clone(), wasm, contents, inlet))),
            (Kind::Site, Arc::new(Sites::new(host.clone()))),
            (Kind::Container, containers.clone()),
            (Kind::Bucket, buckets.clone()),
        ];
        Self { host, instances, drivers: Arc::new(drivers.into()), containers, buckets, connections }
    }

    /// The state of this node's copy of the app's volumes or objects.
    pub(crate) async fn report(&self, app: &Description) -> Option<DataReport> {
        self.drivers.get(&Kind::of_app(app))?.report(app).await
    }
}
