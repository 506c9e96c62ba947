//! Node identities for tests, derived from names.
use bocage_base::{id::MeshId, resources::Site, time::Timestamp};

use super::{Genesis, Keypair, NodeCertificate, NodeIdentity, Party, PublicKey, Signed};

/// The wall time at which tests start.
pub const WALL: Timestamp = Timestamp(1_800_000_000_000);

#[must_use]
pub fn mesh() -> MeshId {
    MeshId::of(b"test mesh")
}

/// The certificate is valid for a year before and after [`WALL`].
#[must_use]
pub fn identity(operator: &str, name: &str, site: &str, jurisdiction: &str) -> NodeIdentity {
    let keys = Keypair::from_secret(blake3::hash(name.as_bytes()).as_bytes());
    let operator_keys = Keypair::from_secret(blake3::hash(operator.as_bytes()).as_bytes());
    let certificate = NodeCertificate {
        mesh: mesh(),
        operator: Genesis::new(Party::Operator, operator, operator_keys.public(), Timestamp(1)),
        node: keys.node(),
        site: Site(site.into()),
        jurisdiction: jurisdiction.parse().expect("a country code"),
        domains: Vec::new(),
        not_before: Timestamp(WALL.0 - 365 * 86_400_000),
        expires: Timestamp(WALL.0 + 365 * 86_400_000),
        serial: 1,
        sealing: PublicKey::default(),
        successions: None,
    };
    let signed = Signed::seal(&operator_keys, &certificate);
    NodeIdentity::new(keys, signed, mesh(), WALL).expect("a valid certificate")
}
