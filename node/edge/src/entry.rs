//! A request from outside: find out whom it is for, do what the route table decides, until there is an answer.
use std::{
    net::IpAddr,
    sync::{Arc, OnceLock, Weak},
    time::{Duration, Instant},
};

use bocage_node_core::{
    handle::{Ask, NodeHandle},
    runtime::{Activity, Runtime},
};
use bocage_protocol::{
    command::Command,
    id::{InstanceId, NodeId, TraceId},
    refusal::{Code, Refusal},
    route::{AppRoute, Attempt, Decision, RequestFacts, Table, Target},
};
use http::{Request, Response, StatusCode, request::Parts, uri::Scheme};
use hyper::body::{Body as _, Incoming};
use prometheus_client::registry::Registry;
use tokio::sync::Semaphore;

use super::{error_page, problem::body_interrupted};
use crate::{
    Directed, Limiter, Peers, Portal, Storage, TrustedProxy,
    admission::{self, Visitor},
    body::{self, Body, KEPT_BYTES_MAX, Keeping, Replay},
    cache::Caches,
    forward::Forwarder,
    frontend::{self, Frontend},
    headers,
    load::Load,
    local,
    metrics::Metrics,
    problem::{problem, with_status},
    standby::{self, STANDBY},
    sticky::Wish,
    tls::Secured,
    upload::Upload,
    websocket,
    woken::next_turn,
};

/// A hostname is resolved to its app within this, or the request fails.
const RESOLVE_MAX: Duration = Duration::from_secs(5);

/// Where clients' requests come in.
pub struct Entry {
    pub(super) me: NodeId,
    name: headers::NodeName,
    node: NodeHandle,
    pub(super) forwarder: Forwarder,
    runtime: Arc<dyn Runtime>,
    /// Memory for bodies that are kept for a repetition.
    kept: Arc<Semaphore>,
    load: Load,
    limiter: Limiter,
    trusted: Vec<TrustedProxy>,
    pub(super) denylist: tokio::sync::watch::Sender<crate::Denylist>,
    pub(super) frontend: Option<Arc<dyn Frontend>>,
    portals: Vec<Arc<dyn Portal>>,
    storage: Option<Box<dyn Storage>>,
    metrics: Option<Metrics>,
    pub(super) caches: Arc<Caches>,
    /// Fills of a cache outlive their requests.
    this: OnceLock<Weak<Self>>,
}

/// A request that has passed admission, without its body.
pub(super) struct Admitted<'a> {
    pub(super) host: &'a str,
    pub(super) parts: &'a Parts,
    pub(super) trace: TraceId,
    pub(super) upgrade: Option<hyper::upgrade::OnUpgrade>,
    /// The machine has just been asked for its route.
    pub(super) is_resolved: bool,
}

/// What became of one attempt.
pub(super) enum Tried {
    Answered(Response<Body>),
    /// The instance did not answer. `perhaps_done`: the guest may have seen the request.
    Failed {
        perhaps_done: bool,
        why: Response<Body>,
    },
}

impl Entry {
    /// An entry on node `me`.
    #[must_use]
    pub fn new(me: NodeId, node: NodeHandle, mesh: impl Peers, runtime: Arc<impl Runtime>) -> Self {
        let kept = Arc::new(Semaphore::new(KEPT_BYTES_MAX));
        Self {
            me,
            name: me.into(),
            node,
            forwarder: Forwarder::new(mesh),
            runtime,
            kept,
            load: Load::default(),
            limiter: Limiter::default(),
            trusted: Vec::new(),
            denylist: tokio::sync::watch::Sender::default(),
            frontend: None,
            portals: Vec::new(),
            storage: None,
            metrics: None,
            caches: Arc::default(),
            this: OnceLock::new(),
        }
    }

    /// Accepts the client's address and scheme from these proxies.
    #[must_use]
    pub fn trusting(self, trusted: Vec<TrustedProxy>) -> Self {
        Self { trusted, ..self }
    }

    #[must_use]
    pub fn with_limiter(self, limiter: Limiter) -> Self {
        Self { limiter, ..self }
    }

    /// Refuses the apps on this list.
    #[must_use]
    pub fn denying(self, denylist: tokio::sync::watch::Sender<crate::Denylist>) -> Self {
        Self { denylist, ..self }
    }

    /// Enables TLS, ACME challenges and redirects.
    #[must_use]
    pub fn with_frontend(self, frontend: Arc<dyn Frontend>) -> Self {
        Self { frontend: Some(frontend), ..self }
    }

    #[must_use]
    pub fn with_metrics(self, registry: &mut Registry) -> Self {
        Self { metrics: Some(Metrics::register(registry)), ..self }
    }

    /// Lets the daemon answer for a hostname of its own.
    #[must_use]
    pub fn with_portal(mut self, portal: Option<Arc<dyn Portal>>) -> Self {
        self.portals.extend(portal);
        self
    }

    pub(super) fn portal_at(&self, host: &str) -> Option<&dyn Portal> {
        self.portals.iter().map(Arc::as_ref).find(|portal| portal.hostname() == host)
    }

    /// Enables S3 at the edge's own address.
    #[must_use]
    pub fn with_storage(self, storage: impl Storage + 'static) -> Self {
        Self { storage: Some(Box::new(storage)), ..self }
    }

    /// The apps' caches, which it starts to use. For Bocage's own crates.
    #[doc(hidden)]
    #[must_use]
    pub fn caches(self: &Arc<Self>) -> Arc<Caches> {
        self.this.get_or_init(|| Arc::downgrade(self));
        self.caches.clone()
    }

    pub(super) fn shared(&self) -> Option<Arc<Self>> {
        self.this.get()?.upgrade()
    }

    /// Answers one request.
    pub async fn answer(&self, request: Request<Incoming>, client: IpAddr) -> Response<Body> {
        self.answer_visitor(request, &Visitor::new(client)).await
    }

    pub(super) async fn answer_visitor(&self, request: Request<Incoming>, visitor: &Visitor) -> Response<Body> {
        let (method, version) = (request.method().clone(), request.version());
        let began = Instant::now();
        let request = request
            .map(|body| if body.is_end_stream() { Body::default() } else { Body::new(Upload::new(body, version)) });
        let is_browser = error_page::is_wanted(request.headers());
        let mut response = match self.storage.as_deref().filter(|storage| storage.recognises(&request)) {
            Some(storage) => {
                Box::pin(crate::storage::answer(storage, request, |request| {
                    Box::pin(self.route(request, visitor, began, true))
                }))
                .await
            }
            None => self.route(request, visitor, began, false).await,
        };
        if error_page::take_mark(&mut response) && is_browser {
            response = Box::pin(error_page::of(response)).await;
        }
        if let Some(metrics) = &self.metrics {
            metrics.observe(response.status(), began.elapsed());
        }
        next_turn().await;
        body::for_method(&method, response)
    }

    async fn route(&self, request: Request<Body>, visitor: &Visitor, began: Instant, is_s3: bool) -> Response<Body> {
        let (mut parts, body) = request.into_parts();
        let upgrade = websocket::requested(&mut parts);
        let (host, client) = match admission::admit(&mut parts, visitor, &self.trusted) {
            Ok(admitted) => admitted,
            Err(rejected) => return rejected.response(),
        };
        let host = &*host.name;
        if let Some(refusal) = self.limiter.refuse(client, began) {
            return refusal;
        }
        if let Some(hairpin) = parts.extensions.get::<crate::Hairpin>()
            && let Some(refusal) = Box::pin(hairpin.refuse(self, host, is_s3)).await
        {
            return refusal;
        }
        let request = Request::from_parts(parts, body);
        if let Some(portal) = self.portal_at(host).filter(|portal| portal.takes(&request)) {
            return portal.answer(request).await;
        }
        let mut table = self.node.table();
        let mut known = route_in(&table, host);
        let remote = if known.is_none() { self.caches.remote_route(host) } else { None };
        known = known.or(remote.as_ref());
        let directed = match self.storage.as_deref().filter(|_| is_s3 || known.is_none()) {
            Some(storage) => storage.direct(host, request).await,
            None => Directed::Route(None, request),
        };
        let (bucket, (mut parts, body)) = match directed {
            Directed::Route(bucket, request) => (bucket.filter(|bucket| *bucket != host), request.into_parts()),
            Directed::Answered(response) => return response,
        };
        // A redirect to another hostname would break the request's signature.
        let (may_redirect, host) = (bucket.is_none(), bucket.as_deref().unwrap_or(host));
        if bucket.is_some() {
            known = route_in(&table, host);
        }
        let trace = headers::trace(&mut parts.headers);
        // Resolved before the body is read, because the route says how long to wait for it.
        let is_resolved = known.is_none();
        if is_resolved {
            if let Err(refusal) = self.resolve(host, trace, RESOLVE_MAX).await {
                return problem(&refusal);
            }
            table = self.node.table();
            known = route_in(&table, host);
        }
        if may_redirect
            && parts.uri.scheme() == Some(&Scheme::HTTP)
            && let Some((frontend, route)) = self.frontend.as_deref().zip(known)
            && !self.denylist.borrow().covers(route)
            && let Some(response) = frontend::intercept(frontend, route, host, &parts).await
        {
            return response;
        }
        let admitted = Admitted { host, parts: &parts, trace, upgrade, is_resolved };
        match known.filter(|route| route.http.cache_generation.is_some()) {
            Some(route) => Box::pin(self.through_cache(route, admitted, body, began)).await,
            None => self.deliver_by(table.clone(), known.cloned(), admitted, body).await,
        }
    }

    pub(super) async fn deliver(&self, admitted: Admitted<'_>, body: Body) -> Response<Body> {
        let table = self.node.table();
        let known = route_in(&table, admitted.host).cloned();
        self.deliver_by(table, known, admitted, body).await
    }

    /// Does what the route table decides, until there is a response. `known` is the request's route in `table`.
    async fn deliver_by(
        &self,
        mut table: Arc<Table>,
        mut known: Option<Arc<AppRoute>>,
        Admitted { host, parts, trace, upgrade, is_resolved }: Admitted<'_>,
        body: Body,
    ) -> Response<Body> {
        let policy = |route: Option<&Arc<AppRoute>>| route.map(|route| route.http).unwrap_or_default();
        let mut attempt = Attempt { resolved: is_resolved, ..Attempt::default() };
        let upload = Activity::new(policy(known.as_ref()).idle_timeout);
        let mut body = match Replay::within(&upload, body, &self.kept).await {
            Some(Ok(body)) => body,
            Some(Err(_)) => return body_interrupted(),
            None => {
                return with_status(
                    StatusCode::REQUEST_TIMEOUT,
                    &Refusal::definite(Code::Timeout, "the request body stalled"),
                );
            }
        };
        let is_keyed = || parts.headers.contains_key(headers::IDEMPOTENCY_KEY);

        let started = Instant::now();
        let mut last: Option<Response<Body>> = None;
        let (mut is_overloaded, mut may_try_standby) = (false, true);
        next_turn().await;
        loop {
            let newest = self.node.table();
            if !Arc::ptr_eq(&newest, &table) {
                table = newest;
                known = route_in(&table, host).cloned();
            }
            let known = known.as_ref();
            if known.is_some_and(|route| self.denylist.borrow().covers(route)) {
                return crate::denylist::response();
            }
            let http = policy(known);
            let repeatable = parts.method.is_idempotent() || (http.retry_keyed && is_keyed());
            let facts = RequestFacts { host, repeatable: repeatable && body.can_repeat(), waited: started.elapsed() };
            let mut decision = table.decide_by_load(&facts, &attempt, |instance| self.busy_requests(instance));
            if known.is_some_and(|route| route.targets.len() > 1)
                && let Some(wish) = Wish::of(&parts.headers)
            {
                decision = wish.apply(decision, &table, &attempt);
            }
            // If the standby declines, the request must still be whole.
            if matches!(decision, Decision::Hold { .. } | Decision::Refresh)
                && !is_overloaded
                && body.can_repeat()
                && std::mem::take(&mut may_try_standby)
                && let Some(target) =
                    known.and_then(|route| standby::choose(route, self.me, |it| self.forwarder.is_linked(it)))
            {
                decision = Decision::Go(target);
            }
            attempt.follows(&decision);
            match decision {
                // A connection carries only the requests of the app whose key protects it.
                Decision::Go(target)
                    if parts.extensions.get().is_some_and(|Secured(cell)| *cell != target.instance.cell) =>
                {
                    return last.unwrap_or_else(|| misdirected(host));
                }
                Decision::Go(target) => {
                    let Some(sent) = body.take() else {
                        let detail = "the instance failed, and the request was too large to retry on another";
                        return last.unwrap_or_else(|| problem(&Refusal::indefinite(Code::Unreachable, detail)));
                    };
                    let in_flight = self.load.begin(target.instance);
                    let mut request = copy_of(parts, sent);
                    let to_app = upgrade.as_ref().map(|_| websocket::offer(&mut request));
                    match self.attempt(request.map(|body| upload.watch(body)), &target, trace, http.idle_timeout).await
                    {
                        Tried::Answered(response) => {
                            let response = response.map(|body| {
                                if body::is_short(&body) {
                                    body
                                } else {
                                    self.guard(
                                        Body::new(Keeping::new(body, in_flight)),
                                        known.cloned().unwrap_or_default(),
                                    )
                                }
                            });
                            return match upgrade.zip(to_app) {
                                Some((client, to_app)) => websocket::switch(response, client, to_app, upload),
                                None => response,
                            };
                        }
                        Tried::Failed { perhaps_done: false, .. } if target.instance.number == STANDBY => {}
                        Tried::Failed { perhaps_done, mut why } => {
                            is_overloaded |= why.headers_mut().remove(headers::BUSY).is_some();
                            attempt.tried.push(target.instance);
                            // That a later instance has not done it says nothing of an earlier one.
                            if perhaps_done || !attempt.perhaps_done {
                                last = Some(why);
                            }
                            attempt.perhaps_done |= perhaps_done;
                        }
                    }
                }
                Decision::Resolve => {
                    if let Err(refusal) = self.resolve(host, trace, RESOLVE_MAX).await {
                        return problem(&attempt.ends_with(refusal));
                    }
                }
                // Holding would only add a second queue, without a limit, in front of the instance's own.
                Decision::Hold { .. } | Decision::Refresh if is_overloaded && let Some(why) = last.take() => {
                    return why;
                }
                Decision::Refresh => {
                    let _ = self.resolve(host, trace, Duration::from_millis(100)).await;
                }
                Decision::Hold { at_most, .. } => {
                    let mut tables = self.node.table_changed();
                    let _ =
                        Box::pin(tokio::time::timeout(at_most, tables.wait_for(|it| !Arc::ptr_eq(it, &table)))).await;
                }
                Decision::Refuse(refusal) => return last.unwrap_or_else(|| problem(&refusal)),
            }
        }
    }

    /// A request that waits for its app's leader would wait as long at any other instance.
    fn busy_requests(&self, instance: InstanceId) -> usize {
        match self.load.of(instance) {
            0 => 0,
            in_flight => in_flight.saturating_sub(self.runtime.waiting_for_state(instance)),
        }
    }

    pub(super) fn guard(&self, body: Body, route: Arc<AppRoute>) -> Body {
        crate::Denylist::guard(&self.denylist, body, move |list| list.covers(&route))
    }

    pub(super) async fn find(&self, host: &str) -> Option<Arc<AppRoute>> {
        if let Some(route) = self.known(host).or_else(|| self.caches.remote_route(host)) {
            return Some(route);
        }
        self.resolve(host, TraceId::default(), RESOLVE_MAX).await.ok()?;
        self.known(host)
    }

    pub(super) fn known(&self, host: &str) -> Option<Arc<AppRoute>> {
        route_in(&self.node.table(), host).cloned()
    }

    async fn resolve(&self, host: &str, trace: TraceId, within: Duration) -> Result<(), Refusal> {
        // Boxed like the other rare steps, because every request copies the future of `route` several times.
        let asked =
            Box::pin(self.node.ask(Ask { trace, ..Ask::within(within) }, Command::Resolve { host: host.to_owned() }));
        match asked.await {
            // The node is overloaded, which is 503 for a visitor and not 429.
            Err(refusal) if refusal.code == Code::Full => Err(Refusal { code: Code::Unreachable, ..refusal }),
            result => result.map(drop),
        }
    }

    async fn attempt(&self, request: Request<Body>, target: &Target, trace: TraceId, idle: Duration) -> Tried {
        if !target.local {
            return Box::pin(self.forwarder.send(target, request, idle)).await;
        }
        match local::serve(&self.name, &*self.runtime, target.instance, request, trace, idle).await {
            Ok(response) => Tried::Answered(response),
            Err(error) => match local::declined(&error) {
                Some(why) => Tried::Failed { perhaps_done: false, why },
                // A guest that fails by itself would fail elsewhere too.
                None => Tried::Answered(local::failure(&error)),
            },
        }
    }
}

fn route_in<'a>(table: &'a Table, host: &str) -> Option<&'a Arc<AppRoute>> {
    table.of_cell(table.route(host)?.cell)
}

pub(super) fn misdirected(host: &str) -> Response<Body> {
    let refusal = Refusal::definite(Code::Invalid, format!("this TLS connection is not for {host}"));
    with_status(StatusCode::MISDIRECTED_REQUEST, &refusal)
}

pub(super) fn copy_of(parts: &Parts, body: Body) -> Request<Body> {
    let mut request = Request::new(body);
    *request.method_mut() = parts.method.clone();
    *request.uri_mut() = parts.uri.clone();
    *request.headers_mut() = parts.headers.clone();
    request
}
