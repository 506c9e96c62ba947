//! Builds the pod's network: a link from each service to the gateway, which has no other interface.

use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::mount::{MntFlags, umount2};
use nix::sched::{CloneFlags, setns};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use socket2::{Domain, SockRef, Socket, TcpKeepalive, Type};

use super::{Plan, staged, user_namespace};
use crate::api::Context;
use crate::host::{self, child, sys};
use crate::net::filter::Filter;
use crate::net::topology::{Link, OUTBOUND_PORT, RESOLVER};
use crate::{Result, wire};

/// The listening addresses shown in an error.
const LISTENING_MAX: usize = 32;

pub(super) fn namespace(link: Link) -> PathBuf {
    staged(format!("net-{link}"))
}

pub(super) fn enter(link: Link) -> io::Result<()> {
    Ok(setns(File::open(namespace(link))?, CloneFlags::CLONE_NEWNET)?)
}

/// Keeps one of a process's namespaces alive at `path`.
pub(super) fn keep_namespace(process: Pid, kind: &str, path: &Path) -> io::Result<()> {
    File::create(path)?;
    sys::bind(format!("/proc/{process}/ns/{kind}").as_ref(), path)
}

/// Takes a namespace for each new link from a child of [`sys::fork_namespaces`].
pub(super) fn take_namespaces(plan: &Plan, child: Pid) -> io::Result<()> {
    for (count, link) in plan.new_links.iter().enumerate() {
        if count > 0 {
            sys::kill(child.as_raw(), libc::SIGCONT);
        }
        if let WaitStatus::Exited(_, errno) = waitpid(child, Some(WaitPidFlag::WUNTRACED))? {
            return Err(io::Error::from_raw_os_error(errno));
        }
        keep_namespace(child, "net", &namespace(*link))?;
    }
    Ok(())
}

/// The same in a pod that has its user namespace.
pub(super) fn add_namespaces(plan: &Plan) -> io::Result<()> {
    let child = sys::fork_networks(&File::open(user_namespace())?)?;
    let taken = take_namespaces(plan, child);
    // If it has exited, it has been reaped, and its id may be another's.
    if waitpid(child, Some(WaitPidFlag::WNOHANG)) == Ok(WaitStatus::StillAlive) {
        sys::kill(child.as_raw(), libc::SIGKILL);
        waitpid(child, None)?;
    }
    taken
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
    let pair = |link: &Link| {
        let peer = format!("peer name eth0 netns {}", namespace(*link).display());
        format!("link add {link} up type veth {peer}\naddress add {}/30 dev {link}\n", link.gateway())
    };
    ip(&plan.new_links.iter().map(pair).collect::<String>())?;
    for link in &plan.new_links {
        enter(*link).or_cannot("enter a service's network")?;
        let _ = sysctl("ipv6/conf/eth0/disable_ipv6", "1");
        sysctl("ipv4/ip_unprivileged_port_start", "0")?;
        let (own, gateway) = (link.address(), link.gateway());
        ip(&format!("address add {own}/30 dev eth0\nlink set eth0 up\nroute add default via {gateway}\n"))?;
    }
    Ok(())
}

/// The namespace itself lasts until the runner has closed its sockets there.
pub(super) fn unlink(link: Link) -> Result<()> {
    let path = namespace(link);
    if !path.exists() {
        return Ok(());
    }
    let deleted = ip(&format!("link delete {link}\n"));
    umount2(&path, MntFlags::MNT_DETACH).or_cannot("remove a service's network")?;
    fs::remove_file(path).or_cannot("remove a service's network").and(deleted)
}

/// The gateway forwards no IPv6, so it serves only outbound TCP. From unique local addresses, clients prefer IPv4.
pub(super) fn link_ipv6(link: Link) -> Result<Vec<OwnedFd>> {
    let [gateway, own] = link.ipv6();
    let enable = |device: &str, address| {
        // No link-local address, which the redirect might choose, and no routes from the other side.
        for (name, value) in [("addr_gen_mode", "1"), ("accept_ra", "0"), ("disable_ipv6", "0")] {
            sysctl(&format!("ipv6/conf/{device}/{name}"), value)?;
        }
        ip(&format!("address add {address}/64 dev {device} nodad\n"))
    };
    // Other links have IPv6 disabled.
    let rules = format!(
        "add table ip6 pod
        flush table ip6 pod
        table ip6 pod {{
            chain outbound {{
                type nat hook prerouting priority -100
                meta l4proto tcp redirect to :{OUTBOUND_PORT}
            }}
        }}\n"
    );
    child::run(child::tool("nft").args(["-f", "-"]), &rules)?;
    enable(&link.to_string(), gateway)?;
    // The kernel may still treat the address as tentative.
    sysctl("ipv6/ip_nonlocal_bind", "1")?;
    let listener = TcpListener::bind((gateway, OUTBOUND_PORT)).or_cannot("listen in the pod")?;
    listener.set_nonblocking(true).or_cannot("listen in the pod")?;
    enter(link).or_cannot("enter a service's network")?;
    enable("eth0", own)?;
    ip(&format!("route add default via {gateway}\n"))?;
    Ok(vec![listener.into()])
}

pub(super) fn filter(filter: &Filter) -> Result<()> {
    child::run(child::tool("nft").args(["-f", "-"]), &filter.script())
}

pub(super) fn listeners(link: Link) -> io::Result<Vec<OwnedFd>> {
    let outbound = TcpListener::bind((link.gateway(), OUTBOUND_PORT))?;
    let dns = UdpSocket::bind((link.gateway(), 53))?;
    enter(link)?;
    let fds: Vec<OwnedFd> =
        vec![outbound.into(), dns.into(), TcpListener::bind(RESOLVER)?.into(), UdpSocket::bind(RESOLVER)?.into()];
    fds.iter().try_for_each(|fd| SockRef::from(fd).set_nonblocking(true))?;
    Ok(fds)
}

pub(super) fn listen_on_loopback(link: Link, port: u16) -> io::Result<Vec<OwnedFd>> {
    enter(link)?;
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

pub(super) fn listening(link: Link) -> io::Result<Vec<SocketAddr>> {
    enter(link)?;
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
