//! Addresses and names within a pod. Every pod uses the same addresses.
//!
//! A service keeps its address through updates. A new self that starts beside the old one gets another [`Link`], to
//! which the gateway then translates that address.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use bocage_workload::Service;
use serde::{Deserialize, Serialize};

use crate::holder::Plan;

pub(crate) const SUBNET: &str = "10.89.0.0/16";
/// Docker's address, which many nginx configurations name.
pub(crate) const RESOLVER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11)), 53);
/// The gateway's port to which outbound connections are redirected.
pub(crate) const OUTBOUND_PORT: u16 = 1;
/// The /30 networks in a slot's /24.
const TURNS: u8 = 64;

/// A network namespace and its connection to the gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Link {
    /// The service's, in all its releases.
    pub(crate) slot: u8,
    /// 0 for the first link in the slot, whose address is the service's.
    turn: u8,
}

impl Link {
    pub(crate) fn first(slot: u8) -> Self {
        Self { slot, turn: 0 }
    }

    /// Another link in the slot. `update` varies it, so that an address is not reused while sockets still have it.
    pub(crate) fn beside(self, update: usize) -> Self {
        let turn = |number: usize| 1 + u8::try_from(number % usize::from(TURNS - 1)).expect("it is below 64");
        Self { turn: if turn(update) == self.turn { turn(update + 1) } else { turn(update) }, ..self }
    }

    pub(crate) fn is_first(self) -> bool {
        self.turn == 0
    }

    pub(crate) fn gateway(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 89, self.slot, self.turn * 4 + 1)
    }

    pub(crate) fn address(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 89, self.slot, self.turn * 4 + 2)
    }

    /// Where other services reach it.
    pub(crate) fn service_address(self) -> Ipv4Addr {
        Self::first(self.slot).address()
    }

    /// The gateway's, and the service's.
    pub(crate) fn ipv6(self) -> [Ipv6Addr; 2] {
        [1, 2].map(|host| Ipv6Addr::new(0xfd89, 0, self.turn.into(), self.slot.into(), 0, 0, 0, host))
    }
}

/// Names its interface in the gateway.
impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s{}-{}", self.slot, self.turn)
    }
}

/// Whether two addresses are of the same service, in any of its releases.
pub(crate) fn share_slot(one: Ipv4Addr, other: Ipv4Addr) -> bool {
    one.octets()[..3] == other.octets()[..3] && other.octets()[3] % 4 == 2
}

pub(crate) fn hostname(service: &Service) -> &str {
    service.hostname.as_ref().unwrap_or(&service.name)
}

pub(crate) fn names(service: &Service) -> impl Iterator<Item = &str> {
    service.hostname.iter().chain([&service.name]).chain(&service.aliases).map(String::as_str)
}

fn networks(service: &Service) -> impl Iterator<Item = &str> {
    service.networks.iter().map(String::as_str).chain(service.networks.is_empty().then_some("default"))
}

/// The links of the services that share a network with a container's, including its own.
pub(crate) fn peers(plan: &Plan, container: usize) -> BTreeSet<Link> {
    let own: BTreeSet<_> = networks(&plan.services()[plan.network_of(container)]).collect();
    let shares_network = |owner: &usize| networks(&plan.services()[*owner]).any(|network| own.contains(network));
    plan.link_owners().filter(shares_network).map(|owner| plan.link_of(owner)).collect()
}

/// The services on those links, with the addresses at which the container reaches them.
pub(crate) fn neighbours(plan: &Plan, container: usize) -> impl Iterator<Item = (Ipv4Addr, &Service)> {
    let (own, peers) = (plan.link_of(container), peers(plan, container));
    let address = move |link: Link| if link == own { link.address() } else { link.service_address() };
    let all = plan.services().iter().enumerate().map(|(index, service)| (plan.link_of(index), service));
    all.filter(move |(link, _)| peers.contains(link)).map(move |(link, service)| (address(link), service))
}

pub(crate) fn hosts_file(plan: &Plan, container: usize) -> String {
    let line = |(ip, peer)| format!("{ip}\t{}\n", names(peer).collect::<Vec<_>>().join(" "));
    let mut sources = vec![plan.containers[container].service, plan.network_of(container)];
    sources.dedup();
    let extra = sources.into_iter().flat_map(|it| &plan.options_of(it).extra_hosts);
    let extra = extra.map(|(name, ip)| format!("{ip}\t{name}\n"));
    // With `localhost` on ::1 too, health checks of servers that listen only on IPv4 would fail.
    let local = "127.0.0.1\tlocalhost\n::1\tip6-localhost ip6-loopback\n".to_owned();
    [local].into_iter().chain(extra).chain(neighbours(plan, container).map(line)).collect()
}
