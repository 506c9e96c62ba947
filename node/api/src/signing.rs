//! Signs a request with a tenant's or an operator's key.

use bocage_protocol::{
    cell::Delegation,
    codec,
    id::NodeId,
    identity::{Endorsed, Genesis, Signed, Statement, Succession},
    time::Timestamp,
};
use data_encoding::BASE64;
use http::{HeaderName, HeaderValue};
use minicbor::{Decode, Encode};

use crate::keyfile::KeyFile;

/// Carries a [`SignedRequest`].
pub const AUTHORIZATION: HeaderName = HeaderName::from_static("bocage-authorization");

/// What a caller signs: this request, to whichever node, now, once.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ControlRequest {
    /// `GET`, `POST`, `PUT`.
    #[n(0)]
    pub method: String,
    /// Path and query.
    #[n(1)]
    pub path: String,
    /// BLAKE3 of the body.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub body: [u8; 32],
    /// When it was signed.
    #[n(3)]
    pub at: Timestamp,
    /// Drawn at random.
    #[cbor(n(4), with = "minicbor::bytes")]
    pub nonce: [u8; 16],
}

impl Statement for ControlRequest {
    const DOMAIN: &'static str = "bocage/v1/control-request";
}

/// One run of one public endpoint. A request that names it is valid at no other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Audience {
    #[n(0)]
    pub node: NodeId,
    /// From `GET /v1/challenge`.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub challenge: [u8; 16],
}

/// A [`ControlRequest`] with one more field, which older nodes skip. Programs build that type by its fields.
#[derive(Clone, Debug, Encode, Decode)]
pub struct AddressedRequest {
    #[n(0)]
    pub method: String,
    #[n(1)]
    pub path: String,
    #[cbor(n(2), with = "minicbor::bytes")]
    pub body: [u8; 32],
    #[n(3)]
    pub at: Timestamp,
    #[cbor(n(4), with = "minicbor::bytes")]
    pub nonce: [u8; 16],
    #[n(5)]
    pub audience: Option<Audience>,
}

impl Statement for AddressedRequest {
    const DOMAIN: &'static str = ControlRequest::DOMAIN;
}

/// The optional parts of a signature.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    /// Required by public endpoints.
    pub audience: Option<Audience>,
    /// Present if the key is a deploy token's.
    pub delegation: Option<Signed<Delegation>>,
}

/// A signed request and who signs.
#[derive(Clone, Debug, Encode, Decode)]
pub struct SignedRequest {
    #[n(0)]
    pub party: Signed<Genesis>,
    #[n(1)]
    pub request: Signed<AddressedRequest>,
    /// How the party came from its first key to the one that signs the request.
    #[n(2)]
    pub successions: Option<Vec<Endorsed<Succession>>>,
    #[n(3)]
    pub delegation: Option<Signed<Delegation>>,
}

/// Signs a request with a party's key.
///
/// # Panics
/// When it is no party's key.
#[must_use]
pub fn sign(by: &KeyFile, method: &str, path: &str, body: &[u8], at: Timestamp) -> HeaderValue {
    sign_within(Scope::default(), by, method, path, body, at)
}

/// As [`sign`], for a public endpoint or with a deploy token.
#[must_use]
pub fn sign_within(scope: Scope, by: &KeyFile, method: &str, path: &str, body: &[u8], at: Timestamp) -> HeaderValue {
    let (Scope { audience, delegation }, nonce) = (scope, random());
    let body = *blake3::hash(body).as_bytes();
    let request = AddressedRequest { method: method.to_owned(), path: path.to_owned(), body, at, nonce, audience };
    let signed = SignedRequest {
        party: by.signed_genesis().expect("a party's key file has a genesis"),
        request: Signed::seal(&by.keys, &request),
        successions: (!by.successions.is_empty()).then(|| by.successions.clone()),
        delegation,
    };
    HeaderValue::from_str(&BASE64.encode(&codec::encode(&signed))).expect("base64 is a header value")
}

pub fn random() -> [u8; 16] {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("the operating system gives randomness");
    bytes
}
