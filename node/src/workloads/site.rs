//! Static sites, served from the blob store.

use std::sync::Arc;

use async_trait::async_trait;
use bocage_blob::Hash;
use bocage_protocol::{
    capacity::Capabilities,
    cell::{Description, Workload},
    id::CellId,
    internal::cache::Settings,
    io::Start,
};
use bocage_site::{Cache, Site};
use bocage_task::blocking;
use http::{Request, header};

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
    has_lifetimes: bool,
}

/// A site whose `cache.paths` take the place of its own default, which has every use revalidate.
struct Cached(Site);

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
        let has_lifetimes = Settings::of(&start.env).is_some_and(|settings| !settings.paths.is_empty());
        Ok(Box::new(Release { sites: self, cell: app.cell, workload: start.workload.clone(), root, has_lifetimes }))
    }
}

#[async_trait]
impl Prepared for Release {
    async fn start(&mut self) -> Result<Arc<dyn Running>, Failed> {
        let (store, cache, root) = (self.sites.host.trees.store.clone(), self.sites.cache.clone(), self.root);
        let site = blocking(move || Site::open(store, root, cache)).await.map_err(Failed::host)?;
        let release = self.clone();
        let site = site.on_damage(move || release.clone().repair());
        Ok(if self.has_lifetimes { Arc::new(Cached(site)) } else { Arc::new(site) })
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

impl Running for Cached {
    fn serve(&self, request: Request<Body>, _: RequestContext) -> Served<'_> {
        Box::pin(async {
            let mut response = self.0.serve(&request.into_parts().0).await;
            // A file has no `Last-Modified`, so browsers still guess no lifetime. They would for a redirect.
            let is_file = matches!(response.status().as_u16(), 200 | 206 | 304);
            if is_file && response.headers().get(header::CACHE_CONTROL).is_some_and(|value| value == "no-cache") {
                response.headers_mut().remove(header::CACHE_CONTROL);
            }
            Ok(response)
        })
    }
}
