//! Keeps a group's tiers reachable while its main app fails over or restarts.
//!
//! The main app's instance usually forwards their requests. Without it, any voter applies the routes and does that.
//! A sticky route always goes this way, because only here can a request choose the tier's instance.

use std::{
    io,
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
    time::Instant,
};

use bocage_edge::{
    PeerStream, STANDBY, Upstream,
    internal::{Visit, Wish},
    routes,
};
use bocage_protocol::{
    birth::host_of,
    id::InstanceId,
    network::{Endpoint, Link, Network, Route},
    route::Target,
};
use futures::FutureExt as _;
use http::{Request, Response};

use super::Connections;
use crate::{
    instances::driver::Served,
    runtime::{Body, RequestContext, RunError, Runtime},
    traffic::Exchange,
};

/// Between the proxy and the connection to a tier.
const BUFFER_BYTES: usize = 64 << 10;

/// What the edge calls on this node.
pub(crate) struct Front {
    connections: Arc<Connections>,
    /// It connects to nothing. All requests that are forwarded here share its limits.
    limits: Upstream,
}

impl Runtime for Front {
    fn serve(&self, instance: InstanceId, request: Request<Body>, context: RequestContext) -> Served<'_> {
        let instances = &self.connections.instances;
        if instances.is_serving(instance) {
            return instances.serve(instance, request, context);
        }
        Box::pin(self.serve_without_instance(instance, request, context))
    }

    fn waiting_for_state(&self, instance: InstanceId) -> usize {
        self.connections.instances.waiting_for_state(instance)
    }
}

impl Front {
    pub(crate) fn new(connections: Arc<Connections>) -> Self {
        let nowhere = || std::future::ready(Err::<Box<dyn PeerStream>, _>(io::ErrorKind::NotConnected.into())).boxed();
        Self { connections, limits: Upstream::over(nowhere, false, false) }
    }

    async fn serve_without_instance(
        &self,
        instance: InstanceId,
        request: Request<Body>,
        context: RequestContext,
    ) -> Result<Response<Body>, RunError> {
        let (Connections { host, instances, zone, .. }, began) = (&*self.connections, Instant::now());
        let app = host.apps.get(instance.cell).await.filter(|app| {
            let is_refused = host.denylist.borrow().cells.contains(&app.cell);
            app.removed.is_none() && app.policy.scale.max > 0 && !is_refused
        });
        let Network { routes, links, .. } = app.as_ref().map(|app| Network::of(&app.env)).unwrap_or_default();
        // Applying a route changes the request, which the instance may still get.
        let mut probe = Request::new(());
        *probe.uri_mut() = request.uri().clone();
        let route = routes::apply(&routes, zone, &mut probe).ok().flatten();
        let link = route.and_then(|route| links.get(&route.to.service.as_ref()?.to_ascii_lowercase()));
        let (Some(app), Some(route), Some(link)) = (app, route, link) else {
            return instances.serve(instance, request, context).await;
        };

        let (exchange, mut request) = Exchange::begin(host.meters.of(instance.cell), request, began).await;
        routes::apply(&routes, zone, &mut request).map_err(|refusal| RunError::Malformed(refusal.detail))?;
        let caller = InstanceId { cell: app.cell, number: STANDBY };
        let result = match routes::redirect(route, &request) {
            Some(response) => Ok(response),
            None => self.connections.forward(caller, route, link, &self.limits, request).await,
        };
        instances.traffic.observe(instance.cell, began, &result);
        exchange.end(result).await
    }
}

impl Connections {
    /// For a new visitor. By load, all who arrive while the tier is idle would stay with its nearest instance.
    fn next_in_turn(&self, host: &str) -> Option<Wish> {
        let table = self.host.apps.node.table();
        let route = table.route(host)?;
        let at_home = |target: &&Target| target.up && !route.remote.contains(&target.instance.number);
        let targets: Vec<_> = route.targets.iter().filter(at_home).collect();
        let turn = self.sticky_turns.fetch_add(1, Relaxed).checked_rem(targets.len())?;
        Some(targets[turn].instance.into())
    }

    /// Sends a request that has taken `route` to a tier, on a connection of its own. It counts against `limits`.
    pub(crate) async fn forward(
        self: &Arc<Self>,
        caller: InstanceId,
        route: &Route,
        link: &Link,
        limits: &Upstream,
        request: Request<Body>,
    ) -> Result<Response<Body>, RunError> {
        let (visit, answerer) = (route.sticky.then(|| Visit::of(&request)), Arc::new(OnceLock::new()));
        let to = Endpoint::new(Some(link.service.clone()), route.to.port);
        let captured = (self.clone(), link.app.clone(), to, answerer.clone());
        let connect = move || {
            let (connections, tier, to, answerer) = captured.clone();
            async move {
                let app = connections.host.apps.get(caller.cell).await.ok_or(io::ErrorKind::NotConnected)?;
                let host = host_of(&tier, app.tenant, &connections.zone);
                let wish = visit.and_then(|visit| visit.wish.or_else(|| connections.next_in_turn(&host)));
                let calling = connections.call(app.tenant, &app.app, caller, &tier, to, wish);
                let carried = calling.await.map_err(io::Error::other)?;
                answerer.get_or_init(|| carried.instance());
                let (outer, inner) = tokio::io::duplex(BUFFER_BYTES);
                tokio::spawn(carried.carry(inner));
                Ok(outer)
            }
            .boxed()
        };
        let mut upstream = Upstream::over(connect, route.http2, false);
        upstream.share_limits(limits);
        let mut response = upstream.serving(request).await?;
        if let Some((visit, instance)) = visit.zip(answerer.get()) {
            visit.assign(route, *instance, &mut response);
        }
        Ok(response)
    }
}
