//! Proofs that name a node. A replica that differs from the majority is not named for that alone, because a lying
//! leader can send different entries to two honest followers.

use std::collections::BTreeSet;

use bocage_base::id::{ContentHash, NodeId};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::{Attestation, Attested, chain};

/// Entries between the two attestations of a proof.
pub const BRIDGE_LINKS_MAX: usize = 2_048;
/// Attestations that outvote another.
const WITNESSES_MAX: usize = 16;

/// What a proof shows. It says nothing about intent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
#[cbor(index_only)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Fault {
    /// The replica signed two histories that exclude each other.
    #[n(0)]
    Forked,
    /// Its data is not what its history produces.
    #[n(1)]
    Altered,
    /// It lost entries that it had signed, as when an old disk is restored.
    #[n(2)]
    RolledBack,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub enum Proof {
    /// One replica signed both, and `later` does not continue `earlier`.
    #[n(0)]
    Equivocation {
        #[n(0)]
        earlier: Attested,
        #[n(1)]
        later: Attested,
        /// The digest of the later one's history at the earlier one's index.
        #[n(2)]
        base: ContentHash,
        /// The links that lead from `base` to the later one's digest.
        #[n(3)]
        bridge: Vec<ContentHash>,
    },
    /// All signed the same history, and only `odd` signed other content.
    #[n(1)]
    Outvoted {
        #[n(0)]
        odd: Attested,
        #[n(1)]
        others: Vec<Attested>,
    },
    /// See [`Attestation::admits`].
    #[n(2)]
    Admission(#[n(0)] Attested),
}

/// The result of a valid proof.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    pub node: NodeId,
    pub fault: Fault,
    /// The node's own statement.
    pub attestation: Attestation,
    /// The nodes that outvoted it, if any. The caller must check that they are voters of several operators.
    pub witnesses: BTreeSet<NodeId>,
}

impl Proof {
    /// The annotation under which a member submits an encoded proof to its cell.
    pub const KEY: &str = "proof/1";

    /// Checks the signatures, and that they prove a fault.
    #[must_use]
    pub fn verify(&self) -> Option<Finding> {
        let (Self::Equivocation { earlier: own, .. } | Self::Outvoted { odd: own, .. } | Self::Admission(own)) = self;
        let (node, attestation) = own.verify()?;
        let (fault, witnesses) = match self {
            Self::Equivocation { later, base, bridge, .. } => {
                let (_, later) = later.verify().filter(|(signer, _)| *signer == node)?;
                (contradiction(&attestation, &later, *base, bridge)?, BTreeSet::new())
            }
            Self::Outvoted { others, .. } => (Fault::Altered, witnesses(node, &attestation, others)?),
            Self::Admission(_) => (attestation.admits?, BTreeSet::new()),
        };
        Some(Finding { node, fault, attestation, witnesses })
    }
}

fn contradiction(
    earlier: &Attestation,
    later: &Attestation,
    base: ContentHash,
    bridge: &[ContentHash],
) -> Option<Fault> {
    let is_bridged = bridge.len() <= BRIDGE_LINKS_MAX
        && later.index.checked_sub(earlier.index) == Some(bridge.len() as u64)
        && bridge.iter().copied().fold(base, chain) == later.history;
    if !is_bridged || !earlier.is_comparable(later) || earlier.replica != later.replica {
        return None;
    }
    if base != earlier.history {
        return Some(Fault::Forked);
    }
    (bridge.is_empty() && earlier.content? != later.content?).then_some(Fault::Altered)
}

fn witnesses(node: NodeId, odd: &Attestation, others: &[Attested]) -> Option<BTreeSet<NodeId>> {
    let content = others.first()?.open()?.1.content?;
    if others.len() > WITNESSES_MAX || odd.content? == content {
        return None;
    }
    let witness = |other: &Attested| {
        let (signer, other) = other.verify()?;
        (signer != node && other.is_of_same_point(odd) && other.content == Some(content)).then_some(signer)
    };
    others.iter().map(witness).collect::<Option<BTreeSet<_>>>().filter(|nodes| nodes.len() >= 2)
}
