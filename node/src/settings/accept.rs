//! `[accept]`: the workloads that the hoster is willing to run.

use std::path::Path;

use bocage_protocol::capacity::Capabilities;
use serde::Deserialize;

use super::{Document, SettingsError};

#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Accept {
    kinds: Vec<Kind>,
    outbound: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
struct Kind(Capabilities);

fn kinds() -> [(&'static str, Kind); 5] {
    [
        ("component", Kind(Capabilities::COMPONENT)),
        ("site", Kind(Capabilities::SITE)),
        ("container", Kind(Capabilities::AMD64 | Capabilities::ARM64)),
        ("volume", Kind(Capabilities::VOLUME)),
        ("bucket", Kind(Capabilities::BUCKET)),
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
        Self { kinds: kinds().map(|(_, kind)| kind).into(), outbound: true }
    }
}

impl Accept {
    pub(crate) fn read(path: &Path) -> Result<Self, SettingsError> {
        Document::read(path).map(|document| document.accept)
    }

    /// What the node must not offer, even if it could.
    pub(crate) fn refused(&self) -> Capabilities {
        let omitted = kinds().into_iter().filter(|(_, kind)| !self.kinds.contains(kind));
        omitted.fold(Capabilities::OUTBOUND.when(!self.outbound), |all, (_, kind)| all | kind.0)
    }
}
