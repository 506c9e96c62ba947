//! A node that placement may choose, and the roles that it can be given.
use bocage_membership::{
    charter::Credentials,
    identity::{Envelope, Envelopes, NodeCertificate, Signed},
    record::RecordBody,
};
use minicbor::{Decode, Encode};

/// A node that may be given a vote or a lease, with all that a replica needs to check it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Candidate {
    /// Who it is, where, under which law.
    #[n(0)]
    pub certificate: Signed<NodeCertificate>,
    /// The record of its offer: what it asks.
    #[n(1)]
    pub offer: Signed<RecordBody>,
    /// By what its operator is a member, less what the cell knows. Left out before rules 7, of a founder of the mesh once its
    /// founding is known to the cell, and where everybody counts.
    #[n(2)]
    pub credentials: Option<Box<Credentials>>,
}

/// What a grant is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Role {
    /// A replica with a vote.
    #[n(0)]
    Vote,
    /// A replica without.
    #[n(1)]
    Learn,
    /// An instance.
    #[n(2)]
    Instance,
}

impl Envelopes for Candidate {
    fn envelopes<'a>(&'a self, into: &mut Vec<&'a Envelope>) {
        into.push(self.certificate.envelope());
        into.push(self.offer.envelope());
        self.credentials.iter().for_each(|credentials| credentials.envelopes(into));
    }
}
