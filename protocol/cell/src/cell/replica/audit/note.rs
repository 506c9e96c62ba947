//! The audit's messages. Each travels as the context of a [`RaftMessage`] of a kind that Raft does not have.

use bocage_base::{
    codec::{self, Blob, DecodeError},
    id::{ContentHash, ReplicaId},
};
use bocage_membership::{
    attestation::Attested,
    identity::{Envelope, Envelopes, NodeCertificate, Signed},
};
use minicbor::{Decode, Encode};

use crate::cell::{RaftMessage, header::Voucher};

const KIND: u8 = 64;
/// A message of the audit. The largest carries a proof.
const NOTE_BYTES_MAX: usize = 96 << 10;

#[derive(Clone, Debug, Encode, Decode)]
pub(in crate::cell) enum Note {
    /// The sender's history. With `asks`, the receiver answers with its own.
    #[n(0)]
    Attest {
        #[n(0)]
        attested: Attested,
        #[n(1)]
        asks: bool,
    },
    /// The same for the sender's state at its newest checkpoint.
    #[n(1)]
    Vouch {
        #[n(0)]
        voucher: Voucher,
        #[n(1)]
        asks: bool,
    },
    /// In a conflict: a third voter's attestation of the sender's history.
    #[n(2)]
    Backing(#[n(0)] Attested),
    #[n(3)]
    Proof(#[n(0)] Blob),
    /// The newest attestation that the sender has from the receiver.
    #[n(4)]
    Reminder(#[n(0)] Attested),
    /// The sender's log ends here, before entries that its leader counts as acknowledged.
    #[n(5)]
    Short(#[n(0)] u64),
    /// In a conflict: the sender asks for the receiver's state.
    #[n(6)]
    Want {
        #[n(0)]
        applied: u64,
    },
    /// The answer, in the message's `snapshot`.
    #[n(7)]
    Offer,
    #[n(8)]
    AmIRemoved,
    #[n(9)]
    Removal {
        #[n(0)]
        is_removed: bool,
        #[n(1)]
        anchor: Option<ContentHash>,
        #[n(2)]
        certificate: Signed<NodeCertificate>,
    },
}

impl RaftMessage {
    /// Whether it belongs to the replicas' audit of each other, and not to Raft.
    #[must_use]
    pub const fn is_of_audit(&self) -> bool {
        self.kind == KIND
    }
}

impl Note {
    pub(in crate::cell) fn read(message: &RaftMessage) -> Result<Self, DecodeError> {
        const WHAT: &str = "audit message";
        if message.context.len() > NOTE_BYTES_MAX {
            return Err(DecodeError { what: WHAT, why: "too long".into() });
        }
        codec::decode(WHAT, &message.context)
    }

    pub(in crate::cell) fn addressed(&self, from: ReplicaId, to: ReplicaId) -> RaftMessage {
        RaftMessage { kind: KIND, to: to.0, from: from.0, context: codec::encode(self), ..RaftMessage::default() }
    }
}

/// Certificates and proofs are checked where they are used.
impl Envelopes for Note {
    fn envelopes<'a>(&'a self, into: &mut Vec<&'a Envelope>) {
        match self {
            Self::Attest { attested, .. }
            | Self::Vouch { voucher: Voucher { attested, .. }, .. }
            | Self::Backing(attested)
            | Self::Reminder(attested) => attested.envelopes(into),
            Self::Proof(_)
            | Self::Short(_)
            | Self::Want { .. }
            | Self::Offer
            | Self::AmIRemoved
            | Self::Removal { .. } => {}
        }
    }
}
