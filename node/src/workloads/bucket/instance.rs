//! A bucket's instance: its gateway, and the endpoint for its own keys.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use bocage_protocol::{
    app::backup::Restoring,
    cell::{Description, billing::Account, history::Incident},
    codec::Blob,
    id::{CellId, InstanceId, NodeId},
    internal::operation::Operation,
    io::Start,
};
use bocage_s3::{Credential, Endpoint, Filling, Gateway, Limits, Rights, error};
use bocage_task::lock;
use http::{Request, Response};
use tokio::sync::broadcast;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    Buckets,
    cell::Cell,
    dedicated,
    delegate::Grant,
    keys::{Key, Keyring, Keys, Scope},
    routing, size_limit,
};
use crate::{
    apps::Host,
    instances::driver::{Failed, Prepared, Running, Served, open_secrets},
    runtime::{Body, RequestContext},
};

pub(super) struct Instance {
    id: InstanceId,
    pub(super) gateway: Arc<Gateway>,
    /// The release and the generation of its keys.
    pub(super) revision: (u64, u64),
    buckets: std::sync::Weak<Buckets>,
    keys: Keys,
    rights: Arc<BTreeMap<String, Rights>>,
    endpoint: Arc<Endpoint>,
    work: Arc<Work>,
}

/// The gateway's background task.
struct Work {
    _task: AbortOnDropHandle<()>,
    /// By a panic. The supervisor then starts the instance with a new gateway.
    ended: CancellationToken,
}

pub(super) struct Release {
    pub(super) buckets: Arc<Buckets>,
    pub(super) start: Start,
}

#[async_trait]
impl Prepared for Release {
    async fn start(&mut self) -> Result<Arc<dyn Running>, Failed> {
        let app = self.buckets.host.apps.get(self.start.instance.cell).await.ok_or("the app has left this node")?;
        Ok(Instance::open(&self.buckets, &app, &self.start)?)
    }
}

#[async_trait]
impl Running for Instance {
    fn serve(&self, request: Request<Body>, _: RequestContext) -> Served<'_> {
        Box::pin(async { Ok(self.answer(request).await) })
    }

    async fn ended(&self) {
        self.work.ended.cancelled().await;
    }
}

impl Instance {
    /// New keys or a new release keep the running gateway, and so interrupt no upload.
    fn open(buckets: &Arc<Buckets>, app: &Arc<Description>, start: &Start) -> Result<Arc<Self>, Failed> {
        let secrets = open_secrets(start, &buckets.host.apps.keys)?;
        let Keyring { keys, linked, rights, .. } = Keyring::of(&secrets.into_iter().collect()).map_err(Failed::host)?;
        lock(&buckets.apps).entry(app.cell).or_insert_with(|| app.clone());
        let running = buckets.instance(app.cell).filter(|it| it.id == start.instance && !it.work.ended.is_cancelled());
        let (gateway, work) = if let Some(running) = running {
            (running.gateway.clone(), running.work.clone())
        } else {
            let cell = Cell::new(buckets, app, Some((start.instance, start.generation)));
            let (gateway, work) = Gateway::new(cell, dedicated(app).map(Into::into));
            let warnings = record_warnings(buckets.host.clone(), app.cell, gateway.warnings());
            let ended = CancellationToken::new();
            let running = ended.clone().drop_guard();
            let task = buckets.host.apps.tasks.spawn_once("bucket gateways", async move {
                let _running = running;
                tokio::join!(work, warnings);
            });
            (gateway, Arc::new(Work { _task: AbortOnDropHandle::new(task), ended }))
        };
        let endpoint = Arc::new(Endpoint {
            owner: app.tenant.to_string(),
            keys: keys.iter().filter_map(|(id, key)| Some((id.clone(), credential(key)?))).collect(),
            backend: gateway.clone(),
            linked: BTreeMap::new(),
        });
        let revision = (start.release, start.secrets.key_generation);
        let this = Arc::new(Self {
            id: start.instance,
            gateway,
            revision,
            buckets: Arc::downgrade(buckets),
            keys: Keys { keys, linked },
            rights: Arc::new(rights),
            endpoint,
            work,
        });
        this.follow(app);
        lock(&buckets.gateways).insert(app.cell, Arc::downgrade(&this));
        Ok(this)
    }

    async fn answer(&self, request: Request<Body>) -> Response<Body> {
        if let Err(error) =
            self.check_standing(request.method().is_safe() && bocage_s3::access_key_id(&request).is_some())
        {
            return bocage_s3::error_response(error);
        }
        let bucket = self.buckets.upgrade().and_then(|buckets| {
            routing::virtual_bucket(&request, buckets.zone(), buckets.app(self.id.cell).as_deref())
        });
        self.endpoint.clone().serve_restricted(self.rights.clone(), request, bucket).await
    }

    /// A suspended bucket can only be read, and only with a key. One that is being restored serves nothing.
    pub(super) fn check_standing(&self, is_signed_read: bool) -> bocage_s3::Result<()> {
        let app = self.buckets.upgrade().and_then(|buckets| buckets.app(self.id.cell));
        if app.as_deref().and_then(Operation::of).is_some_and(|operation| operation.is_incomplete()) {
            return Err(error::custom(
                http::StatusCode::SERVICE_UNAVAILABLE,
                "ServiceUnavailable",
                "The bucket is being restored, and its objects are incomplete.",
            ));
        }
        if !is_signed_read && app.is_some_and(|app| app.account().is_some_and(Account::is_suspended)) {
            return Err(error::custom(
                http::StatusCode::FORBIDDEN,
                "AccountProblem",
                "The bucket is suspended. It can only be read, with a key.",
            ));
        }
        Ok(())
    }

    pub(super) fn follow(&self, app: &Description) {
        let is_over_budget = app.account().is_some_and(Account::is_over_budget);
        // A bucket may hold more than a limit that was lowered later, and all of it must come back.
        let bytes = size_limit(app).filter(|_| Restoring::source_of(app).is_none());
        self.gateway.set_limits(Limits { bytes, is_over_budget, ..Limits::default() });
    }

    pub(super) fn delegates_to(&self, node: NodeId) -> bool {
        self.keys.keys.values().filter_map(Key::gateways).any(|gateways| gateways.contains_key(&node))
    }

    /// A tenant-wide key that names `node`, and its secret as sealed to that node.
    pub(super) fn delegation(&self, node: NodeId, id: &str) -> bocage_s3::Result<(&Key, &Blob)> {
        self.keys.keys.get(id).and_then(|key| Some((key, key.gateways()?.get(&node)?))).ok_or_else(error::unknown_key)
    }

    pub(super) fn grant(&self, node: NodeId, id: &str) -> bocage_s3::Result<Grant> {
        let (key, sealed) = self.delegation(node, id)?;
        Ok(Grant { sealed: sealed.clone(), read_only: key.read_only, linked: self.keys.linked.clone() })
    }
}

async fn record_warnings(host: Arc<Host>, cell: CellId, mut warnings: broadcast::Receiver<Filling>) {
    while let Ok(Filling { is_index, percent, .. }) = warnings.recv().await {
        host.apps.record(cell, Incident::BucketFilling { is_index, percent }.report()).await;
    }
}

fn credential(key: &Key) -> Option<Credential> {
    let Scope::Bucket { bucket, secret } = key.scope.clone() else { return None };
    Some(Credential { secret, bucket: Some(bucket), read_only: key.read_only })
}
