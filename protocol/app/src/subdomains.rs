//! The names below an app's own hostname, such as `admin.APP.TENANT.ZONE`.

use std::collections::BTreeSet;

use bocage_cell::network::{Network, TcpPort, Tls};

/// The part of a service's name that fits in a DNS label beside a port.
const SERVICE_CHARS_MAX: usize = 57;

/// The first labels of all of them.
#[must_use]
pub fn labels(network: &Network) -> BTreeSet<String> {
    let of_routes = network.routes.iter().filter_map(|it| it.host.clone());
    of_routes.chain(network.tcp.iter().filter_map(|it| label_of(network, it))).filter(|it| is_label(it)).collect()
}

/// The first label and the app's hostname, if `host` is a subdomain of one.
#[must_use]
pub fn split<'a>(host: &'a str, zone: &str) -> Option<(&'a str, &'a str)> {
    let depth = host.strip_suffix(zone)?.strip_suffix('.')?.split('.').count();
    host.split_once('.').filter(|(label, _)| depth == 3 && is_label(label))
}

/// Only the server name tells apart the entries on a shared port, so each but the first gets a subdomain.
#[must_use]
pub fn label_of(network: &Network, port: &TcpPort) -> Option<String> {
    network.tcp.iter().find(|it| it.tls == port.tls).filter(|first| port.tls != Tls::None && first.to != port.to)?;
    let service = port.to.service.as_deref().unwrap_or("port").to_ascii_lowercase();
    let service = service.replace(|it: char| !it.is_ascii_alphanumeric(), "-");
    Some(format!("{:.SERVICE_CHARS_MAX$}-{}", service.trim_matches('-'), port.to.port))
}

/// The entry that a connection to a shared port is for.
#[must_use]
pub fn shared_port<'a>(network: &'a Network, tls: Tls, host: &str, zone: &str) -> Option<&'a TcpPort> {
    let (mut ports, label) = (network.tcp.iter().filter(|it| it.tls == tls), split(host, zone).map(|it| it.0));
    ports.clone().find(|it| label_of(network, it).as_deref() == label).or_else(|| ports.next())
}

fn is_label(text: &str) -> bool {
    (1..=63).contains(&text.len())
        && text.trim_matches('-') == text
        && text.bytes().all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

#[cfg(test)]
mod tests {
    use bocage_cell::manifest::Manifest;

    use super::*;

    #[test]
    fn further_entries_on_a_shared_port_get_names() {
        let text = "app = 'a'\ncontainer.image = 'a'\ntcp = [22, 23, 'db:5432', 'Old_DB:5432']
            routes = [{ host = 'admin', to = 1 }, { host = 'example.org', to = 1 }]";
        let network = Network::of(&Manifest::parse(text).unwrap().env);
        assert_eq!(Vec::from_iter(labels(&network)), ["admin", "old-db-5432"]);
        for (tls, host, expected) in [
            (Tls::Postgres, "a.t.zone", Some("db")),
            (Tls::Postgres, "admin.a.t.zone", Some("db")),
            (Tls::Postgres, "old-db-5432.a.t.zone", Some("Old_DB")),
            (Tls::Postgres, "old-db-5432.a.t.ozone", Some("db")),
            (Tls::Terminate, "a.t.zone", None),
        ] {
            let found = shared_port(&network, tls, host, "zone");
            assert_eq!(found.and_then(|it| it.to.service.as_deref()), expected, "{host}");
        }
    }
}
