//! Who is in the mesh: identities, signed records, gossip, failure detection and governance.
#![forbid(unsafe_code)]

pub mod identity;
pub mod record;
pub mod membership;
pub mod vigil;
pub mod charter;
pub mod claims;
pub mod attestation;
