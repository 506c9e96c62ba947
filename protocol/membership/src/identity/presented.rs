//! The certificate with which a node introduces itself. Each of its peers keeps what it reads there; peers in one process with it, as in a
//! simulation, keep what the node has read itself.
use std::{ops::Deref, sync::Arc};

use bocage_base::{codec::Common, id::MeshId, time::Timestamp};
use minicbor::{Decode, Decoder, Encode, Encoder, decode, encode};

use super::{CertificateError, Certified, NodeCertificate, NodeIdentity, Signed};

/// See the module. It is encoded, and compared, as the signed certificate that it is.
#[derive(Clone, Debug)]
pub struct Presented {
    signed: Common<Signed<NodeCertificate>>,
    read: Option<Arc<Certified>>,
}

impl Presented {
    /// Reads it, once its signature was checked, and checks what it says.
    ///
    /// # Errors
    /// When it does not count in `mesh` at `wall`.
    pub fn accept(&self, mesh: MeshId, wall: Timestamp) -> Result<Arc<Certified>, CertificateError> {
        let by = self.read.clone().map_or_else(|| Certified::read(self.signed.clone()).map(Arc::new), Ok)?;
        by.certificate.check(mesh, wall)?;
        Ok(by)
    }
}

impl From<&NodeIdentity> for Presented {
    fn from(identity: &NodeIdentity) -> Self {
        let own = identity.certified();
        Self { signed: own.signed.clone(), read: Some(Arc::clone(own)) }
    }
}

impl From<Signed<NodeCertificate>> for Presented {
    fn from(signed: Signed<NodeCertificate>) -> Self {
        Self { signed: signed.into(), read: None }
    }
}

impl Deref for Presented {
    type Target = Signed<NodeCertificate>;

    fn deref(&self) -> &Self::Target {
        &self.signed
    }
}

impl PartialEq for Presented {
    fn eq(&self, other: &Self) -> bool {
        self.signed == other.signed
    }
}

impl Eq for Presented {}

impl<C> Encode<C> for Presented {
    fn encode<W: encode::Write>(&self, e: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        self.signed.encode(e, context)
    }
}

impl<'b, C> Decode<'b, C> for Presented {
    fn decode(d: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        Signed::decode(d, context).map(Self::from)
    }
}
