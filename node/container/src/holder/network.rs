//! Builds the pod's network: a link from each service to the gateway, which has no other interface.

use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::time::Duration;

use nix::sched::{CloneFlags, setns};
use socket2::{Domain, SockRef, Socket, TcpKeepalive, Type};

use super::{Plan, staged};
use crate::api::Context;
use crate::host::{self, child};
use crate::net::topology::{OUTBOUND_PORT, RESOLVER, SUBNET, address, gateway, peers};
use crate::{Result, wire};

/// The listening addresses shown in an error.
const LISTENING_MAX: usize = 32;

pub(super) fn namespace(service: usize) -> PathBuf {
    staged(format!("net{service}"))
}

pub(super) fn enter(service: usize) -> io::Result<()> {
    Ok(setns(File::open(namespace(service))?, CloneFlags::CLONE_NEWNET)?)
}

/// Applies to the calling thread's network namespace.
fn sysctl(name: &str, value: &str) -> Result<()> {
    fs::write(format!("/proc/sys/net/{name}"), value).or_cannot(format_args!("set {name} in the pod"))
}

fn ip(commands: &str) -> Result<()> {
    child::run(child::tool("ip").args(["-batch", "-"]), &format!("link set lo up\n{commands}"))
}

/// Leaves the calling thread in a service's namespace.
pub(super) fn link(plan: &Plan) -> Result<()> {
    sysctl("ipv4/ip_forward", "1")?;
    // Policy goes by source address, so a service must not forge one.
    sysctl("ipv4/conf/all/rp_filter", "1")?;
    sysctl("ipv4/conf/default/rp_filter", "1")?;
    // A connection per request would otherwise exhaust the ports.
    sysctl("ipv4/tcp_tw_reuse", "1")?;
    // The kernel may lack IPv6.
    let _ = sysctl("ipv6/conf/default/disable_ipv6", "1");
    let services = 0..plan.services().len();
    let link = |it| {
        let peer = format!("peer name eth0 netns {}", namespace(it).display());
        format!("link add s{it} up type veth {peer}\naddress add {}/30 dev s{it}\n", gateway(it))
    };
    ip(&services.clone().map(link).collect::<String>())?;
    for service in services {
        enter(service).or_cannot("enter a service's network")?;
        let _ = sysctl("ipv6/conf/eth0/disable_ipv6", "1");
        sysctl("ipv4/ip_unprivileged_port_start", "0")?;
        let (own, gateway) = (address(service), gateway(service));
        ip(&format!("address add {own}/30 dev eth0\nlink set eth0 up\nroute add default via {gateway}\n"))?;
    }
    Ok(())
}

/// The gateway forwards no IPv6, so it serves only outbound TCP. From unique local addresses, clients prefer IPv4.
pub(super) fn link_ipv6(service: usize) -> Result<Vec<OwnedFd>> {
    let [gateway, own] = [1, 2].map(|host| Ipv6Addr::from_bits(0xfd89 << 112 | (service as u128) << 64 | host));
    let enable = |device: &str, address| {
        // No link-local address, which the redirect might choose, and no routes from the other side.
        for (name, value) in [("addr_gen_mode", "1"), ("accept_ra", "0"), ("disable_ipv6", "0")] {
            sysctl(&format!("ipv6/conf/{device}/{name}"), value)?;
        }
        ip(&format!("address add {address}/64 dev {device} nodad\n"))
    };
    let rules = format!(
        "table ip6 pod {{
            chain outbound {{
                type nat hook prerouting priority -100
                iifname s{service} meta l4proto tcp redirect to :{OUTBOUND_PORT}
            }}
        }}\n"
    );
    child::run(child::tool("nft").args(["-f", "-"]), &rules)?;
    enable(&format!("s{service}"), gateway)?;
    // The kernel may still treat the address as tentative.
    sysctl("ipv6/ip_nonlocal_bind", "1")?;
    let listener = TcpListener::bind((gateway, OUTBOUND_PORT)).or_cannot("listen in the pod")?;
    listener.set_nonblocking(true).or_cannot("listen in the pod")?;
    enter(service).or_cannot("enter a service's network")?;
    enable("eth0", own)?;
    ip(&format!("route add default via {gateway}\n"))?;
    Ok(vec![listener.into()])
}

pub(super) fn filter(plan: &Plan) -> Result<()> {
    let allow = |service| {
        let peers: Vec<_> = peers(plan.services(), service).map(|(peer, _)| address(peer).to_string()).collect();
        format!("ip saddr {} ip daddr {{ {} }} accept\n", address(service), peers.join(", "))
    };
    let allowed: String = (0..plan.services().len()).map(allow).collect();
    // Only redirected traffic needs connection tracking, whose table a busy app could fill.
    let rules = format!(
        "table ip pod {{
            chain received {{
                type filter hook prerouting priority -300
                ip daddr {SUBNET} notrack
            }}
            chain sent {{
                type filter hook output priority -300
                tcp sport != {OUTBOUND_PORT} notrack
            }}
            chain outbound {{
                type nat hook prerouting priority -100
                ip protocol tcp redirect to :{OUTBOUND_PORT}
                udp dport 53 redirect
            }}
            chain between {{
                type filter hook forward priority 0
                {allowed}
                reject
            }}
        }}\n"
    );
    child::run(child::tool("nft").args(["-f", "-"]), &rules)
}

pub(super) fn listeners(service: usize) -> io::Result<Vec<OwnedFd>> {
    let outbound = TcpListener::bind((gateway(service), OUTBOUND_PORT))?;
    let dns = UdpSocket::bind((gateway(service), 53))?;
    enter(service)?;
    let fds: Vec<OwnedFd> =
        vec![outbound.into(), dns.into(), TcpListener::bind(RESOLVER)?.into(), UdpSocket::bind(RESOLVER)?.into()];
    fds.iter().try_for_each(|fd| SockRef::from(fd).set_nonblocking(true))?;
    Ok(fds)
}

pub(super) fn listen_on_loopback(service: usize, port: u16) -> io::Result<Vec<OwnedFd>> {
    enter(service)?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    listener.set_nonblocking(true)?;
    Ok(vec![listener.into()])
}

pub(super) fn sockets() -> io::Result<Vec<OwnedFd>> {
    // A socket outlives its pod, whose last packets may be lost with the link.
    let keepalive = TcpKeepalive::new().with_time(Duration::from_secs(15)).with_interval(Duration::from_secs(1));
    let create = |_| {
        let socket = Socket::new(Domain::IPV4, Type::STREAM.nonblocking(), None)?;
        socket.set_tcp_nodelay(true)?;
        socket.set_tcp_keepalive(&keepalive)?;
        Ok(socket.into())
    };
    (0..wire::FDS_MAX).map(create).collect()
}

pub(super) fn listening(service: usize) -> io::Result<Vec<SocketAddr>> {
    enter(service)?;
    let tables = ["tcp", "tcp6"].map(|table| host::read(format!("/proc/thread-self/net/{table}")));
    let mut found: Vec<_> = tables.iter().flat_map(|table| table.lines()).filter_map(listener).collect();
    found.retain(|address| *address != RESOLVER);
    found.sort();
    found.dedup();
    found.truncate(LISTENING_MAX);
    Ok(found)
}

/// The kernel prints an address as 32-bit words in native byte order. State `0A` is `LISTEN`.
fn listener(row: &str) -> Option<SocketAddr> {
    let [_, local, _, "0A", ..] = row.split_whitespace().collect::<Vec<_>>()[..] else { return None };
    let (words, port) = local.split_once(':')?;
    let word = |at: usize| Some(u32::from_str_radix(words.get(at * 8..at * 8 + 8)?, 16).ok()?.to_ne_bytes());
    let bytes: Vec<u8> = (0..4).map_while(word).flatten().collect();
    let ip = <[u8; 16]>::try_from(bytes).map_or(IpAddr::from(word(0)?), IpAddr::from);
    Some(SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}
