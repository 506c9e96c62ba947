//! A claim as it is gossiped and stored.
use bocage_base::{
    codec,
    id::{ContentHash, OperatorId},
};
use minicbor::{Decode, Encode};

use super::{Attestation, Rejection};
use crate::{
    identity::{Certified, NodeCertificate, NodeIdentity, Signed, Statement},
    record::{Content, Kind, Known, Scope, Subject},
};

/// The encoding of a signed claim. It leaves room for future fields.
const ATTESTATION_BYTES_MAX: usize = 1_024;

/// A claim, countersigned by the node that first published it. Anyone can make an attestor key, so the quota is
/// charged to that node's operator, whichever node relays the claim later.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Publication {
    #[n(0)]
    pub(super) attestation: Signed<Attestation>,
    #[n(1)]
    countersignature: Signed<Countersignature>,
    #[n(2)]
    certificate: Signed<NodeCertificate>,
}

#[derive(Debug, Encode, Decode)]
struct Countersignature {
    /// The digest of the claim's envelope.
    #[n(0)]
    attestation: ContentHash,
}

impl Statement for Countersignature {
    const DOMAIN: &'static str = "bocage/v1/countersignature";
}

impl Content for Publication {
    const KIND: Kind = Kind::CLAIM;
    const NAME: &'static str = "claim";
}

impl Publication {
    #[must_use]
    pub fn new(attestation: Signed<Attestation>, by: &NodeIdentity) -> Self {
        let countersignature = by.seal(&Countersignature { attestation: ContentHash(attestation.envelope().digest()) });
        Self { attestation, countersignature, certificate: (*by.certified().signed).clone() }
    }

    /// Checks all three signatures, and that they belong together. The certificate may have expired since.
    pub fn verify(&self) -> Result<Attestation, Rejection> {
        if codec::encode(&self.attestation).len() > ATTESTATION_BYTES_MAX {
            return Err(Rejection::Invalid("it is too large"));
        }
        let attestation = Attestation::verify(&self.attestation)?;
        let countersigned = self.countersignature.verify().map_err(|_| Rejection::Forged)?;
        self.certificate.envelope().check().map_err(|_| Rejection::Forged)?;
        let publisher = Certified::read(self.certificate.clone()).map_err(|_| Rejection::Forged)?;
        let matches = countersigned.attestation.0 == self.attestation.envelope().digest()
            && self.countersignature.key().0 == publisher.certificate.node.0;
        if matches { Ok(attestation) } else { Err(Rejection::Forged) }
    }

    pub(super) fn publisher(&self) -> Option<OperatorId> {
        Some(self.certificate.open().ok()?.operator_id())
    }
}

/// The content rule of [`Kind::CLAIM`]. Records are content-addressed, so none can displace a revocation.
///
/// The signatures are checked here and not with the frame's: older nodes relay this kind unread, and a forged claim
/// must not invalidate their frames.
pub fn rule(record: &Known, by: &NodeCertificate) -> Result<(), &'static str> {
    let body = &record.body;
    let header = (body.scope, body.subject, body.order.line, body.order.generation);
    if header != (Scope::Mesh, Subject::of(&body.content), 0, 0) {
        return Err("the claim does not match its header");
    }
    match record.says::<Publication>().ok_or(Rejection::Unreadable).and_then(Publication::verify) {
        Ok(attestation) if attestation.mesh == by.mesh => Ok(()),
        Ok(_) => Err("the claim was issued for another mesh"),
        Err(Rejection::Forged) => Err("the claim was forged or altered"),
        Err(Rejection::Invalid(why)) => Err(why),
        Err(_) => Err("the claim cannot be read"),
    }
}
