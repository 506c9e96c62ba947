//! `[accept]`: the workloads that the hoster is willing to run.

use std::{net::IpAddr, path::Path};

use bocage_protocol::capacity::Capabilities;
use ipnet::IpNet;
use serde::Deserialize;

use super::{Document, SettingsError};

#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Accept {
    kinds: Vec<Kind>,
    outbound: bool,
    private_targets: Vec<Network>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
struct Network(IpNet);

impl TryFrom<String> for Network {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let network = text.trim().parse().or_else(|_| text.trim().parse::<IpAddr>().map(IpNet::from));
        network.map(Self).map_err(|_| format!("{text:?} is not an IP address, or a network such as 10.0.0.0/24"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
struct Kind(Capabilities);

fn kinds() -> [(&'static str, Kind); 6] {
    [
        ("component", Kind(Capabilities::COMPONENT)),
        ("site", Kind(Capabilities::SITE)),
        ("container", Kind(Capabilities::AMD64 | Capabilities::ARM64)),
        ("volume", Kind(Capabilities::VOLUME)),
        ("bucket", Kind(Capabilities::BUCKET)),
        ("cache", Kind(Capabilities::REMOTE_CACHE)),
    ]
}

impl TryFrom<String> for Kind {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let typed = text.trim().to_lowercase();
        let found = kinds().into_iter().find(|(name, _)| *name == typed.strip_suffix('s').unwrap_or(&typed));
        let unknown = || format!("unknown kind {text:?}: expected one of {}", kinds().map(|(name, _)| name).join(", "));
        found.map(|(_, kind)| kind).ok_or_else(unknown)
    }
}

impl Default for Accept {
    fn default() -> Self {
        Self { kinds: kinds().map(|(_, kind)| kind).into(), outbound: true, private_targets: Vec::new() }
    }
}

impl Accept {
    pub(crate) fn read(path: &Path) -> Result<Self, SettingsError> {
        Document::read(path).map(|document| document.accept)
    }

    /// Whether backups and webhooks may go to this address although it is not public.
    pub(crate) fn allows(&self, address: IpAddr) -> bool {
        self.private_targets.iter().any(|network| network.0.contains(&address))
    }

    /// What the node must not offer, even if it could.
    pub(crate) fn refused(&self) -> Capabilities {
        let omitted = kinds().into_iter().filter(|(_, kind)| !self.kinds.contains(kind));
        omitted.fold(Capabilities::OUTBOUND.when(!self.outbound), |all, (_, kind)| all | kind.0)
    }
}
