//! Static sites, served from the blob store.

use std::sync::Arc;

use async_trait::async_trait;
use bocage_blob::Hash;
use bocage_protocol::{
    capacity::Capabilities,
    cell::{Description, Workload},
    id::CellId,
    io::Start,
};
use bocage_site::{Cache, Site};
use bocage_task::blocking;
use http::Request;

use crate::{
    apps::Host,
    instances::driver::{Driver, Failed, Prepared, Running, Served},
    runtime::{Body, RequestContext},
};

/// Memory for the most requested files of all sites.
const SITE_CACHE_BYTES_MAX: usize = 64 << 20;

pub(super) struct Sites {
    host: Arc<Host>,
    cache: Cache,
}

#[derive(Clone)]
struct Release {
    sites: Arc<Sites>,
    cell: CellId,
    workload: Workload,
    root: Hash,
}

impl Sites {
    pub(super) fn new(host: Arc<Host>) -> Self {
        host.provide(Capabilities::SITE);
        Self { host, cache: Cache::new(SITE_CACHE_BYTES_MAX) }
    }
}

#[async_trait]
impl Driver for Sites {
    async fn prepare(
        self: Arc<Self>,
        app: &Arc<Description>,
        start: &Start,
        _: Option<&dyn Running>,
        _: bool,
    ) -> Result<Box<dyn Prepared>, Failed> {
        let root = self.host.trees.tree(start.tenant, &start.workload).await?.root();
        Ok(Box::new(Release { sites: self, cell: app.cell, workload: start.workload.clone(), root }))
    }
}

#[async_trait]
impl Prepared for Release {
    async fn start(&mut self) -> Result<Arc<dyn Running>, Failed> {
        let (store, cache, release) = (self.sites.host.trees.store.clone(), self.sites.cache.clone(), self.clone());
        let site = blocking(move || Site::open(store, release.root, cache)).await.map_err(Failed::host)?;
        Ok(Arc::new(site.on_damage(move || release.clone().repair())))
    }
}

impl Release {
    async fn repair(self) {
        let host = &self.sites.host;
        if let Some(app) = host.apps.get(self.cell).await {
            host.trees.bring(&app, &self.workload).await;
        }
    }
}

impl Running for Site {
    fn serve(&self, request: Request<Body>, _: RequestContext) -> Served<'_> {
        Box::pin(async { Ok(Self::serve(self, &request.into_parts().0).await) })
    }
}
