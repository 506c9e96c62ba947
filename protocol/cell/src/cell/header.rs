//! What precedes the state in a snapshot of a guarded cell: a magic number, a length in four big-endian bytes, and the
//! [`Header`]. A bare state starts with a CBOR array, so the two cannot be confused.

use bocage_base::{
    codec::{self, Blob, DecodeError},
    id::ContentHash,
    time::Timestamp,
};
use bocage_membership::{
    attestation::Attested,
    identity::{NodeCertificate, Signed},
};
use minicbor::{Decode, Encode};

const MAGIC: &[u8] = b"BOCCELL1";
/// The header of a cell's snapshot.
const HEADER_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, Default, Encode, Decode)]
pub(super) struct Header {
    /// The running digest of the log.
    #[n(0)]
    pub(super) history: ContentHash,
    /// Identifies the writer's copy in its attestations.
    #[n(1)]
    pub(super) copy: u64,
    /// A quorum's signatures over this state, if the writer had them.
    #[n(2)]
    pub(super) seal: Vec<Voucher>,
    /// When the writer gave this state up, by its own clock.
    #[n(3)]
    pub(super) set_aside: Option<Timestamp>,
}

/// A voter's attestation of a checkpoint. The certificate shows its operator to a replica that does not know it.
#[derive(Clone, Debug, Encode, Decode)]
pub(super) struct Voucher {
    #[n(0)]
    pub(super) attested: Attested,
    #[n(1)]
    pub(super) certificate: Signed<NodeCertificate>,
}

impl Header {
    pub(super) fn before(&self, state: &[u8]) -> Blob {
        let header = codec::encode(self);
        let length = u32::try_from(header.len()).expect("a seal has a few certificates, each from one frame");
        [MAGIC, &length.to_be_bytes(), &header, state].concat().into()
    }

    /// A snapshot's header, if it has one, and its state.
    pub(super) fn split(snapshot: &[u8]) -> Result<(Option<Self>, &[u8]), DecodeError> {
        const WHAT: &str = "snapshot header";
        let Some(rest) = snapshot.strip_prefix(MAGIC) else { return Ok((None, snapshot)) };
        let (header, state) = rest
            .split_first_chunk()
            .and_then(|(length, rest)| rest.split_at_checked(u32::from_be_bytes(*length) as usize))
            .filter(|(header, _)| header.len() <= HEADER_BYTES_MAX)
            .ok_or_else(|| DecodeError { what: WHAT, why: "truncated or too long".into() })?;
        Ok((Some(codec::decode(WHAT, header)?), state))
    }

    pub(super) fn of(snapshot: &[u8]) -> Option<Self> {
        Self::split(snapshot).ok()?.0
    }
}
