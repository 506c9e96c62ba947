//! Where an app is reached: its URL, routes and public TCP ports, as `deploy`, `status` and `plan` show them.

use std::time::{Duration, Instant};

use bocage_api::{
    addresses::Address,
    domains::{Domain, Domains},
    time::wall,
};
use bocage_protocol::{
    app::subdomains,
    id::CellId,
    network::{Network, Tls},
};
use serde::Serialize;

use crate::{changes::Changes, control::Control, failure::Failure, say, target::Target};

/// How long a deploy waits for an app's first certificate.
pub const FIRST_CERTIFICATE_MAX: Duration = Duration::from_secs(30);

/// How long a deploy waits for its TCP ports to open.
const OPENING_MAX: Duration = Duration::from_secs(20);
const LOOK_EVERY: Duration = Duration::from_millis(500);

#[derive(Serialize)]
pub struct Listed {
    /// Null for a TCP port that does not exist yet.
    pub url: Option<String>,
    #[serde(flatten)]
    pub address: Address,
}

/// Empty if the node is too old.
pub async fn fetch(control: &Control, cell: CellId) -> Vec<Address> {
    control.probe(&format!("/v1/cells/{cell}/addresses")).await.unwrap_or_default()
}

pub async fn list(control: &Control, cell: CellId) -> Vec<Listed> {
    let all = fetch(control, cell).await;
    let node = if all.is_empty() { None } else { control.status().await.ok() };
    let (edge, https_port) = node.map(|it| (it.edge.unwrap_or_default(), it.https_port)).unwrap_or_default();
    let url = |Address { scheme, host, port, path, .. }: &Address| {
        let Some(path) = path else { return Some(format!("{scheme}://{host}:{}", (*port)?)) };
        let root = match (&scheme[..], https_port) {
            ("http", _) => url(host, &edge),
            (_, None | Some(443)) => format!("https://{host}/"),
            (_, Some(port)) => format!("https://{host}:{port}/"),
        };
        Some(root + path.trim_start_matches('/'))
    };
    all.into_iter().map(|address| Listed { url: url(&address), address }).collect()
}

/// Prints the addresses after a deploy.
pub async fn announce(control: &Control, cell: CellId, waits: bool) -> Vec<Listed> {
    let (began, mut all) = (Instant::now(), list(control, cell).await);
    let is_opening = |it: &Listed| it.address.path.is_none() && it.address.problem.is_some();
    while waits && all.iter().any(is_opening) && began.elapsed() < OPENING_MAX {
        tokio::time::sleep(LOOK_EVERY).await;
        all = list(control, cell).await;
    }
    for Listed { url, address } in &all {
        if let Some(url) = url {
            control.say.step(say::printable(&format!(
                "{url} leads to {}, for {}",
                address.to,
                clients(&address.allow)
            )));
        }
    }
    problems(&all).for_each(say::warning);
    all
}

/// The URL of an app without a default port, unless a route takes all of its own hostname.
pub fn in_place_of(all: &[Listed], host: &str) -> Option<String> {
    let is_root = |it: &Listed| it.address.host == host && it.address.path.as_deref() == Some("");
    all.iter().find_map(|it| it.url.clone()).filter(|_| !all.iter().any(is_root))
}

pub fn table(all: &[Listed]) -> Option<String> {
    let row = |Listed { url, address }: &Listed| {
        [url.as_deref().unwrap_or("none"), &address.to, &clients(&address.allow)].map(say::printable)
    };
    (!all.is_empty()).then(|| format!("\n{}", say::table(["ADDRESS", "LEADS TO", "CLIENTS"], all.iter().map(row))))
}

pub fn problems(all: &[Listed]) -> impl Iterator<Item = String> {
    all.iter().filter_map(|Listed { url, address }| {
        Some(say::printable(&format!("{}: {}", url.as_ref().unwrap_or(&address.to), address.problem.as_ref()?)))
    })
}

/// One line for each, before the app has a hostname or ports.
pub fn planned(network: &Network) -> Vec<String> {
    let host = |name: Option<&str>| match name {
        Some(domain) if domain.contains('.') => domain.to_owned(),
        Some(label) => format!("{label}.HOSTNAME"),
        None => "HOSTNAME".into(),
    };
    let routes = network.routes.iter().map(|it| format!("route: {}{} to {}", host(it.host.as_deref()), it.path, it.to));
    let ports = network.tcp.iter().map(|it| {
        let port = match it.tls {
            Tls::None => "a port of its own, without TLS",
            Tls::Postgres => "the shared PostgreSQL port",
            _ => "the shared TLS port",
        };
        let host = host(subdomains::label_of(network, it).as_deref());
        format!("public TCP: {host} to {}, on {port}, for {}", it.to, clients(&it.allow))
    });
    routes.chain(ports).collect()
}

fn clients(allow: &[impl ToString]) -> String {
    if allow.is_empty() {
        "anyone".into()
    } else {
        allow.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    }
}

/// Where a browser finds a host through an edge.
pub fn url(host: &str, edge: &str) -> String {
    match edge.rsplit_once(':') {
        None | Some((_, "80")) => format!("http://{host}/"),
        Some((_, port)) => format!("http://{host}:{port}/"),
    }
}

/// The address of the asked node's edge, as this machine reaches it.
pub async fn edge_of(control: &Control) -> Result<String, Failure> {
    let status = control.status().await?;
    let edge = status.edge.unwrap_or_else(|| "127.0.0.1:80".to_owned());
    let (host, port) = edge.rsplit_once(':').unwrap_or((&edge, "80"));
    let is_any = matches!(host, "0.0.0.0" | "[::]");
    let host_of = |address: &str| address.rsplit_once(':').map_or(host, |(host, _)| host).to_owned();
    let reached = match &control.target {
        Target::Tcp(address) if is_any => host_of(address),
        Target::Https(remote) => host_of(&remote.address()),
        Target::Unix(_) if is_any => "127.0.0.1".to_owned(),
        Target::Tcp(_) | Target::Unix(_) => host.to_owned(),
    };
    Ok(format!("{reached}:{port}"))
}

pub fn domains_path(cell: CellId) -> String {
    format!("/v1/cells/{cell}/domains")
}

/// The URL under a certificate that browsers trust, on a proven custom domain if there is one.
pub async fn https_url(control: &Control, cell: CellId, wait: Duration) -> Option<String> {
    let (began, mut changes) = (Instant::now(), Changes::of_app(cell));
    let routes = crate::addresses::fetch(control, cell).await;
    // A domain that a route takes as a whole is a service's, and not the app's.
    let is_routed = |domain: &Domain| {
        domain.custom && routes.iter().any(|it| it.host == domain.name && it.path.as_deref() == Some(""))
    };
    loop {
        let Domains { domains, .. } = control.probe(&domains_path(cell)).await?;
        let is_public = |domain: &&Domain| {
            !domain.taken
                && !is_routed(domain)
                && domain.certificate.as_ref().is_some_and(|it| it.source != "local" && wall().0 < it.expires_ms)
        };
        let rank = |domain: &&Domain| (domain.proven != Some(true), !domain.custom, domain.name.len());
        if let Some(Domain { name, .. }) = domains.iter().filter(is_public).min_by_key(rank) {
            let port = control.status().await.ok()?.https_port.filter(|port| *port != 443);
            return Some(format!("https://{name}{}/", port.map(|port| format!(":{port}")).unwrap_or_default()));
        }
        if began.elapsed() >= wait || !domains.iter().any(|it| it.automatic && it.problem.is_none()) {
            if domains.iter().any(|it| it.automatic) {
                control.say.step("The app has no certificate yet. For details, run: bocage domains list APP");
            }
            return None;
        }
        changes.wait_for_effect(control).await;
    }
}
