//! Connects [`bocage_s3`] to this node. See `docs/design/buckets.md`.
//!
//! A bucket's members keep a replica (`replicas`) and its lease holders run a gateway (`instance`), over the cell
//! (`cell`) and the mesh (`peers`). `routing` finds a request's bucket, `delegate` serves tenant-wide keys, and
//! `attached` serves apps. `cold` connects a replica to its holders of shards, and `holding` is their side.

mod attached;
mod cell;
mod cold;
mod delegate;
mod holding;
mod instance;
mod peers;
mod replicas;
mod report;
mod routing;
mod status;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock, Weak},
    time::Duration,
};

use async_trait::async_trait;
use bocage_edge::{Entry, PeerClient};
use bocage_protocol::{
    app::shards::ShardReporter,
    capacity::Capabilities,
    cell::{Description, data::DataReport},
    id::CellId,
    io::Start,
};
use bocage_s3::{Gateway, archive::Export};
use bocage_task::lock;

use self::{instance::Instance, routing::Router};
use crate::{
    apps::Host,
    instances::{
        Instances,
        driver::{Driver, Failed, Prepared, Running},
    },
};

pub use self::status::{HolderStatus, ReplicaStatus, ShardStatus, Status};
pub(crate) use self::{
    cell::rows_of,
    report::refuses_uploads,
    routing::{endpoint_of, node_of_endpoint},
};

pub use bocage_api::{
    bucket_keys as keys,
    buckets::{INDEX_DISK_BYTES, POOL, SIZE_VARIABLE},
};

pub(crate) struct Buckets {
    host: Arc<Host>,
    instances: Arc<Instances>,
    /// The buckets of which this node is a member or lease holder.
    apps: Mutex<BTreeMap<CellId, Arc<Description>>>,
    replicas: Mutex<BTreeMap<CellId, replicas::Held>>,
    /// The replicas of buckets that this node has left, which only serve their snapshots.
    former: Mutex<BTreeMap<CellId, Arc<bocage_s3::Replica>>>,
    /// As last read for those, which may still need shards.
    former_layouts: Mutex<BTreeMap<CellId, bocage_s3::shards::Layout>>,
    watches: Mutex<BTreeMap<CellId, cold::Watch>>,
    holdings: Mutex<BTreeMap<CellId, Arc<holding::Holding>>>,
    holding_opened: tokio::sync::Notify,
    gateways: Mutex<BTreeMap<CellId, Weak<Instance>>>,
    peers: PeerClient,
    /// Set once the edge exists, with the mesh's zone.
    edge: OnceLock<(Weak<Entry>, String)>,
}

impl Buckets {
    pub(super) fn new(host: Arc<Host>, instances: Arc<Instances>) -> Self {
        host.provide(Capabilities::BUCKET | Capabilities::BUCKET_ACCESS | Capabilities::SHARDS);
        let (apps, replicas, former, gateways, edge) = Default::default();
        let (former_layouts, watches, holdings, holding_opened) = Default::default();
        Self {
            peers: PeerClient::new(peers::Lane(host.mesh.clone())),
            host,
            instances,
            apps,
            replicas,
            former,
            former_layouts,
            watches,
            holdings,
            holding_opened,
            gateways,
            edge,
        }
    }

    /// Makes the edge an S3 endpoint, for clients and for this node's apps.
    pub(crate) fn serve_at(self: &Arc<Self>, entry: Entry, zone: &str) -> Arc<Entry> {
        let entry = Arc::new(entry.with_storage(Router(self.clone())));
        self.edge.get_or_init(|| (Arc::downgrade(&entry), zone.into()));
        entry
    }

    pub(super) fn for_components(self: &Arc<Self>) -> Box<dyn bocage_wasm::Internal> {
        Box::new(attached::ForComponents(Arc::downgrade(self)))
    }

    pub(crate) fn export(&self, cell: CellId) -> Option<Export> {
        self.replica(cell).map(Export::begin)
    }

    pub(crate) fn running_gateway(&self, cell: CellId) -> Option<Arc<Gateway>> {
        Some(self.instance(cell)?.gateway.clone())
    }

    fn app(&self, cell: CellId) -> Option<Arc<Description>> {
        lock(&self.apps).get(&cell).cloned()
    }

    fn instance(&self, cell: CellId) -> Option<Arc<Instance>> {
        lock(&self.gateways).get(&cell)?.upgrade()
    }

    fn zone(&self) -> &str {
        self.edge.get().map_or("", |(_, zone)| zone)
    }
}

#[async_trait]
impl Driver for Buckets {
    async fn prepare(
        self: Arc<Self>,
        _: &Arc<Description>,
        start: &Start,
        _: Option<&dyn Running>,
        _: bool,
    ) -> Result<Box<dyn Prepared>, Failed> {
        Ok(Box::new(instance::Release { buckets: self, start: start.clone() }))
    }

    async fn report(&self, app: &Description) -> Option<DataReport> {
        self.data_report(app).await
    }

    fn objection(&self, app: &Description) -> Option<&'static str> {
        self.health(app.cell)?.is_full.then_some("its node has no room for the bucket")
    }

    /// A replica fills up without any change to the cell.
    async fn stand_by(&self, _: &Description) -> Option<Duration> {
        Some(Duration::from_mins(1))
    }

    fn name(&self) -> &'static str {
        "buckets"
    }

    async fn run(self: Arc<Self>) {
        let reports = self.host.apps.control::<ShardReporter>(self.clone());
        tokio::join!(replicas::run(&self), holding::run(&self), peers::serve(&self), reports);
    }
}

fn size_limit(app: &Description) -> Option<u64> {
    let own = app.env.iter().find(|(name, _)| name == SIZE_VARIABLE).and_then(|it| it.1.parse().ok());
    let trial = app.contract().and_then(|it| Some(it.trial?.disk_bytes.saturating_sub(INDEX_DISK_BYTES)));
    own.into_iter().chain(trial).min()
}

/// The name of the cell's only bucket, unless it is the pool.
fn dedicated(app: &Description) -> Option<&str> {
    Some(app.app.as_str()).filter(|name| *name != POOL)
}
