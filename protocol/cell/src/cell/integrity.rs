//! What a cell publishes about faults that its members have proven, and conflicts that they have not.

use std::time::Duration;

use bocage_base::{
    codec,
    id::{NodeId, OperatorId},
    time::Timestamp,
};
use bocage_membership::attestation::{Fault, Log};
use minicbor::{Decode, Encode};

use super::{Annotation, Description, history::Location};

/// An app avoids a named operator for this long.
pub const AVOIDED_FOR: Duration = Duration::from_hours(30 * 24);

/// A member against which the cell has verified a proof.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Named {
    #[n(0)]
    pub at: Location,
    #[n(1)]
    pub log: Log,
    #[n(2)]
    pub fault: Fault,
    #[n(3)]
    pub time: Timestamp,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Integrity {
    /// Within the last [`AVOIDED_FOR`].
    #[n(0)]
    pub named: Vec<Named>,
    /// The voters whose history differs from that of the replica which describes the app. This is not committed, so
    /// that a leader cannot withhold it.
    #[n(1)]
    pub conflicts: Vec<NodeId>,
}

impl Integrity {
    pub(super) const KEY: &str = "integrity/1";

    #[must_use]
    pub fn avoids(&self, operator: OperatorId) -> bool {
        self.named.iter().any(|it| it.at.operator_id == operator)
    }
}

impl Description {
    #[must_use]
    pub fn integrity(&self) -> Integrity {
        let hosting = self.hosting.as_ref().filter(|_| self.rules >= super::state::RULES_OF_INTEGRITY);
        let annotation = hosting.and_then(|it| it.annotations.get(Integrity::KEY));
        // No node can sign as the zero node.
        let annotation = annotation.filter(|it| it.by == NodeId::default());
        annotation.and_then(|it| codec::decode("integrity", &it.value).ok()).unwrap_or_default()
    }

    pub(super) fn with_integrity(mut self, integrity: &Integrity) -> Self {
        if *integrity != Integrity::default() {
            let annotation = Annotation { version: 1, by: NodeId::default(), value: codec::encode(integrity) };
            self.hosting.get_or_insert_default().annotations.insert(Integrity::KEY.into(), annotation);
        }
        self
    }
}
