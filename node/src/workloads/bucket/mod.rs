//! Connects [`bocage_s3`] to this node. See `docs/design/buckets.md`.
//!
//! A bucket's members keep a replica (`replicas`) and its lease holders run a gateway (`instance`), over the cell
//! (`cell`) and the mesh (`peers`). `routing` finds a request's bucket, `delegate` serves tenant-wide keys, and
//! `attached` serves apps.

mod attached;
mod cell;
mod delegate;
mod instance;
pub mod keys;
mod peers;
mod replicas;
mod routing;
mod status;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock, Weak},
};

use bocage_edge::{Entry, PeerClient};
use bocage_protocol::{cell::Description, id::CellId};
use bocage_task::lock;

use self::routing::Router;
use super::Host;
use crate::transport::Mesh;

pub use bocage_container::BUCKET_HOST;

pub(super) use self::instance::Instance;
pub use self::status::{ReplicaStatus, Status};

/// The app whose cell has a tenant's tenant-wide keys and the buckets they create. It is too short for a bucket's name.
pub const POOL: &str = "s3";
/// In the release's environment: the most bytes that the tenant wants stored.
pub const SIZE_VARIABLE: &str = "SIZE_BYTES";
/// What each replica reserves for the index and its log. The cell adds the objects' size.
pub const INDEX_DISK_BYTES: u64 = 128 << 20;

pub(crate) struct Buckets {
    /// The buckets of which this node is a member or lease holder.
    apps: Mutex<BTreeMap<CellId, Arc<Description>>>,
    replicas: Mutex<BTreeMap<CellId, replicas::Held>>,
    instances: Mutex<BTreeMap<CellId, Weak<Instance>>>,
    peers: PeerClient,
    /// Set once the edge exists, with the mesh's zone.
    edge: OnceLock<(Weak<Entry>, String)>,
}

impl Buckets {
    pub(super) fn new(mesh: Mesh) -> Self {
        let (apps, replicas, instances, edge) = Default::default();
        Self { apps, replicas, instances, peers: PeerClient::new(peers::Lane(mesh)), edge }
    }

    fn app(&self, cell: CellId) -> Option<Arc<Description>> {
        lock(&self.apps).get(&cell).cloned()
    }

    fn instance(&self, cell: CellId) -> Option<Arc<Instance>> {
        lock(&self.instances).get(&cell)?.upgrade()
    }

    fn zone(&self) -> &str {
        self.edge.get().map_or("", |(_, zone)| zone)
    }
}

impl Host {
    /// Makes the edge an S3 endpoint, for clients and for this node's apps.
    pub(crate) fn with_buckets(self: &Arc<Self>, entry: Entry, zone: &str) -> Arc<Entry> {
        let entry = Arc::new(entry.with_storage(Router(self.clone())));
        self.buckets.edge.get_or_init(|| (Arc::downgrade(&entry), zone.into()));
        self.instances.wasm.set_internal(Box::new(attached::ForComponents(Arc::downgrade(self))));
        entry
    }
}

pub(super) async fn run(host: &Arc<Host>) {
    tokio::join!(replicas::run(host), peers::serve(host));
}

fn size_limit(app: &Description) -> Option<u64> {
    app.env.iter().find(|(name, _)| name == SIZE_VARIABLE)?.1.parse().ok()
}

/// The name of the cell's only bucket, unless it is the pool.
fn dedicated(app: &Description) -> Option<&str> {
    Some(app.app.as_str()).filter(|name| *name != POOL)
}
