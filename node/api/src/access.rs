//! Invites and passes, with which tenants reach a mesh's public endpoints.

use bocage_protocol::{
    cell::billing::{Acceptance, Invitation, Sponsorship},
    codec,
    id::{ContentHash, MeshId, NodeId, TenantId},
    identity::{Keypair, NodeCertificate, Signed, Statement},
    time::Timestamp,
};
use data_encoding::BASE64URL_NOPAD;
use http::{HeaderName, StatusCode};
use minicbor::{Decode, Encode, bytes::ByteArray};

use crate::time::wall;

/// Begins the text of a tenant's invite.
pub const INVITE_PREFIX: &str = "bocage-tenant-1.";

/// Carries the tenant's pass.
pub const PASS: HeaderName = HeaderName::from_static("bocage-pass");

/// The request was not applied: fetch the endpoint's challenge and sign it again.
pub const STALE_CHALLENGE: StatusCode = StatusCode::UNAUTHORIZED;

/// The request was not applied, but another hoster's endpoint may accept it.
pub const TRY_ELSEWHERE: StatusCode = StatusCode::MISDIRECTED_REQUEST;

/// Endpoints in an invite or login.
pub const ENDPOINTS_MAX: usize = 12;

/// Longer text is no invite, pass or token.
const TEXT_BYTES_MAX: usize = 64 << 10;

/// A public endpoint. The node's id is also the key of its TLS certificate.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Endpoint {
    #[n(0)]
    pub node: NodeId,
    /// `host:port`.
    #[n(1)]
    pub address: String,
}

/// All that a client needs to reach a mesh.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Access {
    #[n(0)]
    pub mesh: MeshId,
    #[n(1)]
    pub zone: String,
    #[n(2)]
    pub endpoints: Vec<Endpoint>,
    #[n(3)]
    pub pass: Pass,
    /// In an invite: its node's offer to bill the tenant, and the secret that accepts it.
    #[n(4)]
    billing: Option<(Signed<Invitation>, ByteArray<32>)>,
}

impl Access {
    #[doc(hidden)]
    #[must_use]
    pub const fn new(mesh: MeshId, zone: String, endpoints: Vec<Endpoint>, pass: Pass) -> Self {
        Self { mesh, zone, endpoints, pass, billing: None }
    }

    #[doc(hidden)]
    #[must_use]
    pub fn with_billing(self, invitation: Signed<Invitation>, secret: [u8; 32]) -> Self {
        Self { billing: Some((invitation, secret.into())), ..self }
    }

    /// Accepts an invite's offer of billing for this tenant.
    #[must_use]
    pub fn sponsorship(&self, tenant: TenantId) -> Option<Sponsorship> {
        let (invitation, secret) = self.billing.clone()?;
        let acceptance = Signed::seal(&Keypair::from_secret(&secret), &Acceptance { tenant });
        Some(Sponsorship { certificate: self.pass.certificate.clone(), invitation, acceptance })
    }
}

/// A member's word that its bearer, or one tenant, is welcome.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Pass {
    #[n(0)]
    certificate: Signed<NodeCertificate>,
    #[n(1)]
    welcome: Signed<Welcome>,
}

#[derive(Debug, Encode, Decode)]
pub struct Welcome {
    #[n(0)]
    pub issued: Timestamp,
    #[n(1)]
    pub guest: Guest,
    /// The contract under which the guest is welcome. Release 0.2.0 leaves it out.
    #[n(2)]
    pub invitation: Option<Signed<Invitation>>,
}

impl Pass {
    #[doc(hidden)]
    #[must_use]
    pub const fn new(certificate: Signed<NodeCertificate>, welcome: Signed<Welcome>) -> Self {
        Self { certificate, welcome }
    }

    #[doc(hidden)]
    #[must_use]
    pub const fn certificate(&self) -> &Signed<NodeCertificate> {
        &self.certificate
    }

    #[doc(hidden)]
    #[must_use]
    pub const fn welcome(&self) -> &Signed<Welcome> {
        &self.welcome
    }

    /// Identifies an invite.
    #[must_use]
    pub fn id(&self) -> ContentHash {
        ContentHash(self.welcome.hash())
    }

    #[doc(hidden)]
    pub fn issuer(&self) -> NodeId {
        NodeId(self.welcome.key().0)
    }

    #[doc(hidden)]
    pub fn has_expired(&self) -> bool {
        matches!(self.welcome.open(), Ok(Welcome { guest: Guest::Bearer { expires, .. }, .. }) if expires <= wall())
    }
}

impl Statement for Welcome {
    const DOMAIN: &'static str = "bocage/v1/tenant-welcome";
}

#[derive(Debug, PartialEq, Eq, Encode, Decode)]
pub enum Guest {
    #[n(0)]
    Bearer {
        #[n(0)]
        nonce: u64,
        #[n(1)]
        expires: Timestamp,
    },
    #[n(1)]
    Tenant(#[n(0)] TenantId),
}

/// One word of text.
pub fn to_text(prefix: &str, value: &impl Encode<()>) -> String {
    format!("{prefix}{}", BASE64URL_NOPAD.encode(&codec::encode(value)))
}

/// The inverse of [`to_text`]. It ignores the line breaks and quotes that copying adds.
#[must_use]
pub fn from_text<T: for<'b> Decode<'b, ()>>(prefix: &str, text: &str) -> Option<T> {
    let is_padding = |c: char| c.is_whitespace() || "\"'`\u{feff}".contains(c);
    let text = (text.len() <= TEXT_BYTES_MAX).then(|| text.replace(is_padding, ""))?;
    codec::decode("token", &BASE64URL_NOPAD.decode(text.strip_prefix(prefix)?.as_bytes()).ok()?).ok()
}
