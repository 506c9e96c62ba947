//! What the nodes that host an app record in its cell. From rules 19 on.

use std::collections::BTreeMap;

use bocage_base::{
    codec::Blob,
    id::{CellId, NodeId, ReplicaId},
    time::Timestamp,
};
use bocage_membership::identity::Statement;
use minicbor::{Decode, Encode};

use super::Description;

/// Signed by a member or lease holder.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct HostReport {
    #[n(0)]
    pub cell: CellId,
    #[n(1)]
    pub line: u64,
    #[n(2)]
    pub action: HostAction,
}

impl Statement for HostReport {
    const DOMAIN: &'static str = "bocage/v1/host-report";
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum HostAction {
    /// This learner holds the app's blobs and volumes, and may be promoted.
    #[n(0)]
    Ready(#[n(0)] ReplicaId),
    /// Replaces the signer's earlier eviction.
    #[n(1)]
    Evict(#[n(0)] Eviction),
    /// Compare-and-swap of an annotation. The outcome is `Written` or `Conflict`.
    #[n(2)]
    Annotate {
        #[n(0)]
        key: String,
        /// 0: absent.
        #[n(1)]
        expected: u64,
        #[n(2)]
        value: Blob,
    },
    /// The signer endorses this member to publish signed bindings. From rules 20 on.
    #[n(3)]
    Vouch(#[n(0)] NodeId),
    /// From rules 21 on. Each action has its own signers.
    #[n(4)]
    Billing(#[n(0)] Box<super::billing::Action>),
    /// Replaces the signer's earlier objections. From rules 22 on.
    #[n(5)]
    Object(#[n(0)] super::Objections),
    /// Adds to the timeline. From rules 22 on, like the next two.
    #[n(6)]
    Note(#[n(0)] super::history::Note),
    /// A voter has lost or regained its connection to one of the app's nodes. Repairs do not depend on it.
    #[n(7)]
    Reachability {
        #[n(0)]
        node: NodeId,
        #[n(1)]
        is_reachable: bool,
    },
    /// The signer confirms that these nodes, in ascending order, are the voters.
    #[n(8)]
    Endorse(#[n(0)] Vec<NodeId>),
}

/// A node's request to be replaced. It keeps its data and serves until then. Naming nothing withdraws it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Eviction {
    #[n(0)]
    pub replica: Option<ReplicaId>,
    /// The instance's number.
    #[n(1)]
    pub instance: Option<u64>,
    /// For the tenant. The cell puts the operator's name in front.
    #[n(2)]
    pub reason: String,
    /// Must rise, so that an old request cannot be replayed.
    #[n(3)]
    pub made: Timestamp,
}

/// A small value that the app's daemons share, and that the cell does not interpret.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Annotation {
    /// The index of the entry that wrote it.
    #[n(0)]
    pub version: u64,
    #[n(1)]
    pub by: NodeId,
    #[n(2)]
    pub value: Blob,
}

/// Part of a cell's state. Only the app's nodes can read it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Hosting {
    /// The last learner that reported [`HostAction::Ready`].
    #[n(0)]
    pub ready: Option<ReplicaId>,
    /// Kept after the node has left, so that the tenant can see why.
    #[n(1)]
    pub evictions: BTreeMap<NodeId, Eviction>,
    #[n(2)]
    pub annotations: BTreeMap<String, Annotation>,
    /// The voters at the time of the first volume: the initial members of the volumes' Raft group.
    #[n(3)]
    pub volume_founders: Vec<(ReplicaId, NodeId)>,
    /// `None` until a voter starts the meters.
    #[n(4)]
    pub account: Option<Box<super::billing::Account>>,
    /// By voter.
    #[cbor(n(5), skip_if = "BTreeMap::is_empty")]
    pub objections: BTreeMap<NodeId, super::Objections>,
    /// From rules 22 on.
    #[n(6)]
    pub history: Option<super::history::HistoryHead>,
}

impl Description {
    #[must_use]
    pub fn annotation(&self, key: &str) -> Option<&Annotation> {
        self.hosting.as_ref()?.annotations.get(key)
    }
}
