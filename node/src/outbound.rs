//! The requests that the daemon makes for a tenant, under the hoster's outbound policy: webhooks and backups.

use std::{net::SocketAddr, time::Duration};

use bocage_protocol::{
    capacity::Capabilities,
    outbound::{self, Destination},
};
use bocage_wasm::{Network as _, SystemNetwork};
use reqwest::{Client, Url, redirect};
use tokio::time::timeout;

use crate::settings::Accept;

/// The time to resolve the host of a webhook or of backups, and again to connect to it.
const CONNECT_MAX: Duration = Duration::from_secs(10);

pub(crate) struct Outbound {
    accept: Accept,
    network: SystemNetwork,
}

impl Outbound {
    pub(crate) fn new(accept: Accept) -> Self {
        Self { accept, network: SystemNetwork::default() }
    }

    /// A client for the host of `url` alone. It connects to the very addresses that were checked.
    pub(crate) async fn client(&self, url: &str, extra_roots_pem: Option<&[u8]>) -> Result<Client, String> {
        if !self.is_allowed() {
            return Err("a voter's hoster allows no outbound requests".into());
        }
        let url = Url::parse(url).map_err(|error| format!("invalid URL: {error}"))?;
        let (host, port) = url.host_str().zip(url.port_or_known_default()).ok_or("the URL has no host")?;
        // The host is judged by its addresses, so this checks only the scheme and the port.
        format!("{}://example.org:{port}", url.scheme()).parse::<Destination>().map_err(|error| error.what)?;
        let addresses = self.addresses(host, port).await?;
        let tls = bocage_tls::webpki_client(extra_roots_pem).map_err(|error| error.to_string())?;
        let client = Client::builder().tls_backend_preconfigured(tls).no_proxy().redirect(redirect::Policy::none());
        client.resolve_to_addrs(host, &addresses).connect_timeout(CONNECT_MAX).build().map_err(|it| it.to_string())
    }

    pub(crate) fn is_allowed(&self) -> bool {
        !self.accept.refused().contains(Capabilities::OUTBOUND)
    }

    async fn addresses(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
        // These names mean loopback (RFC 6761), which not every system's resolver knows.
        let name = if host.ends_with(".localhost") { "localhost" } else { host };
        let found = match outbound::address_in(host) {
            Some(address) => Ok(vec![address]),
            None => timeout(CONNECT_MAX, self.network.resolve(name)).await.unwrap_or_else(|late| Err(late.into())),
        };
        let (mut allowed, mut refusal) = (Vec::new(), format!("{host} has no address"));
        for address in found.map_err(|error| format!("cannot resolve {host}: {error}"))? {
            let to = SocketAddr::new(address.to_canonical(), port);
            match self.objection(to).await {
                Some(kind) => refusal = format!("the destination is {address}, {kind}; use a public address"),
                None => allowed.push(to),
            }
        }
        if allowed.is_empty() { Err(refusal) } else { Ok(allowed) }
    }

    async fn objection(&self, to: SocketAddr) -> Option<&'static str> {
        if self.accept.allows(to.ip()) {
            return None;
        }
        if let Some(kind) = outbound::forbidden(to.ip()) {
            return Some(kind);
        }
        let source = self.network.source(to).await;
        source.map_or(Some("not reachable from this node"), |source| outbound::too_near(source, to.ip()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Making a client connects to nothing.
    #[tokio::test]
    async fn only_the_hoster_opens_a_private_address_however_it_is_written() {
        let opened = "private_targets = ['127.0.0.1']";
        for (settings, host, expected) in [
            ("", "127.0.0.1:9000", false),
            ("", "localhost:9000", false),
            ("", "0x7f.1:9000", false),
            ("", "[::ffff:127.0.0.1]:9000", false),
            ("", "vault.localhost:9000", false),
            (opened, "localhost:9000", true),
            (opened, "vault.localhost:9000", true),
            (opened, "127.0.0.2:9000", false),
            (opened, "127.0.0.1:25", false),
            ("private_targets = ['127.0.0.0/8']\noutbound = false", "127.0.0.1:9000", false),
        ] {
            let outbound = Outbound::new(toml::from_str(settings).unwrap());
            assert_eq!(outbound.client(&format!("http://{host}"), None).await.is_ok(), expected, "{settings} {host}");
        }
    }
}
