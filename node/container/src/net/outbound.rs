//! Accepts a pod's redirected connections and DNS queries, and repeats the allowed ones from the host.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::buckets;
use super::lease::reset_on_close;
use super::policy::Policy;
use crate::api::Context;
use crate::pod::Sandbox;
use crate::{Config, Result};

/// Open outbound connections of one pod.
const CONNECTIONS_MAX: usize = 1_024;
/// Unanswered DNS queries of one pod.
const QUERIES_MAX: usize = 128;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// A listener pauses for a millisecond after this many requests, since the runner's CPU is not charged to the pod.
const BURST: usize = 8;

pub(super) struct Gateway {
    pub(super) sandbox: Arc<Sandbox>,
    pub(super) policy: Policy,
    pub(super) resolvers: Vec<SocketAddr>,
    /// By service.
    pub(super) has_ipv6: Vec<bool>,
    connections: Arc<Semaphore>,
    queries: Arc<Semaphore>,
}

/// Serves until the pod is gone.
pub(crate) async fn start(sandbox: &Arc<Sandbox>, config: &Config) -> Result<()> {
    let mut ipv6 = Vec::new();
    for service in 0..sandbox.plan.services().len() {
        ipv6.push(link_ipv6(sandbox, config, service).await);
    }
    let gateway = Arc::new(Gateway {
        has_ipv6: ipv6.iter().map(Option::is_some).collect(),
        sandbox: sandbox.clone(),
        policy: Policy::new(&config.outbound, sandbox.plan.launch.app.outbound.as_deref())?,
        resolvers: config.resolvers.clone(),
        connections: Semaphore::new(CONNECTIONS_MAX).into(),
        queries: Semaphore::new(QUERIES_MAX).into(),
    });
    let tcp = |fd: OwnedFd| TcpListener::from_std(fd.into()).or_cannot("register a socket");
    let udp = |fd: OwnedFd| UdpSocket::from_std(fd.into()).map(Arc::new).or_cannot("register a socket");
    for (service, ipv6) in ipv6.into_iter().enumerate() {
        if let Some(listener) = ipv6 {
            sandbox.pod.spawn(gateway.clone().accept(service, tcp(listener)?));
        }
        let [redirected_tcp, redirected_udp, resolver_tcp, resolver_udp] = sandbox.holder.listeners(service).await?;
        for (listener, socket) in [(redirected_tcp, redirected_udp), (resolver_tcp, resolver_udp)] {
            sandbox.pod.spawn(gateway.clone().accept(service, tcp(listener)?));
            sandbox.pod.spawn(gateway.clone().receive(service, udp(socket)?));
        }
        for port in sandbox.hairpin_ports(service) {
            let [listener] = sandbox.holder.listen_on_loopback(service, port).await?;
            sandbox.pod.spawn(gateway.clone().accept(service, tcp(listener)?));
        }
    }
    Ok(())
}

/// A service has an IPv6 route only if it leads somewhere, because its `connect` always succeeds and so hides a failure.
async fn link_ipv6(sandbox: &Sandbox, config: &Config, service: usize) -> Option<OwnedFd> {
    if !config.outbound.enabled || sandbox.plan.services()[service].internal || !super::routes::has_ipv6() {
        return None;
    }
    let report = |error| sandbox.pod.log.output(service, true, format!("bocage: there is no outbound IPv6: {error}"));
    sandbox.holder.link_ipv6(service).await.map(|[listener]| listener).map_err(report).ok()
}

async fn pace(turn: usize) {
    if turn == 0 {
        sleep(Duration::from_millis(1)).await;
    }
}

impl Gateway {
    async fn accept(self: Arc<Self>, service: usize, listener: TcpListener) {
        for turn in (0..BURST).cycle() {
            pace(turn).await;
            let (stream, _) = bocage_task::accept(|| listener.accept()).await;
            let Ok(permit) = self.connections.clone().try_acquire_owned() else {
                reset_on_close(&stream, true);
                self.report(service, &format!("outbound connection refused: {CONNECTIONS_MAX} are already open"));
                continue;
            };
            let gateway = self.clone();
            self.sandbox.pod.spawn(async move {
                gateway.serve(service, stream).await;
                drop(permit);
            });
        }
    }

    async fn receive(self: Arc<Self>, service: usize, socket: Arc<UdpSocket>) {
        let mut buffer = [0; 1_500];
        for turn in (0..BURST).cycle() {
            pace(turn).await;
            let Ok((length, client)) = socket.recv_from(&mut buffer).await else { continue };
            let permit = self.queries.clone().acquire_owned().await;
            let (gateway, socket, query) = (self.clone(), socket.clone(), buffer[..length].to_vec());
            self.sandbox.pod.spawn(async move {
                if let Some(answer) = gateway.answer(service, &query, true).await {
                    let _ = socket.send_to(&answer, client).await;
                }
                drop(permit);
            });
        }
    }

    async fn serve(&self, service: usize, inside: TcpStream) {
        let socket = SockRef::from(&inside);
        let Ok(local) = inside.local_addr() else { return };
        let original = if local.is_ipv4() { socket.original_dst_v4() } else { socket.original_dst_v6() };
        let target = original.ok().and_then(|it| it.as_socket()).unwrap_or(local);
        if target.port() == 53 {
            let _ = self.answer_stream(service, inside).await;
            return;
        }
        reset_on_close(&inside, true);
        if target == buckets::ADDRESS.into() && buckets::has_bucket(&self.sandbox.plan.launch.env) {
            return self.sandbox.relay_to_daemon(&self.sandbox.pod.buckets, inside, ()).await;
        }
        if self.sandbox.is_hairpin(service, target) {
            return self.sandbox.relay_to_daemon(&self.sandbox.pod.hairpin.backlog, inside, ()).await;
        }
        if let Some(name) = self.sandbox.private_name(service, target.ip()) {
            return self.sandbox.call(inside, name, target.port()).await;
        }
        if let Err(reason) = self.policy.check(&self.sandbox.plan.services()[service], target) {
            return self.report(service, &format!("outbound connection to {target} refused: {reason}"));
        }
        self.sandbox.lease.held().await;
        match connect(target, &inside).await {
            Ok(outside) => self.sandbox.lease.relay(inside, outside, Some(&self.sandbox.pod.meter)).await,
            Err(error) => self.report(service, &format!("outbound connection to {target} failed: {error}")),
        }
    }

    /// The app decides how often this happens, so it counts against its log rate.
    pub(super) fn report(&self, service: usize, text: &str) {
        self.sandbox.pod.log.output(service, true, format!("bocage: {text}"));
    }
}

async fn connect(target: SocketAddr, inside: &TcpStream) -> io::Result<TcpStream> {
    let outside = timeout(CONNECT_TIMEOUT, TcpStream::connect(target)).await??;
    // The app's own keepalives end at the gateway.
    let keepalive = TcpKeepalive::new().with_time(Duration::from_mins(1)).with_interval(Duration::from_secs(10));
    SockRef::from(&outside).set_tcp_keepalive(&keepalive)?;
    SockRef::from(inside).set_tcp_keepalive(&keepalive)?;
    Ok(outside)
}
