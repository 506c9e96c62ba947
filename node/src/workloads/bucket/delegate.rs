//! Serves a tenant-wide key on a node that the tenant named. Each bucket checks the delegation on every call.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bocage_protocol::{
    codec::Blob,
    command::Command,
    id::{CellId, NodeId, TenantId},
};
use bocage_s3::{Backend, Call, Credential, Endpoint, INDEX_FORMAT, Reply, Result, error};
use futures::future::BoxFuture;
use minicbor::{Decode, Encode};
use tokio::{
    sync::OnceCell,
    time::{sleep, timeout},
};

use super::{Buckets, POOL, keys, peers::Request, routing};

/// A request waits this long for a bucket's gateway, as the edge does for an instance.
const GATEWAY_WAIT_MAX: Duration = Duration::from_secs(10);

/// What the pool tells a named node about a key.
#[derive(Encode, Decode)]
pub(super) struct Grant {
    #[n(0)]
    pub(super) sealed: Blob,
    #[n(1)]
    pub(super) read_only: bool,
    #[n(2)]
    pub(super) linked: BTreeSet<String>,
}

struct Remote {
    buckets: Arc<Buckets>,
    tenant: TenantId,
    app: String,
    key: String,
    /// One for the whole request, because it holds the request's pins.
    gateway: OnceCell<(NodeId, CellId)>,
}

pub(super) async fn endpoint(buckets: &Arc<Buckets>, tenant: TenantId, key: &str) -> Result<Arc<Endpoint>> {
    if buckets.host.conditions.borrow().blocked.contains_key(&tenant) {
        return Err(error::denied("This node's hoster has blocked the key's tenant."));
    }
    let remote =
        |app| Arc::new(Remote { buckets: buckets.clone(), tenant, app, key: key.into(), gateway: OnceCell::new() });
    let pool = remote(POOL.into());
    let (node, cell) = pool.gateway().await?;
    let Grant { sealed, read_only, linked } = buckets.ask_value(node, Request::Grant { cell, key: key.into() }).await?;
    let secret = keys::unseal(&buckets.host.apps.keys, key, &sealed).ok_or_else(error::unknown_key)?;
    Ok(Arc::new(Endpoint {
        owner: tenant.to_string(),
        keys: [(key.into(), Credential { secret, bucket: None, read_only })].into(),
        backend: pool,
        linked: linked.into_iter().map(|name| (name.clone(), remote(name) as Arc<dyn Backend>)).collect(),
    }))
}

impl Remote {
    async fn gateway(&self) -> Result<(NodeId, CellId)> {
        if self.buckets.host.denylist.borrow().reason(self.tenant, &self.app).is_some() {
            return Err(error::denied("This node's hoster refuses to serve the bucket."));
        }
        let found = timeout(GATEWAY_WAIT_MAX, self.gateway.get_or_try_init(|| self.find())).await;
        found.map_err(|_| error::unavailable("The bucket has no reachable gateway."))?.copied()
    }

    async fn find(&self) -> Result<(NodeId, CellId)> {
        let (apps, name) = (&self.buckets.host.apps, self.buckets.hostname(&self.app, self.tenant));
        loop {
            let table = apps.node.table();
            let route = table.route(&name).filter(|route| route.tenant == self.tenant);
            if let Some(target) = route.and_then(|route| route.targets.iter().find(|target| target.up)) {
                return Ok((target.node, target.instance.cell));
            }
            apps.ask(Command::Resolve { host: name.clone() }).await.map_err(|refusal| routing::s3_error(&refusal))?;
            sleep(Duration::from_millis(50)).await;
        }
    }
}

impl Backend for Remote {
    fn call(&self, call: Call) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move {
            let (node, cell) = self.gateway().await?;
            let request = Request::Delegated { cell, key: self.key.clone(), call, format: Some(INDEX_FORMAT) };
            self.buckets.ask_peer(node, request).await
        })
    }
}
