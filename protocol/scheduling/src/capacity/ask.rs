//! What a sponsor asks of a jurisdiction, and what it is told.
use bocage_base::{
    id::NodeId,
    resources::{Jurisdiction, Resources},
};
use bocage_membership::membership::Address;
use minicbor::{Decode, Encode};

use crate::capacity::Candidate;

/// So many nodes are named that the cap on dominance left out; more stay unnamed, and are left out all the same.
pub const WITHHELD_MAX: usize = 32;

/// Which candidates are wanted.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Ask {
    /// In which jurisdiction.
    #[n(0)]
    pub jurisdiction: Jurisdiction,
    /// With at least so much free.
    #[n(1)]
    pub need: Resources,
    /// At most so many, of distinct operators where possible.
    #[n(2)]
    pub count: u32,
    /// Orders those who ask the same price, so that not everybody is told the same few. Left out: 0.
    #[n(3)]
    pub salt: Option<u64>,
    /// Only this node is of use, whatever it asks. A gate of an earlier release names others too, and perhaps not it.
    #[n(4)]
    pub only: Option<NodeId>,
    /// Nodes with these capabilities are named first.
    #[n(5)]
    pub prefers: Option<super::Capabilities>,
    /// So are nodes that meet these requirements.
    #[n(6)]
    pub requires: Option<Box<bocage_membership::claims::Requirements>>,
}

/// Who is there.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Named {
    /// Candidates and where they are reached, best first. At most [`super::ANSWER_MAX`].
    pub candidates: Vec<(Candidate, Vec<Address>)>,
    /// Nodes that a gateway of an earlier release omitted for the dominance cap. At most [`WITHHELD_MAX`].
    pub withheld: Vec<NodeId>,
}
