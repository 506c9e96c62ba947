//! The client's address and scheme, as apps see them. Only a trusted proxy can report them.
use std::net::{IpAddr, SocketAddr};

use http::{HeaderMap, HeaderName, HeaderValue, uri::Scheme};
use ipnet::IpNet;
use serde::Deserialize;

use crate::headers::{FORWARDED_FOR, FORWARDED_PROTO, list, remove_if};

/// Frameworks believe these, and every `X-Forwarded-*` header.
const IDENTIFYING: [&str; 7] =
    ["forwarded", "x-real-ip", "x-client-ip", "client-ip", "true-client-ip", "cf-connecting-ip", "x-url-scheme"];

/// An address or a CIDR network.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
pub struct TrustedProxy(IpNet);

impl TryFrom<String> for TrustedProxy {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let network = text.trim().parse().or_else(|_| text.trim().parse::<IpAddr>().map(IpNet::from));
        network
            .map(Self)
            .map_err(|_| format!("{text:?} is not an IP address or network: write \"127.0.0.1\" or \"10.0.0.0/8\""))
    }
}

/// An address with its text.
#[derive(Clone)]
pub(super) struct Client {
    pub(super) address: IpAddr,
    text: HeaderValue,
}

impl From<IpAddr> for Client {
    fn from(address: IpAddr) -> Self {
        let address = address.to_canonical();
        Self { address, text: address.to_string().try_into().expect("an address is valid in a header") }
    }
}

/// Replaces the identifying headers with what the edge can vouch for, and returns the client's address and scheme.
///
/// A proxy's `Forwarded` and `X-Real-IP` are ignored, because common proxies pass on the client's own.
pub(super) fn identify(
    headers: &mut HeaderMap,
    peer: &Client,
    host: &HeaderValue,
    trusted: &[TrustedProxy],
) -> (IpAddr, Scheme) {
    let is_trusted = |address: IpAddr| trusted.iter().any(|proxy| proxy.0.contains(&address));
    let (mut client, mut secure) = (peer.clone(), false);
    if is_trusted(peer.address) {
        secure = list(headers, FORWARDED_PROTO).next_back().is_some_and(|proto| proto.eq_ignore_ascii_case("https"));
        // Each proxy appends its peer, so the client is the last address that is not a trusted proxy.
        for hop in list(headers, FORWARDED_FOR).rev() {
            match hop.parse().or_else(|_| hop.parse().map(|socket: SocketAddr| socket.ip())) {
                Ok(address) if is_trusted(client.address) => client = address.into(),
                Ok(_) | Err(_) => break,
            }
        }
    }
    remove_if(headers, |name| {
        // CGI-style servers do not tell `_` from `-`.
        let name = if name.contains('_') { &name.replace('_', "-") } else { name };
        name.starts_with("x-forwarded") || IDENTIFYING.contains(&name)
    });
    let scheme = if secure { Scheme::HTTPS } else { Scheme::HTTP };
    let proto =
        if secure { const { HeaderValue::from_static("https") } } else { const { HeaderValue::from_static("http") } };
    // Room for the trace and the instance too.
    headers.reserve(8);
    headers.insert(FORWARDED_FOR, client.text.clone());
    headers.insert(const { HeaderName::from_static("x-real-ip") }, client.text);
    headers.insert(const { HeaderName::from_static("x-forwarded-host") }, host.clone());
    headers.insert(FORWARDED_PROTO, proto);
    (client.address, scheme)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_the_last_untrusted_address() {
        let trusted = ["10.0.0.0/8", "::1"].map(|text| TrustedProxy::try_from(text.to_owned()).unwrap());
        for (peer, chain, client, scheme) in [
            ("192.0.2.1", "203.0.113.9", "192.0.2.1", "http"),
            ("::ffff:10.0.0.1", "198.51.100.1, 203.0.113.9:4711, 10.0.0.2", "203.0.113.9", "https"),
            ("::1", "2001:db8::7", "2001:db8::7", "https"),
            ("10.0.0.1", "198.51.100.1, unknown", "10.0.0.1", "https"),
        ] {
            let fields = [
                ("x-forwarded-for", chain),
                ("x-forwarded-proto", "https"),
                ("forwarded", "for=x"),
                ("x_real_ip", "x"),
            ];
            let mut headers: HeaderMap =
                fields.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
            let peer = peer.parse::<IpAddr>().unwrap().into();
            let (address, seen) = identify(&mut headers, &peer, &HeaderValue::from_static("a:8443"), &trusted);
            assert_eq!(address.to_string(), client);
            assert_eq!(
                (headers["x-forwarded-for"].to_str().unwrap(), seen.as_str(), headers.len()),
                (client, scheme, 4)
            );
        }
    }
}
