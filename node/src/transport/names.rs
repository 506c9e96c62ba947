//! DNS names in addresses.
//!
//! Every dial asks the system's resolver again. libp2p's DNS transport reads `/etc/hosts` and `/etc/resolv.conf` once,
//! needs the latter to start, and tries a name's addresses one after the other.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};

use bocage_protocol::membership::Address;
use libp2p::{Multiaddr, multiaddr::Protocol};

use super::is_address;

/// Addresses of one name and IP version that are dialled. The rest are ignored.
const ANSWERS_MAX: usize = 4;

/// Parses a multiaddress, or `HOST:PORT`, which stands for QUIC and TCP. Both may end in `/p2p/PEER`.
#[must_use]
pub fn parse_addresses(text: &str) -> Option<Vec<Address>> {
    let text = text.trim();
    if is_address(text) {
        return Some(vec![text.to_owned()]);
    }
    let (place, peer) = text.split_at(text.find("/p2p/").unwrap_or(text.len()));
    let (host, port) = if let Ok(socket) = place.parse::<SocketAddr>() {
        (Protocol::from(socket.ip()), socket.port())
    } else {
        let (name, port) = place.rsplit_once(':').filter(|(name, _)| is_name(name))?;
        (Protocol::Dns(name.to_ascii_lowercase().into()), port.parse().ok()?)
    };
    let both = vec![format!("{host}/udp/{port}/quic-v1{peer}"), format!("{host}/tcp/{port}{peer}")];
    both.iter().all(|address| is_address(address)).then_some(both)
}

/// Without a letter it is a mistyped IP address.
fn is_name(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len()) && label.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
    };
    name.contains(char::is_alphabetic) && name.split_terminator('.').all(is_label)
}

pub(super) fn is_named(address: &Multiaddr) -> bool {
    matches!(address.iter().next(), Some(Protocol::Dns(_) | Protocol::Dns4(_) | Protocol::Dns6(_)))
}

/// Replaces the name with each of its IP addresses. Blocks.
pub(super) fn resolve(address: &Multiaddr) -> Result<Vec<Multiaddr>, String> {
    let (name, wants_ip4, wants_ip6) = match address.iter().next() {
        Some(Protocol::Dns(name)) => (name, true, true),
        Some(Protocol::Dns4(name)) => (name, true, false),
        Some(Protocol::Dns6(name)) => (name, false, true),
        _ => return Ok(vec![address.clone()]),
    };
    let answers = (&*name, 0).to_socket_addrs().map_err(|error| format!("cannot resolve {name}: {error}"))?;
    let (mut ip6, mut ip4): (Vec<_>, Vec<_>) = answers.map(|it| it.ip()).partition(IpAddr::is_ipv6);
    ip6.truncate(if wants_ip6 { ANSWERS_MAX } else { 0 });
    ip4.truncate(if wants_ip4 { ANSWERS_MAX } else { 0 });
    if ip6.is_empty() && ip4.is_empty() {
        return Err(format!("{name} has no address of the requested IP version"));
    }
    Ok(ip6.into_iter().chain(ip4).filter_map(|ip| address.replace(0, |_| Some(ip.into()))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_and_port_stand_for_quic_and_tcp() {
        for (text, host) in
            [("A.example:1", "/dns/a.example"), (" 192.0.2.1:1 ", "/ip4/192.0.2.1"), ("[::1]:1", "/ip6/::1")]
        {
            assert_eq!(parse_addresses(text).unwrap(), [format!("{host}/udp/1/quic-v1"), format!("{host}/tcp/1")]);
        }
        for wrong in ["", "a", ":1", "a:70000", "192.0.2.256:1", "::1:1", "http://a:1", "a..b:1", "a:1/p2p/x"] {
            assert_eq!(parse_addresses(wrong), None, "{wrong}");
        }
    }
}
