//! Compares a node's settings with the machine, which may have changed since they were written.

use std::{
    fs,
    net::{IpAddr, UdpSocket},
    path::Path,
};

use crate::settings::{OfferSettings, Settings};

/// The cores that this process may use, in thousandths.
#[must_use]
pub fn cpu_millis() -> Option<u64> {
    Some(std::thread::available_parallelism().ok()?.get() as u64 * 1_000)
}

/// `MemTotal` of `/proc/meminfo`.
#[must_use]
pub fn memory_mib() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = line.trim().trim_end_matches("kB").trim().parse().ok()?;
    Some(kib >> 10)
}

/// One warning for each resource of which the node in `folder` offers more than the machine has.
#[must_use]
pub fn overcommitted(folder: &Path, offer: &OfferSettings) -> Vec<String> {
    // The whole file system counts, because apps already fill part of the offer.
    let disk_gib = rustix::fs::statvfs(folder).ok().map(|it| it.f_blocks.saturating_mul(it.f_frsize) >> 30);
    let resources = [
        ("cpu_millis", offer.cpu_millis, cpu_millis()),
        ("memory_mib", offer.memory_mib, memory_mib()),
        ("disk_gib", offer.disk_gib, disk_gib),
    ];
    let warn = |(key, offered, has): (&str, u64, Option<u64>)| {
        has.filter(|has| offered > *has).map(|has| format!("offer.{key} is {offered}, but this machine has {has}"))
    };
    resources.into_iter().filter_map(warn).collect()
}

/// Warnings with their advice. `published` are the addresses that DNS gives, and `seen` those that peers observe.
pub(crate) fn mismatches(folder: &Path, published: &[IpAddr], seen: &[String]) -> Vec<(String, &'static str)> {
    let Ok(settings) = Settings::read(folder) else {
        let what = "bocage.toml is invalid, so the node cannot restart";
        return vec![(what.into(), "find the mistake: bocage node run --check-config")];
    };
    let offered = settings.offer.iter().flat_map(|offer| overcommitted(folder, offer));
    let mut found: Vec<_> =
        offered.map(|what| (what, "unless you mean to overcommit, run: bocage offer set")).collect();
    let seen = ips(seen);
    for (key, addresses) in [("public.addresses", published), ("listen.announce", &ips(&settings.listen.announce))] {
        // Only an address of this machine can be bound.
        for address in addresses.iter().filter(|address| UdpSocket::bind((**address, 0)).is_err()) {
            found.extend(seen_instead(*address, &seen).map(|actual| {
                let what = format!("{key} gives {address}, which this machine does not have: peers see it at {actual}");
                (what, "unless that address is forwarded here, correct bocage.toml and your DNS records, and restart")
            }));
        }
    }
    found
}

/// The distinct IP addresses of direct multiaddresses.
fn ips(addresses: &[String]) -> Vec<IpAddr> {
    let direct = addresses.iter().filter(|address| !address.contains("/p2p-circuit"));
    let mut ips: Vec<_> = direct.filter_map(|address| address.split('/').nth(2)?.parse().ok()).collect();
    ips.sort_unstable();
    ips.dedup();
    ips
}

/// Only a peer that uses the same IP version and scope can contradict an address.
fn seen_instead(address: IpAddr, seen: &[IpAddr]) -> Option<IpAddr> {
    let class = |ip: IpAddr| match ip {
        IpAddr::V4(ip) => (4, ip.is_loopback(), ip.is_private() || ip.is_link_local()),
        IpAddr::V6(ip) => (6, ip.is_loopback(), ip.is_unique_local() || ip.is_unicast_link_local()),
    };
    seen.iter().copied().find(|ip| class(*ip) == class(address)).filter(|_| !seen.contains(&address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_stale_only_if_comparable_peers_all_see_another() {
        for (case, seen, expected) in [
            ("it changed", "/ip4/10.0.0.3/tcp/1 /ip4/203.0.113.33/tcp/1", Some("203.0.113.33")),
            ("one-to-one NAT", "/ip4/203.0.113.3/tcp/1 /ip4/203.0.113.2/tcp/1", None),
            ("peers on a LAN or IPv6", "/ip4/10.0.0.3/tcp/1 /ip6/2001:db8::1/tcp/1", None),
            ("a relay's address", "/ip4/203.0.113.9/tcp/1/p2p-circuit", None),
            ("no peers", "", None),
        ] {
            let seen = ips(&seen.split(' ').map(Into::into).collect::<Vec<_>>());
            assert_eq!(seen_instead([203, 0, 113, 3].into(), &seen), expected.map(|it| it.parse().unwrap()), "{case}");
        }
    }
}
