//! Round trips between nodes, as both ends report them, and otherwise as their countries suggest.

use std::{collections::BTreeMap, fmt};

use bocage_base::{
    codec::Blob,
    id::{NodeId, OperatorId},
    resources::Jurisdiction,
    time::millis,
};

use super::estimated_round_trip;
use crate::{
    capacity::reserve::Reserve,
    shares::{Holdings, MeasuredHoldings},
};

/// The peers that one node reports a round trip to. A longer report is ignored.
pub const MEASURED_PEERS_MAX: usize = 32;

/// A node and its country.
pub type Location = (NodeId, Jurisdiction);

/// One node's round trips in milliseconds, by the first eight bytes of each peer's id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Measurements(pub(crate) BTreeMap<u64, u16>);

fn prefix(node: NodeId) -> u64 {
    node.0.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

impl FromIterator<(NodeId, u16)> for Measurements {
    fn from_iter<T: IntoIterator<Item = (NodeId, u16)>>(peers: T) -> Self {
        Self(peers.into_iter().map(|(peer, ms)| (prefix(peer), ms)).collect())
    }
}

impl Measurements {
    /// The content of a holdings record that carries them.
    #[must_use]
    pub fn beside(self, holdings: Holdings) -> Blob {
        Reserve::default().report(holdings, self)
    }

    /// Those in the content of a holdings record, if it has valid ones.
    #[must_use]
    pub fn read(content: &[u8]) -> Option<Self> {
        MeasuredHoldings::read(content)?.round_trips.filter(|it| it.len() <= MEASURED_PEERS_MAX).map(Self)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct RoundTrip {
    pub ms: u64,
    /// Otherwise it is estimated from the countries.
    pub is_measured: bool,
}

impl RoundTrip {
    #[must_use]
    pub const fn new(ms: u64, is_measured: bool) -> Self {
        Self { ms, is_measured }
    }
}

impl fmt::Display for RoundTrip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms {}", self.ms, if self.is_measured { "measured" } else { "estimated" })
    }
}

/// Every node's report, with its owner.
#[derive(Clone, Debug, Default)]
pub struct RoundTrips(BTreeMap<NodeId, (OperatorId, Measurements)>);

impl RoundTrips {
    pub fn insert(&mut self, node: NodeId, owner: OperatorId, measurements: Measurements) {
        self.0.insert(node, (owner, measurements));
    }

    pub(super) fn has_report_of(&self, node: NodeId) -> bool {
        self.0.contains_key(&node)
    }

    /// The higher of both ends' reports. One owner alone can raise the estimate, but never lower it.
    #[must_use]
    pub fn between(&self, a: Location, b: Location) -> Option<RoundTrip> {
        if a.0 == b.0 {
            return Some(RoundTrip::new(0, true));
        }
        let report = |by: NodeId, of: NodeId| {
            let (owner, measurements) = self.0.get(&by)?;
            Some((RoundTrip::new((*measurements.0.get(&prefix(of))?).into(), true), owner))
        };
        let (there, back) = (report(a.0, b.0), report(b.0, a.0));
        let reported = there.max(back).map(|(round_trip, _)| round_trip);
        if there.zip(back).is_some_and(|((_, one), (_, other))| one != other) {
            return reported;
        }
        reported.max(Some(RoundTrip::new(millis(estimated_round_trip(a.1, b.1)?), false)))
    }

    /// From a writer to the nearest quorum of `voters`.
    #[must_use]
    pub fn to_quorum(&self, writer: Location, voters: &[Location]) -> Option<RoundTrip> {
        let mut known: Vec<_> = voters.iter().filter_map(|voter| self.between(writer, *voter)).collect();
        known.sort_unstable();
        known.get(voters.len() / 2).copied()
    }
}
