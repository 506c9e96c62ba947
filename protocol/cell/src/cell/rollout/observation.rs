//! What lease holders see of their instances. A lease says who may serve, and this says whether anything does.

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

use super::Revision;

/// An instance that has had nothing to report has no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Observations {
    /// By instance number, each with a serial that must rise.
    #[n(0)]
    pub instances: BTreeMap<u64, (u64, Observation)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Observation {
    /// The last revision that started.
    #[n(0)]
    pub started: Option<Revision>,
    /// A start that is taking a while.
    #[n(1)]
    pub starting: Option<Revision>,
    #[n(2)]
    pub trouble: Option<Trouble>,
}

/// Why an instance does not serve properly.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[non_exhaustive]
pub struct Trouble {
    #[n(0)]
    pub severity: Severity,
    /// A clause, such as "service web exited with status 1".
    #[n(1)]
    pub detail: String,
}

/// In ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[non_exhaustive]
pub enum Severity {
    /// It takes requests.
    #[n(0)]
    Degraded,
    #[n(1)]
    Starting,
    #[n(2)]
    Down,
}

impl Observations {
    /// Apply takes only the entry of the writer's own lease.
    pub const KEY: &str = "observations/1";

    #[must_use]
    pub fn of(&self, instance: u64) -> Option<&Observation> {
        self.instances.get(&instance).map(|(_, observation)| observation)
    }
}

impl Trouble {
    /// Keeps the first 200 bytes of `detail`, because a description carries one for each instance.
    #[must_use]
    pub fn new(severity: Severity, detail: &str) -> Self {
        Self { severity, detail: detail[..detail.floor_char_boundary(200)].into() }
    }
}
