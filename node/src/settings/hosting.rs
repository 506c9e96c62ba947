//! The optional sections of `bocage.toml` that say how the node serves apps.
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
};

use bocage_edge::TrustedProxy;
use serde::{Deserialize, Deserializer, de::Error as _};

use super::{Document, SettingsError};

/// Separate from [`super::Settings`], which programs build field by field and which therefore cannot grow.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Hosting {
    /// From `[offer]`.
    pub bandwidth: super::Bandwidth,
    pub edge: EdgeSettings,
    pub wasm: WasmSettings,
    pub runner: Option<RunnerSettings>,
    pub public: PublicSettings,
    pub acme: Option<AcmeSettings>,
    pub dns: DnsSettings,
    pub(crate) tcp: Option<super::TcpSettings>,
    pub control: ControlSettings,
    pub billing: bocage_billing::Seller,
    /// `margin` and `hold` under `[billing]`, for new invites.
    pub clauses: bocage_protocol::cell::billing::Clauses,
    /// All of `[billing]`.
    pub(crate) business: bocage_billing::Business,
    pub(crate) customers: bocage_customers::settings::CustomerSettings,
    pub(crate) mail: Option<bocage_customers::settings::MailSettings>,
}

/// `[runner]`. The section's presence opts in to containers and volumes.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct RunnerSettings {
    /// Absolute, or relative to the node's directory.
    pub socket: PathBuf,
}

/// Where the packaged runner listens.
pub(crate) const RUNNER_SOCKET: &str = "/run/bocage-runner/runner.sock";

impl Default for RunnerSettings {
    fn default() -> Self {
        Self { socket: RUNNER_SOCKET.into() }
    }
}

/// `[edge]`
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct EdgeSettings {
    /// Reverse proxies that may report the client's address and scheme.
    pub trusted_proxies: Vec<TrustedProxy>,
    /// For each client. 0: unlimited. `None`: a generous limit, for public addresses only.
    #[serde(deserialize_with = "super::quantities::optional_count")]
    pub requests_per_second: Option<u32>,
    /// `None`: ten seconds' worth.
    #[serde(deserialize_with = "super::quantities::optional_count")]
    pub request_burst: Option<std::num::NonZeroU32>,
}

/// `[wasm]`
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct WasmSettings {
    /// Run WASI 0.3 components. Wasmtime's support for them is experimental.
    pub wasi_0_3: bool,
}

/// `[public]`
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct PublicSettings {
    /// IP addresses or DNS names at which visitors reach this node. With any, it is a public edge.
    #[serde(deserialize_with = "addresses")]
    pub addresses: Vec<String>,
    /// The listener for apps' HTTPS and the tenants' endpoint.
    pub https: Option<SocketAddr>,
    /// The port that visitors use, if a router forwards it to `https`.
    pub https_port: Option<u16>,
    /// Redirect HTTP to HTTPS for hostnames with a certificate.
    pub redirect: bool,
    /// A directory with `ca.pem` and `ca.key`, as `bocage demo` creates it, to use instead of ACME.
    pub local_ca: Option<PathBuf>,
}

impl Default for PublicSettings {
    fn default() -> Self {
        Self { addresses: Vec::new(), https: None, https_port: None, redirect: true, local_ca: None }
    }
}

/// `[acme]`. The section's presence accepts the CA's terms of service.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AcmeSettings {
    /// `letsencrypt`, or the URL of a directory.
    pub directory: String,
    pub contact: Option<String>,
    /// A PEM file of further roots to trust for that URL.
    pub root: Option<PathBuf>,
    /// For CAs that require external account binding.
    pub external_key_id: Option<String>,
    pub external_key: Option<String>,
    /// New names in the zone for each tenant. The default depends on the CA.
    pub new_names_per_week: Option<usize>,
    /// `[acme.fallback]`: a second CA.
    pub fallback: Option<Box<Self>>,
}

/// `[dns]`
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct DnsSettings {
    /// Where to serve the mesh's zone, over UDP and TCP.
    pub listen: Option<SocketAddr>,
    pub nameservers: BTreeMap<String, Vec<IpAddr>>,
    pub caa: Vec<String>,
    pub(crate) records: Vec<ZoneRecord>,
    /// Of apps' addresses, in seconds.
    pub ttl: u32,
    /// Recursive resolvers for proofs of domains. Empty: the system's, on a public edge or with `[acme]`.
    #[serde(deserialize_with = "resolvers")]
    pub resolvers: Vec<SocketAddr>,
}

impl Default for DnsSettings {
    fn default() -> Self {
        Self {
            listen: None,
            nameservers: BTreeMap::new(),
            caa: Vec::new(),
            records: Vec::new(),
            ttl: 5,
            resolvers: Vec::new(),
        }
    }
}

/// An entry of `dns.records`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ZoneRecord {
    pub(crate) name: String,
    pub(crate) r#type: String,
    pub(crate) value: String,
}

/// `[control]`
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ControlSettings {
    /// The control port admits only invited tenants, as the public endpoint does.
    pub invited_only: bool,
    /// `/metrics`, which needs no authentication, names apps and tenants with their traffic.
    pub metrics_by_app: bool,
}

fn addresses<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let parse = |text: &String| match text.trim().trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => Err(format!("visitors cannot reach {ip}: use this machine's public address")),
        Ok(ip) => Ok(ip.to_canonical().to_string()),
        Err(_) if text.parse::<SocketAddr>().is_ok() => Err(format!("{text:?} has a port: set that in `https`")),
        Err(_) => bocage_dns::hostname(text).map_err(|error| error.to_string()),
    };
    Vec::<String>::deserialize(deserializer)?.iter().map(|text| parse(text).map_err(D::Error::custom)).collect()
}

fn resolvers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<SocketAddr>, D::Error> {
    let parse = |text: &String| {
        let address = text.trim().parse().or_else(|_| text.trim().parse().map(|ip| SocketAddr::new(ip, 53)));
        address.map_err(|_| D::Error::custom(format!("{text:?} is not an IP address with an optional port")))
    };
    Vec::<String>::deserialize(deserializer)?.iter().map(parse).collect()
}

impl Hosting {
    /// Reads the settings file in a node's directory.
    pub fn read(path: &Path) -> Result<Self, SettingsError> {
        let document = Document::read(path)?;
        Ok(Self {
            bandwidth: document.offer.map(|it| it.bandwidth).unwrap_or_default(),
            edge: document.edge,
            wasm: document.wasm,
            runner: document.runner,
            public: document.public,
            acme: document.acme,
            dns: document.dns,
            tcp: document.tcp,
            control: document.control,
            billing: document.billing.seller.clone(),
            clauses: document.billing.clauses,
            business: document.billing,
            customers: document.customers,
            mail: document.mail,
        })
    }
}
