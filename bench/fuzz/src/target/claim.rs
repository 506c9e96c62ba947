//! Attestors' claims, as gossiped and as signed, through to the reasons that they give.
use bocage_protocol::{
    claims::{Attestation, Claims, Fact, Publication, Requirements},
    codec,
    id::AttestorId,
    identity::fixture::{self, WALL},
};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "claim",
    about: "a claim or its publication, and the objections that follow",
    run,
    seeds,
    bytes_max: 16 << 10,
    heap: Some((64, 64 << 10)),
};

fn run(bytes: &[u8]) {
    let _ = codec::decode::<Publication>("publication", bytes).map(|it| it.verify());
    let Ok((claim, requires)) = codec::decode::<(Attestation, Requirements)>("claim", bytes) else { return };
    let (attestor, node) = (AttestorId::default(), fixture::identity("alder", "one", "paris", "FR"));
    assert_eq!(claim.id(attestor), claim.revocation(WALL).id(attestor));
    let claims = Claims::new([(attestor, String::new())].into(), [(attestor, claim)], WALL);
    let place = &node.certified().standing;
    let _ = claims.owner(Some(&requires), place.operator);
    let reason = claims.objection(Some(&requires), place).unwrap_or_default();
    assert!(reason.len() <= 256 || !requires.is_within_limits());
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let node = fixture::identity("alder", "one", "paris", "FR");
    let (mesh, operator, fact) = (fixture::mesh(), node.certified().operator, Fact::Certification("HDS".into()));
    let claim = Attestation { mesh, operator, site: None, fact, issued: WALL, expires: WALL, revoked: false };
    let requires = Requirements { certifications: vec!["hds".into()], ..Requirements::default() };
    vec![
        ("publication".into(), codec::encode(&Publication::new(node.seal(&claim), &node)).to_vec()),
        ("claim".into(), codec::encode(&(claim, requires)).to_vec()),
    ]
}
