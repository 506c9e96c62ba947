//! What each release says about its group. Nothing about a group is stored on the tenant's machine.

use std::collections::BTreeMap;

use bocage_protocol::{cell::Release, network::Network};
use serde::{Deserialize, Serialize};

/// A stored format: fields may be added, and never renamed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The release's own app. A copy of a tier under another name is no member.
    pub(crate) app: String,
    pub(crate) main: String,
    /// The same in all releases that were deployed together.
    pub(crate) deploy: String,
    /// In the order in which they start.
    pub(crate) tiers: Vec<Tier>,
    /// The main app's release in the last deploy that was complete before this one.
    pub(crate) previous: Option<u64>,
    /// Another release of the main app follows once the new tiers run.
    pub(crate) is_bridge: bool,
    /// The secrets that the compose file has given to other services only.
    pub(crate) withheld: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Tier {
    pub(crate) app: String,
    pub(crate) services: Vec<String>,
    pub(crate) public_port: Option<u16>,
}

impl Record {
    /// The default if the release belongs to no group.
    pub fn of(release: &Release) -> Self {
        let record = Network::of(&release.env).group.and_then(|it| serde_json::from_value::<Self>(it).ok());
        record.filter(|it| it.app == it.main || it.app == release.app).unwrap_or_default()
    }

    pub(crate) fn store(&self, env: &mut Vec<(String, String)>) {
        let mut network = Network::of(env);
        network.group = (!self.tiers.is_empty()).then(|| serde_json::json!(self));
        network.store(env);
    }

    /// The main app, if this is a tier.
    pub fn part_of(&self) -> Option<&str> {
        (self.app != self.main).then_some(&self.main)
    }

    pub fn has_tiers(&self) -> bool {
        self.part_of().is_none() && !self.tiers.is_empty()
    }

    /// The main app, and then the tiers.
    pub(crate) fn apps(&self) -> Vec<String> {
        [&self.main].into_iter().chain(self.tiers.iter().map(|tier| &tier.app)).cloned().collect()
    }

    /// A tier's part of the group's secrets. It keeps one that it no longer uses, because a rollback would need it.
    pub(crate) fn share(&self, all: &BTreeMap<String, Vec<u8>>, held: &[String]) -> BTreeMap<String, Vec<u8>> {
        all.clone().into_iter().filter(|(name, _)| !self.withheld.contains(name) || held.contains(name)).collect()
    }

    pub(crate) fn lists(&self, app: &str) -> bool {
        self.tiers.iter().any(|it| it.app == app)
    }
}

pub(crate) fn new_deploy() -> String {
    format!("{:016x}", getrandom::u64().expect("the operating system gives randomness"))
}
