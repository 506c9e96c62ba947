//! The ports of one pod that the internet reaches, and which of them accept no connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use bocage_container::{Client, Direct, ErrorKind};
use bocage_edge::{Upstream, internal::Visit, problem, routes};
use bocage_protocol::{
    cell::rollout::{Severity, Trouble},
    id::InstanceId,
    network::{Endpoint, Link, Network, Route, TcpPort},
    refusal::{Code, Refusal},
};
use bocage_task::lock;
use bocage_workload::Ingress;
use futures::{FutureExt as _, future::join_all};
use http::{Request, Response};
use tokio::{
    net::TcpStream,
    sync::OwnedSemaphorePermit,
    time::{sleep, timeout},
};

use crate::{
    instances::driver::Served,
    network::Connections,
    runtime::{Body, RunError},
};

/// How long a new pod's routes and TCP ports may take to open. It then serves without them.
const OPENING_MAX: Duration = Duration::from_secs(20);
const OPENING_POLL: Duration = Duration::from_millis(100);
const IDLE_POLL: Duration = Duration::from_millis(10);
const PROBE_EVERY: Duration = Duration::from_secs(5);

/// An HTTP port, and whether it gets only HTTP/2.
type Target = (Endpoint, bool);

pub(crate) struct Exposure {
    zone: String,
    routes: Vec<Route>,
    ingress: Option<Target>,
    upstreams: BTreeMap<Target, Upstream>,
    counters: BTreeMap<Target, Counters>,
    /// Of the last release that this pod satisfied.
    tcp: Mutex<Vec<TcpPort>>,
    dialler: Arc<Dialler>,
    sticky: Sticky,
}

/// What sticky routes need.
pub(super) struct Sticky {
    pub(super) instance: InstanceId,
    pub(super) links: BTreeMap<String, Link>,
    pub(super) connections: Arc<Connections>,
}

/// Since they were last taken.
#[derive(Default)]
struct Counters {
    requests: AtomicU64,
    errors: AtomicU64,
}

struct Dialler {
    runner: Client,
    pod: String,
    direct: Direct,
    links: BTreeSet<String>,
    /// Whether each port accepted its last connection.
    accepted: Mutex<BTreeMap<Endpoint, bool>>,
}

impl Exposure {
    pub(super) fn new(
        runner: Client,
        pod: String,
        zone: String,
        ingress: Option<Ingress>,
        network: Network,
        sticky: Sticky,
    ) -> Arc<Self> {
        let Network { routes, tcp, links, .. } = network;
        let direct = Direct::new(runner.clone(), pod.clone());
        let dialler =
            Arc::new(Dialler { runner, pod, direct, links: links.into_keys().collect(), accepted: Mutex::default() });
        let ingress = ingress.map(|it| (Endpoint::new(Some(it.service), it.port), it.http2));
        let mut upstreams = BTreeMap::new();
        for target in routes.iter().map(target_of).chain(ingress.clone()) {
            let mut upstream = dialler.clone().upstream(target.clone());
            if let Some(first) = upstreams.values().next() {
                upstream.share_limits(first);
            }
            upstreams.insert(target, upstream);
        }
        let counters = upstreams.keys().map(|target| (target.clone(), Counters::default())).collect();
        Arc::new(Self { zone, routes, ingress, upstreams, counters, tcp: tcp.into(), dialler, sticky })
    }

    pub(super) fn serve(&self, mut request: Request<Body>) -> Served<'_> {
        let refusal = match routes::apply(&self.routes, &self.zone, &mut request) {
            Ok(Some(route)) if let Some(response) = routes::redirect(route, &request) => {
                return Box::pin(async move { Ok(response) });
            }
            Ok(Some(route)) if route.sticky => {
                return self.counters[&target_of(route)].counting(Box::pin(self.serve_sticky(route, request)));
            }
            Ok(route) => match route.map(target_of).as_ref().or(self.ingress.as_ref()) {
                Some(target) => return self.counters[target].counting(self.upstreams[target].serving(request)),
                None if self.routes.is_empty() => Refusal::definite(Code::NotFound, "this app has no public port"),
                None => Refusal::definite(Code::NotFound, "this app has no route for that hostname and path"),
            },
            Err(refusal) => refusal,
        };
        Box::pin(async move { Ok(problem(&refusal)) })
    }

    async fn serve_sticky(&self, route: &Route, request: Request<Body>) -> Result<Response<Body>, RunError> {
        let (Sticky { instance, links, connections }, upstream) = (&self.sticky, &self.upstreams[&target_of(route)]);
        if let Some(link) = route.to.service.as_ref().and_then(|name| links.get(&name.to_ascii_lowercase())) {
            return connections.forward(*instance, route, link, upstream, request).await;
        }
        let visit = Visit::of(&request);
        let mut response = upstream.serving(request).await?;
        visit.assign(route, *instance, &mut response);
        Ok(response)
    }

    /// The requests and errors of each service since the last call.
    pub(crate) fn take_counts(&self) -> impl Iterator<Item = (&String, u64, u64)> {
        self.counters.iter().filter_map(|((to, _), Counters { requests, errors })| {
            Some((to.service.as_ref()?, requests.swap(0, Relaxed), errors.swap(0, Relaxed)))
        })
    }

    pub(super) fn tcp(&self) -> Vec<TcpPort> {
        lock(&self.tcp).clone()
    }

    pub(super) async fn set_tcp(&self, tcp: Vec<TcpPort>) {
        *lock(&self.tcp) = tcp;
        self.probe().await;
    }

    pub(super) async fn dial(&self, to: &Endpoint) -> io::Result<TcpStream> {
        self.dialler.dial(to).await
    }

    /// Makes a drain wait for a connection, if it is to an HTTP port.
    pub(super) fn occupy(&self, port: u16) -> Option<OwnedSemaphorePermit> {
        self.upstreams.iter().find(|((to, _), _)| to.port == port)?.1.occupy()
    }

    pub(super) async fn drain(&self, within: Duration) {
        join_all(self.upstreams.values().map(|it| it.drain(within)).collect::<Vec<_>>()).await;
    }

    pub(super) async fn idle(&self) {
        while self.upstreams.values().any(Upstream::is_busy) {
            sleep(IDLE_POLL).await;
        }
    }

    /// Fails the requests that wait for the runner or for the volumes' lease.
    pub(super) fn disconnect(&self) {
        self.dialler.direct.close();
    }

    /// The runner waits only for the default port.
    pub(super) async fn until_open(&self) {
        let opening = async {
            self.probe().await;
            while !self.closed().is_empty() {
                sleep(OPENING_POLL).await;
                self.probe().await;
            }
        };
        let _ = timeout(OPENING_MAX, opening).await;
    }

    /// Describes a port that is closed because its service has exited, and not because it is slow.
    pub(super) async fn crash(&self) -> Option<String> {
        let closed = Some(self.closed()).filter(|it| !it.is_empty())?;
        let pod = self.dialler.runner.list().await.ok()?.into_iter().find(|it| it.pod == self.dialler.pod)?;
        pod.services.iter().find_map(|service| {
            let to = closed.iter().find(|to| to.service.as_ref().is_none_or(|name| *name == service.name))?;
            Some(format!("{to} accepts no connections: service {} {}", service.name, service.last_exit.as_ref()?))
        })
    }

    pub(crate) fn closed(&self) -> BTreeSet<Endpoint> {
        self.listed().into_iter().filter(|to| self.dialler.has_accepted(to) == Some(false)).collect()
    }

    /// An app with only TCP ports may still serve its tenant's other apps, so it is not down.
    pub(super) fn trouble(&self) -> Option<Trouble> {
        let closed = self.closed();
        let detail = format!("{} accepts no connections", closed.first()?);
        let is_down = self.ingress.is_none() && !self.routes.is_empty() && closed == self.listed();
        Some(Trouble::new(if is_down { Severity::Down } else { Severity::Degraded }, &detail))
    }

    fn listed(&self) -> BTreeSet<Endpoint> {
        self.routes.iter().map(|it| &it.to).chain(lock(&self.tcp).iter().map(|it| &it.to)).cloned().collect()
    }

    /// A TCP port that is known to be open is left alone, because SSH and SQL servers penalise empty connections.
    async fn probe(&self) {
        for to in self.listed() {
            let is_due = self.routes.iter().any(|it| it.to == to) || self.dialler.has_accepted(&to) != Some(true);
            if is_due && !self.dialler.is_link(&to) {
                let _ = timeout(PROBE_EVERY, self.dial(&to)).await;
            }
        }
    }

    pub(super) async fn keep_probing(this: Weak<Self>) {
        loop {
            sleep(PROBE_EVERY).await;
            let Some(this) = this.upgrade() else { return };
            this.probe().await;
        }
    }
}

impl Dialler {
    /// The runner follows a link to its app.
    async fn dial(&self, to: &Endpoint) -> io::Result<TcpStream> {
        self.note(to, self.runner.connect(&self.pod, to.service.as_deref(), to.port).await)
    }

    fn note<S>(&self, to: &Endpoint, result: bocage_container::Result<S>) -> io::Result<S> {
        if result.as_ref().err().is_none_or(|it| matches!(it.kind, ErrorKind::Refused | ErrorKind::App)) {
            lock(&self.accepted).insert(to.clone(), result.is_ok());
        }
        result.map_err(io::Error::other)
    }

    fn has_accepted(&self, to: &Endpoint) -> Option<bool> {
        lock(&self.accepted).get(to).copied()
    }

    fn is_link(&self, to: &Endpoint) -> bool {
        to.service.as_ref().is_some_and(|name| self.links.contains(&name.to_ascii_lowercase()))
    }

    fn upstream(self: Arc<Self>, (to, http2): Target) -> Upstream {
        let is_link = self.is_link(&to);
        let connect = move || {
            let (dialler, to) = (self.clone(), to.clone());
            async move { dialler.note(&to, dialler.direct.connect(to.service.as_deref(), to.port).await) }.boxed()
        };
        Upstream::over(connect, http2, !is_link)
    }
}

impl Counters {
    fn counting<'a>(&'a self, served: Served<'a>) -> Served<'a> {
        Box::pin(served.inspect(|result| {
            self.requests.fetch_add(1, Relaxed);
            if result.as_ref().ok().is_none_or(|response| response.status().is_server_error()) {
                self.errors.fetch_add(1, Relaxed);
            }
        }))
    }
}

fn target_of(route: &Route) -> Target {
    (route.to.clone(), route.http2)
}
