//! An app's routes and public TCP ports, as `deploy`, `status` and `plan` show them.

use std::time::{Duration, Instant};

use bocage_node::public::Address;
use bocage_protocol::{
    app::subdomains,
    id::CellId,
    network::{Network, Tls},
};
use serde::Serialize;

use crate::{control::Control, say, verb::deploy};

/// How long a deploy waits for its TCP ports to open.
const OPENING_MAX: Duration = Duration::from_secs(20);
const LOOK_EVERY: Duration = Duration::from_millis(500);

#[derive(Serialize)]
pub(crate) struct Listed {
    /// Null for a TCP port that does not exist yet.
    pub(crate) url: Option<String>,
    #[serde(flatten)]
    pub(crate) address: Address,
}

/// Empty if the node is too old.
pub(crate) async fn fetch(control: &Control, cell: CellId) -> Vec<Address> {
    control.probe(&format!("/v1/cells/{cell}/addresses")).await.unwrap_or_default()
}

pub(crate) async fn list(control: &Control, cell: CellId) -> Vec<Listed> {
    let all = fetch(control, cell).await;
    let node = if all.is_empty() { None } else { control.status().await.ok() };
    let (edge, https_port) = node.map(|it| (it.edge.unwrap_or_default(), it.https_port)).unwrap_or_default();
    let url = |Address { scheme, host, port, path, .. }: &Address| {
        let Some(path) = path else { return Some(format!("{scheme}://{host}:{}", (*port)?)) };
        let root = match (&scheme[..], https_port) {
            ("http", _) => deploy::url(host, &edge),
            (_, None | Some(443)) => format!("https://{host}/"),
            (_, Some(port)) => format!("https://{host}:{port}/"),
        };
        Some(root + path.trim_start_matches('/'))
    };
    all.into_iter().map(|address| Listed { url: url(&address), address }).collect()
}

/// Prints the addresses after a deploy.
pub(crate) async fn announce(control: &Control, cell: CellId, waits: bool) -> Vec<Listed> {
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
pub(crate) fn in_place_of(all: &[Listed], host: &str) -> Option<String> {
    let is_root = |it: &Listed| it.address.host == host && it.address.path.as_deref() == Some("");
    all.iter().find_map(|it| it.url.clone()).filter(|_| !all.iter().any(is_root))
}

pub(crate) fn table(all: &[Listed]) -> Option<String> {
    let row = |Listed { url, address }: &Listed| {
        [url.as_deref().unwrap_or("none"), &address.to, &clients(&address.allow)].map(say::printable)
    };
    (!all.is_empty()).then(|| format!("\n{}", say::table(["ADDRESS", "LEADS TO", "CLIENTS"], all.iter().map(row))))
}

pub(crate) fn problems(all: &[Listed]) -> impl Iterator<Item = String> {
    all.iter().filter_map(|Listed { url, address }| {
        Some(say::printable(&format!("{}: {}", url.as_ref().unwrap_or(&address.to), address.problem.as_ref()?)))
    })
}

/// One line for each, before the app has a hostname or ports.
pub(crate) fn planned(network: &Network) -> Vec<String> {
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
