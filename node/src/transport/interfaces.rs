//! Chooses the listening addresses that peers are told.
//!
//! A presence record holds eight. On an ordinary server, container bridges and spare IPv6 addresses would crowd out
//! the ones that work.

use std::{collections::BTreeSet, net::IpAddr};

use bocage_protocol::membership::Address;

use super::peer::socket_of;

/// `routes` is the text of `/proc/net/route`. An IP address that `configured` names is always kept.
pub(super) fn useful(listening: &BTreeSet<Address>, configured: &[Address], routes: &str) -> BTreeSet<Address> {
    let bridges: Vec<_> = routes.lines().filter_map(bridge_network).collect();
    let is_useful = |ip: IpAddr| match ip {
        IpAddr::V4(ip) => !bridges.iter().any(|(network, mask)| u32::from_ne_bytes(ip.octets()) & mask == *network),
        IpAddr::V6(ip) => {
            // One per /48. The lowest is usually the static one.
            let is_better = |other| matches!(other, IpAddr::V6(it) if it < ip && it.octets()[..6] == ip.octets()[..6]);
            !ip.is_unicast_link_local() && !listening.iter().filter_map(ip_of).any(is_better)
        }
    };
    let is_kept = |ip| is_useful(ip) || configured.iter().any(|address| ip_of(address) == Some(ip));
    listening.iter().filter(|address| ip_of(address).is_none_or(is_kept)).cloned().collect()
}

fn ip_of(address: &Address) -> Option<IpAddr> {
    Some(socket_of(&address.parse().ok()?)?.ip())
}

/// The network and mask of a route to local containers or virtual machines.
fn bridge_network(route: &str) -> Option<(u32, u32)> {
    let fields: Vec<_> = route.split_whitespace().collect();
    let &[device, network, _, _, _, _, _, mask, ..] = &fields[..] else { return None };
    let is_of_compose = device.strip_prefix("br-").is_some_and(|id| id.len() == 12);
    let is_bridge = ["docker", "podman", "cni", "virbr", "lxcbr", "lxdbr"].iter().any(|it| device.starts_with(it));
    let (network, mask) = (u32::from_str_radix(network, 16).ok()?, u32::from_str_radix(mask, 16).ok()?);
    ((is_of_compose || is_bridge) && mask != 0).then_some((network, mask))
}
