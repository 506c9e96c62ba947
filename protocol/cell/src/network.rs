//! How an app is reached besides its public port, and how it relates to its tenant's other apps.
//!
//! The settings are one JSON entry of the release's environment. They are therefore signed, roll back with the release,
//! and reach every member and lease holder.

use std::{collections::BTreeMap, fmt, net::IpAddr};

use bocage_scheduling::capacity::Capabilities;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The name of the entry in the release's environment.
pub const NETWORK_VARIABLE: &str = "BOCAGE_NETWORK";
/// The record of an app's own public ports. Any node may read it, because the one that allotted them may have left.
pub const PORTS_KEY: &str = "ports/1";
/// Routes of one app.
pub const ROUTES_MAX: usize = 64;
/// Public TCP ports of one app.
pub const TCP_PORTS_MAX: usize = 8;
/// Entries of `allow_from`, and of a TCP port's `allow`.
pub const ALLOWED_MAX: usize = 256;

/// Unknown fields are an error, so that a node never overlooks a restriction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Network {
    #[serde(skip_serializing_if = "is_default")]
    pub routes: Vec<Route>,
    #[serde(skip_serializing_if = "is_default")]
    pub tcp: Vec<TcpPort>,
    #[serde(skip_serializing_if = "is_default")]
    pub allow_from: Vec<Caller>,
    /// The app that this one's instances should be close to.
    #[serde(skip_serializing_if = "is_default")]
    pub near: Option<String>,
    /// Lowercase names that lead to services of other apps. Containers resolve them, and a route may name one.
    #[serde(skip_serializing_if = "is_default")]
    pub links: BTreeMap<String, Link>,
    /// The CLI's record of the apps that one compose file became. Nodes do not read it.
    #[serde(skip_serializing_if = "is_default")]
    pub group: Option<serde_json::Value>,
}

/// A port within an app.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Endpoint {
    /// `None`: the app's only service, or the first that listens.
    #[serde(default, skip_serializing_if = "is_default")]
    pub service: Option<String>,
    pub port: u16,
}

/// Sends some HTTP requests to another port than the public one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Route {
    /// A custom domain, or without a dot a name below the app's hostname. `None`: any.
    #[serde(skip_serializing_if = "is_default")]
    pub host: Option<String>,
    /// Whole segments without a final slash, such as `/api`. Empty for every path.
    #[serde(skip_serializing_if = "is_default")]
    pub path: String,
    pub to: Endpoint,
    /// The service sees the path without the matched part.
    #[serde(skip_serializing_if = "is_default")]
    pub strip_prefix: bool,
    /// Send every request as cleartext HTTP/2.
    #[serde(skip_serializing_if = "is_default")]
    pub http2: bool,
    /// A cookie keeps each visitor with one instance.
    #[serde(skip_serializing_if = "is_default")]
    pub sticky: bool,
}

/// A port that takes TCP connections from outside the mesh.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct TcpPort {
    pub to: Endpoint,
    #[serde(skip_serializing_if = "is_default")]
    pub tls: Tls,
    /// The clients' networks. Empty for any.
    #[serde(skip_serializing_if = "is_default")]
    pub allow: Vec<IpNet>,
    /// The version of the PROXY protocol header that precedes the client's bytes: 1 or 2.
    #[serde(skip_serializing_if = "is_default")]
    pub proxy_protocol: Option<u8>,
}

/// What the app's node does about TLS on a [`TcpPort`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Tls {
    /// The bytes pass unchanged, on a port of the app's own.
    #[default]
    None,
    /// The connection starts with TLS, on a shared port. The service gets cleartext.
    Terminate,
    /// The same with the handshake of `PostgreSQL`.
    Postgres,
}

/// An app of the same tenant that may connect to this one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Caller {
    pub app: String,
    /// Only to this service.
    #[serde(skip_serializing_if = "is_default")]
    pub service: Option<String>,
    /// Only to this port.
    #[serde(skip_serializing_if = "is_default")]
    pub port: Option<u16>,
}

/// A service in another app of the same tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Link {
    pub app: String,
    pub service: String,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Network {
    /// The settings in a release's environment. Unreadable ones expose nothing.
    #[must_use]
    pub fn of(env: &[(String, String)]) -> Self {
        Self::read(env).unwrap_or_default()
    }

    /// Like [`Self::of`], but says why they are unreadable.
    pub fn read(env: &[(String, String)]) -> Result<Self, String> {
        let Some((_, text)) = env.iter().find(|(name, _)| name == NETWORK_VARIABLE) else { return Ok(Self::default()) };
        let network: Self = serde_json::from_str(text)
            .map_err(|error| format!("cannot read the network settings, which may need a newer node: {error}"))?;
        if network.routes.len() > ROUTES_MAX || network.tcp.len() > TCP_PORTS_MAX {
            return Err(format!("an app has at most {ROUTES_MAX} routes and {TCP_PORTS_MAX} public TCP ports"));
        }
        Ok(network)
    }

    /// Replaces the entry in a sorted environment. The defaults need none.
    pub fn store(&self, env: &mut Vec<(String, String)>) {
        env.retain(|(name, _)| name != NETWORK_VARIABLE);
        if !is_default(self) {
            let at = env.partition_point(|(name, _)| name.as_str() < NETWORK_VARIABLE);
            env.insert(at, (NETWORK_VARIABLE.into(), serde_json::to_string(self).expect("all keys are strings")));
        }
    }

    /// What a node must support to run an instance.
    #[must_use]
    pub fn needs(&self) -> Capabilities {
        Capabilities::NETWORK.when(!is_default(self)) | Capabilities::PUBLIC_TCP.when(!self.tcp.is_empty())
    }

    /// Where a connection from the tenant's app `caller` may go, if it asks for `wanted`.
    #[must_use]
    pub fn admits(&self, caller: &str, wanted: &Endpoint) -> Vec<Endpoint> {
        let fits = |it: &&Caller| {
            it.app == caller
                && it.port.is_none_or(|port| port == wanted.port)
                && it.service.as_ref().zip(wanted.service.as_ref()).is_none_or(|(a, b)| a.eq_ignore_ascii_case(b))
        };
        let narrow = |it: &Caller| Endpoint::new(it.service.clone().or_else(|| wanted.service.clone()), wanted.port);
        self.allow_from.iter().filter(fits).map(narrow).collect()
    }
}

impl Endpoint {
    #[must_use]
    pub const fn new(service: Option<String>, port: u16) -> Self {
        Self { service, port }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.service {
            Some(service) => write!(f, "{service}:{}", self.port),
            None => write!(f, "port {}", self.port),
        }
    }
}

impl TcpPort {
    #[must_use]
    pub fn allows(&self, client: IpAddr) -> bool {
        self.allow.is_empty() || self.allow.iter().any(|network| network.contains(&client.to_canonical()))
    }
}

impl Caller {
    #[must_use]
    pub const fn new(app: String, service: Option<String>, port: Option<u16>) -> Self {
        Self { app, service, port }
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.service, self.port) {
            (None, None) => f.write_str(&self.app),
            (Some(service), None) => write!(f, "{} to {service}", self.app),
            (service, Some(port)) => write!(f, "{} to {}", self.app, Endpoint::new(service.clone(), port)),
        }
    }
}

impl Link {
    #[must_use]
    pub const fn new(app: String, service: String) -> Self {
        Self { app, service }
    }
}
