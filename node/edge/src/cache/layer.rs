//! The cache's place in the edge: after admission, and in front of the choice of an instance.
//!
//! Only an app's members and its remote caches store its pages. Any other edge sends reads to one of the voters, and
//! prefers one without an instance, so that no single node's loss takes both the instance and the pages.

use std::{sync::Arc, time::Duration};

use bocage_protocol::{
    id::{CellId, InstanceId},
    refusal::{Code, Refusal},
    route::{AppRoute, Target},
};
use bocage_task::lock;
use futures::future::BoxFuture;
use http::{Method, Request, Response, request::Parts};
use http_body::Body as _;

use super::{AppCache, Origin, status::Outcome};
use crate::{
    Body, Entry,
    entry::{Admitted, Tried, copy_of, misdirected},
    headers, problem,
    tls::Secured,
};

/// In place of an instance's number, it means the node's cache of the app.
pub(crate) const CACHED: u64 = u64::MAX - 1;

/// An app's instances, as one edge reaches them.
struct Instances {
    entry: Arc<Entry>,
    host: String,
    route: Arc<AppRoute>,
    is_remote: bool,
}

impl Origin for Instances {
    fn fetch(self: Arc<Self>, mut request: Parts) -> BoxFuture<'static, Response<Body>> {
        Box::pin(async move {
            if self.is_remote && self.entry.is_cut_off_from(&self.route) {
                return cut_off(&self.route);
            }
            let trace = headers::trace(&mut request.headers);
            let admitted = Admitted { host: &self.host, parts: &request, trace, upgrade: None, is_resolved: false };
            self.entry.deliver(admitted, Body::default()).await
        })
    }

    fn is_reachable(&self) -> bool {
        self.route.targets.iter().any(|target| target.up)
    }
}

impl Entry {
    /// Answers a request for an app that has a cache.
    pub(crate) async fn through_cache(
        &self,
        route: &Arc<AppRoute>,
        admitted: Admitted<'_>,
        body: Body,
        began: std::time::Instant,
    ) -> Response<Body> {
        if self.denylist.borrow().covers(route) {
            return crate::denylist::response();
        }
        if admitted.parts.extensions.get().is_some_and(|Secured(cell)| *cell != route.cell) {
            return misdirected(admitted.host);
        }
        match self.cache_of(route) {
            Some(cache) => self.use_cache(&cache, route, admitted, body, began).await,
            None => Box::pin(self.divert(route, admitted, body)).await,
        }
    }

    /// Answers a read that another edge has sent to this node's cache. `None` sends it to the next voter.
    pub(crate) async fn answer_diverted(&self, cell: CellId, mut parts: Parts) -> Option<Response<Body>> {
        let host = parts.uri.host()?.trim_end_matches('.').to_ascii_lowercase();
        let route = self.known(&host).filter(|route| route.cell == cell && !self.denylist.borrow().covers(route))?;
        let cache = self.cache_of(&route).filter(|_| matches!(parts.method, Method::GET | Method::HEAD))?;
        // Edges change voters when the instance moves, and another may still have the page.
        if !route.targets.iter().any(|target| target.up) && !cache.can_stand_in(&parts) {
            return None;
        }
        let trace = headers::trace(&mut parts.headers);
        let admitted = Admitted { host: &host, parts: &parts, trace, upgrade: None, is_resolved: true };
        Some(self.use_cache(&cache, &route, admitted, Body::default(), std::time::Instant::now()).await)
    }

    /// The route and the daemon learn of a purge separately. The first to do so takes the pages out of use.
    fn cache_of(&self, route: &AppRoute) -> Option<Arc<AppCache>> {
        self.caches.get(route.cell).filter(|cache| route.http.cache_generation == Some(cache.generation))
    }

    async fn use_cache(
        &self,
        cache: &Arc<AppCache>,
        route: &Arc<AppRoute>,
        admitted: Admitted<'_>,
        body: Body,
        began: std::time::Instant,
    ) -> Response<Body> {
        let (parts, has_body) = (admitted.parts, !body.is_end_stream() || admitted.upgrade.is_some());
        let (mut response, outcome) = match cache.rules.admit(parts, has_body) {
            Ok(key) if let Some(response) = cache.hit(&key, parts) => (response, Outcome::Hit),
            Ok(key) => {
                let Some(entry) = self.shared() else { return Box::pin(self.deliver(admitted, body)).await };
                let (host, is_remote) = (admitted.host.to_owned(), cache.remote().is_some());
                let origin = Arc::new(Instances { entry, host, route: route.clone(), is_remote });
                Box::pin(cache.answer(&key, parts, origin)).await
            }
            Err(bypass) => (Box::pin(self.bypass(cache, route, admitted, body)).await, Outcome::Bypassed(bypass)),
        };
        outcome.note(&cache.shared, &mut response);
        if !outcome.is_from_cache() {
            return response;
        }
        let response = cache.shared.accounts.served(copy_of(parts, Body::default()), response, began).await;
        response.map(|body| self.guard(body, route.clone()))
    }

    async fn bypass(&self, cache: &AppCache, route: &AppRoute, admitted: Admitted<'_>, body: Body) -> Response<Body> {
        if cache.remote().is_some() && self.is_cut_off_from(route) {
            return cut_off(route);
        }
        let parts = admitted.parts;
        let response = self.deliver(admitted, body).await;
        if !parts.method.is_safe() && response.status().as_u16() < 400 {
            lock(&cache.store).invalidate(&cache.rules.key(&parts.uri));
        }
        response
    }

    async fn divert(&self, route: &Arc<AppRoute>, admitted: Admitted<'_>, body: Body) -> Response<Body> {
        let parts = admitted.parts;
        let is_read = matches!(parts.method, Method::GET | Method::HEAD) && body.is_end_stream();
        let is_diverted = is_read && admitted.upgrade.is_none() && !route.voters.contains(&self.me);
        let mut voters: Vec<_> = route.voters.iter().copied().filter(|_| is_diverted).collect();
        voters.sort_by_key(|voter| route.targets.iter().any(|target| target.node == *voter));
        for node in voters.into_iter().filter(|voter| self.forwarder.is_linked(*voter)) {
            let instance = InstanceId { cell: route.cell, number: CACHED };
            let target = Target { instance, generation: 0, node, local: false, up: true, round_trip: Duration::ZERO };
            let request: Request<Body> = copy_of(parts, Body::default());
            if let Tried::Answered(response) = self.forwarder.send(&target, request, route.http.idle_timeout).await {
                return response.map(|body| self.guard(body, route.clone()));
            }
        }
        self.deliver(admitted, body).await
    }

    fn is_cut_off_from(&self, route: &AppRoute) -> bool {
        let mut nodes = route.voters.iter().copied().chain(route.targets.iter().map(|target| target.node));
        !nodes.any(|node| node == self.me || self.forwarder.is_linked(node))
    }
}

/// Holding the request would not help, because a partition lasts minutes or hours.
fn cut_off(route: &AppRoute) -> Response<Body> {
    let detail = format!(
        "{} cannot be reached from this country at the moment, so only its cached public pages are available",
        route.app
    );
    problem(&Refusal::definite(Code::Unreachable, detail))
}
