//! What the node's routing tables say about a destination. They are read each time, since they change.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket},
};

use bocage_base::outbound::too_near;
use ipnet::IpNet;
use nix::sys::socket::SockaddrStorage;

use crate::host;

/// Whether the node has a route to the IPv6 internet.
pub(super) fn has_ipv6() -> bool {
    let leads_out = |(network, _): (IpNet, IpAddr)| network.prefix_len() <= 3;
    host::read("/proc/self/net/ipv6_route")
        .lines()
        .filter(|it| !it.ends_with(" lo"))
        .filter_map(route_v6)
        .any(leads_out)
}

/// The address that the kernel would connect from. Connecting a UDP socket sends nothing.
pub(super) fn source_for(target: IpAddr) -> io::Result<IpAddr> {
    let any: IpAddr = if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect((target, 443))?;
    Ok(socket.local_addr()?.ip())
}

/// Whether it is the node, one of its routers or on one of its links.
pub(super) fn is_local(target: IpAddr) -> io::Result<bool> {
    let ip = |it: SockaddrStorage| -> Option<IpAddr> {
        it.as_sockaddr_in().map(|it| it.ip().into()).or_else(|| Some(it.as_sockaddr_in6()?.ip().into()))
    };
    let assigned =
        nix::ifaddrs::getifaddrs()?.filter_map(|it| IpNet::with_netmask(ip(it.address?)?, ip(it.netmask?)?).ok());
    let (v4, v6) = (host::read("/proc/self/net/route"), host::read("/proc/self/net/ipv6_route"));
    let routes = v4.lines().filter_map(route_v4).chain(v6.lines().filter_map(route_v6));
    let mut networks = assigned.chain(routes.filter_map(on_link));
    Ok(too_near(source_for(target)?, target).is_some() || networks.any(|network| covers(network, target)))
}

/// Also whether it has the IPv4 address that NAT64 (RFC 6052) would translate the target to.
pub(super) fn covers(network: IpNet, target: IpAddr) -> bool {
    let translated = |it: Ipv6Addr| {
        let [.., a, b, c, d] = it.octets();
        it.segments()[..6] == [0x64, 0xff9b, 0, 0, 0, 0] && network.contains(&IpAddr::from([a, b, c, d]))
    };
    network.contains(&target) || matches!(target, IpAddr::V6(it) if translated(it))
}

/// The network that a route shows to be on-link: its router, or without one its destination.
fn on_link((network, router): (IpNet, IpAddr)) -> Option<IpNet> {
    if !router.is_unspecified() {
        return Some(router.into());
    }
    // A route wider than /8 is a tunnel's way to the internet.
    (network.prefix_len() >= 8).then_some(network)
}

fn route_v4(row: &str) -> Option<(IpNet, IpAddr)> {
    let field = |at| Some(IpAddr::from(u32::from_str_radix(row.split('\t').nth(at)?, 16).ok()?.to_ne_bytes()));
    Some((IpNet::with_netmask(field(1)?, field(7)?).ok()?, field(2)?))
}

fn route_v6(row: &str) -> Option<(IpNet, IpAddr)> {
    let field = |at| u128::from_str_radix(row.split_whitespace().nth(at)?, 16).ok();
    let address = |at| Some(IpAddr::from(field(at)?.to_be_bytes()));
    Some((IpNet::new(address(0)?, field(1)?.try_into().ok()?).ok()?, address(4)?))
}
