//! Addresses and names within a pod, by the index of a service. Every pod uses the same addresses.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use bocage_workload::Service;

use crate::holder::Plan;

pub(crate) const SUBNET: &str = "10.89.0.0/16";
/// Docker's address, which many nginx configurations name.
pub(crate) const RESOLVER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11)), 53);
/// The gateway's port to which outbound connections are redirected.
pub(crate) const OUTBOUND_PORT: u16 = 1;

pub(crate) fn gateway(service: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 89, service.try_into().expect("an app has at most 64 services"), 1)
}

pub(crate) fn address(service: usize) -> Ipv4Addr {
    (gateway(service).to_bits() + 1).into()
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

/// The services that share a network with this one, including itself.
pub(crate) fn peers(services: &[Service], service: usize) -> impl Iterator<Item = (usize, &Service)> {
    let own: std::collections::BTreeSet<_> = networks(&services[service]).collect();
    services.iter().enumerate().filter(move |(_, peer)| networks(peer).any(|network| own.contains(network)))
}

/// The peers of a container's network namespace, with their addresses.
pub(crate) fn neighbours(plan: &Plan, container: usize) -> impl Iterator<Item = (Ipv4Addr, &Service)> {
    let owners: Vec<_> = peers(plan.services(), plan.network_of(container)).map(|(index, _)| index).collect();
    let all = plan.services().iter().enumerate().map(|(index, service)| (plan.network_of(index), service));
    all.filter(move |(owner, _)| owners.contains(owner)).map(|(owner, service)| (address(owner), service))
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
