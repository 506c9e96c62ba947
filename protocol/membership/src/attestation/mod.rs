//! What replicas sign about their copy of an app, and the proofs of a fault that these signatures make.

mod proof;
#[cfg(test)]
mod tests;

use bocage_base::id::{CellId, ContentHash, NodeId};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

use crate::identity::{Envelope, Envelopes, PublicKey, Signed, Statement};

pub use proof::{BRIDGE_LINKS_MAX, Fault, Finding, Proof};

/// One of an app's replicated logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
#[cbor(index_only)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Log {
    #[n(0)]
    Cell,
    #[n(1)]
    Volumes,
}

/// A replica's statement that it has applied a log up to an index, and has those entries on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Attestation {
    #[n(0)]
    pub cell: CellId,
    #[n(1)]
    pub log: Log,
    /// Attestations of different epochs never conflict.
    #[n(2)]
    pub epoch: u64,
    /// Identifies the signer's copy. It must change whenever the copy is replaced by one that may not continue it.
    #[n(3)]
    pub replica: u64,
    #[n(4)]
    pub index: u64,
    /// The running digest, [chained](chain) once for each entry.
    #[n(5)]
    pub history: ContentHash,
    /// The root hash of the data, computed from the copy itself. Equal histories must give equal roots.
    #[n(6)]
    pub content: Option<ContentHash>,
    /// Differs each time the copy is opened, so that it can recognise what it signed before.
    #[n(7)]
    pub run: u64,
    /// The signer has found this fault in its own copy. Such a statement attests nothing else.
    #[n(8)]
    pub admits: Option<Fault>,
}

impl Statement for Attestation {
    const DOMAIN: &'static str = "bocage/v1/replica-attestation";
}

impl Attestation {
    #[must_use]
    pub const fn new(cell: CellId, log: Log, epoch: u64, replica: u64, index: u64, history: ContentHash) -> Self {
        Self { cell, log, epoch, replica, index, history, content: None, run: 0, admits: None }
    }

    /// Whether both attest the same log in the same epoch.
    #[must_use]
    pub fn is_comparable(&self, other: &Self) -> bool {
        (self.cell, self.log, self.epoch) == (other.cell, other.log, other.epoch)
            && self.admits.or(other.admits).is_none()
    }

    /// Whether both attest the same history at the same index.
    #[must_use]
    pub fn is_of_same_point(&self, other: &Self) -> bool {
        self.is_comparable(other) && (self.index, self.history) == (other.index, other.history)
    }
}

/// The running digest after an entry whose hash is `link`.
#[must_use]
pub fn chain(history: ContentHash, link: ContentHash) -> ContentHash {
    ContentHash(*blake3::keyed_hash(&history.0, &link.0).as_bytes())
}

/// A node's statement that a key attests its volumes, so that the volume service does not need the node's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Deputy {
    #[n(0)]
    pub key: PublicKey,
}

impl Statement for Deputy {
    const DOMAIN: &'static str = "bocage/v1/deputy";
}

impl Deputy {
    #[must_use]
    pub const fn new(key: PublicKey) -> Self {
        Self { key }
    }
}

/// An attestation, signed by a node or its deputy.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Attested {
    #[n(0)]
    signed: Signed<Attestation>,
    #[n(1)]
    deputy: Option<Box<Signed<Deputy>>>,
}

impl Attested {
    #[must_use]
    pub fn new(signed: Signed<Attestation>, deputy: Option<Signed<Deputy>>) -> Self {
        Self { signed, deputy: deputy.map(Box::new) }
    }

    /// The node that answers for it and its statement, without a check of the signatures.
    #[must_use]
    pub fn open(&self) -> Option<(NodeId, Attestation)> {
        let attestation = self.signed.open().ok()?;
        let Some(deputy) = &self.deputy else { return Some((NodeId(self.signed.key().0), attestation)) };
        let is_delegated = deputy.open().ok()?.key == self.signed.key() && attestation.log == Log::Volumes;
        is_delegated.then_some((NodeId(deputy.key().0), attestation))
    }

    /// As [`Self::open`], if the signatures are valid.
    #[must_use]
    pub fn verify(&self) -> Option<(NodeId, Attestation)> {
        let mut envelopes = Vec::new();
        self.envelopes(&mut envelopes);
        self.open().filter(|_| envelopes.iter().all(|it| it.check().is_ok()))
    }
}

impl Envelopes for Attested {
    fn envelopes<'a>(&'a self, into: &mut Vec<&'a Envelope>) {
        into.push(self.signed.envelope());
        into.extend(self.deputy.as_deref().map(Signed::envelope));
    }
}
