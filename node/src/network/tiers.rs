//! Keeps a group's tiers reachable while its main app fails over or restarts.
//!
//! The main app's instance usually forwards their requests. Without it, any voter applies the routes and does that.

use std::{io, sync::Arc, time::Instant};

use bocage_edge::{PeerStream, STANDBY, Upstream, routes};
use bocage_protocol::{
    id::InstanceId,
    network::{Endpoint, Network},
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

        let caller = InstanceId { cell: app.cell, number: STANDBY };
        let (tier, to) = (link.app.clone(), Endpoint::new(Some(link.service.clone()), route.to.port));
        let connections = self.connections.clone();
        let connect = move || {
            let (connections, app, tier, to) = (connections.clone(), app.clone(), tier.clone(), to.clone());
            async move {
                let (outer, inner) = tokio::io::duplex(BUFFER_BYTES);
                let carried =
                    connections.call(app.tenant, &app.app, caller, &tier, to).await.map_err(io::Error::other)?;
                tokio::spawn(carried.carry(inner));
                Ok(outer)
            }
            .boxed()
        };
        let mut upstream = Upstream::over(connect, route.http2, false);
        upstream.share_limits(&self.limits);
        let (exchange, mut request) = Exchange::begin(host.meters.of(instance.cell), request, began).await;
        routes::apply(&routes, zone, &mut request).map_err(|refusal| RunError::Malformed(refusal.detail))?;
        let result = match routes::redirect(route, &request) {
            Some(response) => Ok(response),
            None => upstream.serving(request).await,
        };
        instances.traffic.observe(instance.cell, began, &result);
        exchange.end(result).await
    }
}
