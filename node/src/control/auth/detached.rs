//! Verifies the signature of a request that another node received.
use bocage_protocol::{
    cell::Token,
    codec,
    id::{OperatorId, TenantId},
    record::Keyring,
    refusal::Refusal,
    time::Timestamp,
};
use data_encoding::BASE64;
use http::HeaderMap;

use super::{AUTHORIZATION, Announced, Caller, Door, SignedRequest, refuse};

/// A request whose signature holds. It may be old or repeated, and its token revoked.
pub(crate) struct Detached {
    pub(crate) tenant: TenantId,
    pub(crate) token: Option<Token>,
    pub(crate) at: Timestamp,
    pub(crate) nonce: [u8; 16],
}

impl Detached {
    pub(crate) fn of_post(header: &str, path: &str, body: &[u8], keyring: &Keyring) -> Result<Self, Refusal> {
        let read = || {
            let signed: SignedRequest =
                codec::decode("signed request", &BASE64.decode(header.as_bytes()).ok()?).ok()?;
            Some((signed.request.open().ok()?.at, HeaderMap::from_iter([(AUTHORIZATION, header.parse().ok()?)])))
        };
        let (at, headers) = read().ok_or_else(|| refuse("the request's signature is malformed"))?;
        let (caller, request, token) =
            Door::new(OperatorId::default()).authenticate(&headers, "POST", path, at, keyring)?;
        match (Announced { caller, body: request.body }).with_body(body)? {
            Caller::Tenant(tenant) => Ok(Self { tenant, token, at, nonce: request.nonce }),
            Caller::Local | Caller::Operator => Err(refuse("the request is not signed by a tenant")),
        }
    }
}
