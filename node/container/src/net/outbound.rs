//! Accepts a pod's redirected connections and DNS queries, and repeats the allowed ones from the host.

use std::collections::BTreeSet;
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
use super::topology::Link;
use crate::api::Context;
use crate::pod::{Sandbox, base::Base};
use crate::{Config, Result};

/// Open outbound connections of one pod.
const CONNECTIONS_MAX: usize = 1_024;
/// Unanswered DNS queries of one pod.
const QUERIES_MAX: usize = 128;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// A listener pauses for a millisecond after this many requests, since the runner's CPU is not charged to the pod.
const BURST: usize = 8;

/// One pod's outbound traffic. A pod that updates another shares its policy and limits.
#[derive(Clone)]
pub(crate) struct Gateway {
    pub(crate) sandbox: Arc<Sandbox>,
    pub(super) policy: Arc<Policy>,
    pub(super) resolvers: Vec<SocketAddr>,
    ipv6_links: BTreeSet<Link>,
    connections: Arc<Semaphore>,
    queries: Arc<Semaphore>,
}

/// Listens on the pod's new links, for as long as any member of its base uses them.
pub(crate) async fn start(sandbox: &Arc<Sandbox>, config: &Config) -> Result<Arc<Gateway>> {
    let (plan, base) = (&sandbox.plan, &sandbox.pod.base);
    let mut gateway = match base.members().last() {
        Some(old) => Gateway { sandbox: sandbox.clone(), ..Gateway::clone(old) },
        None => Gateway {
            sandbox: sandbox.clone(),
            policy: Policy::new(&config.outbound, plan.launch.app.outbound.as_deref())?.into(),
            resolvers: config.resolvers.clone(),
            ipv6_links: BTreeSet::new(),
            connections: Semaphore::new(CONNECTIONS_MAX).into(),
            queries: Semaphore::new(QUERIES_MAX).into(),
        },
    };
    gateway.ipv6_links.retain(|link| plan.links().contains(link));
    for service in plan.link_owners().filter(|owner| plan.new_links.contains(&plan.link_of(*owner))).collect::<Vec<_>>()
    {
        let link = plan.link_of(service);
        let [redirected_tcp, redirected_udp, resolver_tcp, resolver_udp] = sandbox.holder.listeners(service).await?;
        let mut listeners = vec![redirected_tcp, resolver_tcp];
        if let Some(listener) = link_ipv6(sandbox, config, service).await {
            gateway.ipv6_links.insert(link);
            listeners.push(listener);
        }
        for port in sandbox.pod.hairpin.ports(plan, service) {
            listeners.extend(sandbox.holder.listen_on_loopback(service, port).await?);
        }
        let closed = base.open_link(link);
        for fd in listeners {
            let listener = TcpListener::from_std(fd.into()).or_cannot("register a socket")?;
            tokio::spawn(closed.clone().run_until_cancelled_owned(accept(base.clone(), link, listener)));
        }
        for fd in [redirected_udp, resolver_udp] {
            let socket = UdpSocket::from_std(fd.into()).or_cannot("register a socket")?;
            tokio::spawn(closed.clone().run_until_cancelled_owned(receive(base.clone(), link, socket.into())));
        }
    }
    Ok(Arc::new(gateway))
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

async fn accept(base: Arc<Base>, link: Link, listener: TcpListener) {
    for turn in (0..BURST).cycle() {
        pace(turn).await;
        let (stream, _) = bocage_task::accept(|| listener.accept()).await;
        let Some((gateway, service)) = base.user_of(link) else { continue };
        let Ok(permit) = gateway.connections.clone().try_acquire_owned() else {
            reset_on_close(&stream, true);
            gateway.report(service, &format!("outbound connection refused: {CONNECTIONS_MAX} are already open"));
            continue;
        };
        base.spawn(async move {
            gateway.serve(service, stream).await;
            drop(permit);
        });
    }
}

async fn receive(base: Arc<Base>, link: Link, socket: Arc<UdpSocket>) {
    let mut buffer = [0; 1_500];
    for turn in (0..BURST).cycle() {
        pace(turn).await;
        let Ok((length, client)) = socket.recv_from(&mut buffer).await else { continue };
        let Some((gateway, service)) = base.user_of(link) else { continue };
        let permit = gateway.queries.clone().acquire_owned().await;
        let (socket, query) = (socket.clone(), buffer[..length].to_vec());
        base.spawn(async move {
            if let Some(answer) = gateway.answer(service, &query, true).await {
                let _ = socket.send_to(&answer, client).await;
            }
            drop(permit);
        });
    }
}

impl Gateway {
    pub(super) fn has_ipv6(&self, service: usize) -> bool {
        self.ipv6_links.contains(&self.sandbox.plan.link_of(service))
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
            return self.sandbox.relay_to_daemon(&self.sandbox.pod.base.buckets, inside, ()).await;
        }
        if self.sandbox.is_hairpin(service, target) {
            return self.sandbox.relay_to_daemon(&self.sandbox.pod.base.hairpins, inside, ()).await;
        }
        if let Some(name) = self.sandbox.private_name(service, target.ip()) {
            return self.sandbox.call(inside, name, target.port()).await;
        }
        if let Err(reason) = self.policy.check(&self.sandbox.plan.services()[service], target) {
            return self.report(service, &format!("outbound connection to {target} refused: {reason}"));
        }
        self.sandbox.lease.held().await;
        match connect(target, &inside).await {
            Ok(outside) => self.sandbox.lease.relay(inside, outside, Some(&self.sandbox.pod.base.meter)).await,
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
