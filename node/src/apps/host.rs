//! Runs the apps that the state machine places on this node.
//!
//! `orders` takes the machine's orders, and `instances` routes requests to components, sites and pods. A `supervisor`
//! rolls one instance from release to release. `upkeep` and `volumes` keep the node in line with each app's committed
//! state. An `activator` meters and wakes an instance, and [`cron`] runs scheduled jobs.
//! [`runner`] is the other, privileged process.

pub(crate) mod activator;
pub(crate) mod apps;
pub mod buckets;
pub mod cron;
pub(crate) mod instances;
mod launch;
mod ledger;
pub(crate) mod orders;
pub(crate) mod pod;
pub mod runner;
mod supervisor;
pub(crate) mod trees;
mod updates;
mod upkeep;
pub(crate) mod volumes;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use bocage_protocol::{
    capacity::{Admission, Capabilities},
    id::InstanceId,
    resources::Resources,
};
use tokio::sync::watch;

use self::{apps::Apps, instances::Instances, trees::Trees};
use crate::{
    runtime::{Logs, WasmRuntime},
    settings::Hosting,
    transport::Mesh,
};

pub(crate) use ledger::last_failure;

/// Memory for the most requested files of all sites.
const SITE_CACHE_BYTES_MAX: usize = 64 << 20;

/// What the parts of this module and the control API share.
pub(crate) struct Host {
    pub(crate) apps: Apps,
    pub(crate) mesh: Mesh,
    pub(crate) folder: PathBuf,
    pub(crate) trees: Arc<Trees>,
    pub(crate) buckets: buckets::Buckets,
    pub(crate) instances: Arc<Instances>,
    /// What the hoster allows. The offer lists those of its capabilities that the runner provides or that need none.
    pub(crate) conditions: watch::Sender<Admission>,
    /// What each instance was last allowed to use.
    admitted: Mutex<BTreeMap<InstanceId, Resources>>,
    runner: Option<Runner>,
    logs: Arc<Logs>,
    site_cache: bocage_site::Cache,
}

/// Clients of the runner's two sockets.
pub(crate) struct Runner {
    pub(crate) pods: bocage_container::Client,
    pub(crate) volumes: bocage_volume::Client,
}

impl Host {
    pub(crate) fn new(
        folder: &Path,
        settings: &Hosting,
        apps: Apps,
        mesh: Mesh,
        wasm: Arc<WasmRuntime>,
        logs: Arc<Logs>,
    ) -> std::io::Result<Self> {
        let runner = settings.runner.as_ref().map(|runner| folder.join(&runner.socket)).map(|socket| Runner {
            volumes: bocage_volume::Client::new(runner::volume_socket(&socket)),
            pods: bocage_container::Client::new(socket),
        });
        let capabilities = Capabilities::default()
            | Capabilities::BLOBS
            | Capabilities::SITE
            | Capabilities::BUCKET
            | Capabilities::BUCKET_ACCESS
            | Capabilities::WASI_0_3.when(settings.wasm.wasi_0_3)
            | upkeep::needing_runner().when(runner.is_some());
        Ok(Self {
            trees: Arc::new(Trees::open(&folder.join("blobs"))?),
            instances: Arc::new(Instances::new(apps.node.clone(), wasm)),
            conditions: watch::Sender::new(Admission { capabilities, ..Admission::default() }),
            folder: folder.to_owned(),
            site_cache: bocage_site::Cache::new(SITE_CACHE_BYTES_MAX),
            admitted: Mutex::default(),
            buckets: buckets::Buckets::new(mesh.clone()),
            apps,
            mesh,
            runner,
            logs,
        })
    }

    /// The background work, which never ends.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::join!(upkeep::run(&self), volumes::run(&self), cron::run(&self), buckets::run(&self));
    }

    pub(crate) fn runner(&self) -> Result<&Runner, &'static str> {
        self.runner.as_ref().ok_or("this node runs no containers")
    }
}
