//! An app's domains and their certificates.

use std::collections::BTreeMap;

use bocage_protocol::{
    app::certificates::{Certificate, SealedKey},
    codec::Blob,
    id::{NodeId, TenantId},
    identity::PublicKey,
    time::Timestamp,
};
use bocage_tls::Identity;
use crypto_box::{SecretKey, aead::OsRng};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::sealing;

/// An app's hostnames.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Domains {
    /// The app's own hostname comes first.
    pub domains: Vec<Domain>,
    /// The URIs of the app's ACME accounts, for CAA records.
    pub accounts: Vec<String>,
    /// After a check: the addresses of the app's healthy public edges.
    pub edges: Vec<String>,
}

/// One hostname.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Domain {
    /// The hostname, in ASCII.
    pub name: String,
    /// It is outside the mesh's zone.
    pub custom: bool,
    /// Another app serves it.
    pub taken: bool,
    /// Whether DNS assigns it to this app, if that is known.
    pub proven: Option<bool>,
    /// The answering node would order its certificate by ACME.
    pub automatic: bool,
    pub certificate: Option<DomainCertificate>,
    /// Why the last proof or order failed.
    pub problem: Option<String>,
    /// Consecutive failed attempts.
    pub failures: u32,
    /// The time of the next attempt after a failure, in milliseconds since the Unix epoch.
    pub retry_ms: Option<u64>,
    /// After a check: the addresses that a custom domain resolves to.
    pub addresses: Vec<String>,
}

/// The certificate that a hostname is served with.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct DomainCertificate {
    /// `acme`, `local` or `uploaded`.
    pub source: String,
    pub issuer: String,
    pub expires_ms: u64,
    /// The node that ordered or stored it.
    pub node_id: String,
}

impl DomainCertificate {
    #[doc(hidden)]
    pub fn of(Certificate { source, issuer, not_after, by, .. }: &Certificate) -> Self {
        Self { source: source.name().into(), issuer: issuer.clone(), expires_ms: not_after.0, node_id: by.to_string() }
    }
}

/// Why a tenant's certificate cannot be served for a hostname now.
pub fn check_upload(identity: &Identity, name: &str, now: Timestamp) -> Result<(), String> {
    let now = std::time::UNIX_EPOCH + now.since(Timestamp(0));
    if !identity.covers(name) {
        Err(format!("the certificate is for {}, not for {name}", identity.names().join(", ")))
    } else if identity.not_after() <= now {
        Err("the certificate has expired".into())
    } else if identity.not_before() > now + std::time::Duration::from_mins(2) {
        Err("the certificate is not valid yet".into())
    } else {
        Ok(())
    }
}

/// The value of the TXT record that assigns a domain to an app. It survives an export to another mesh.
#[must_use]
pub fn proof_token(app: &str, tenant: TenantId) -> String {
    format!("{app}.{tenant}")
}

/// Bytes under a data key, which is wrapped for each node that may read them.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct Sealed(
    #[n(0)]
    #[doc(hidden)]
    pub SealedKey,
);

pub type Holders = BTreeMap<NodeId, PublicKey>;

impl Sealed {
    #[must_use]
    pub fn new(bytes: &[u8], holders: &BTreeMap<NodeId, PublicKey>) -> Self {
        let key = SecretKey::generate(&mut OsRng);
        let body = sealing::seal(PublicKey(*key.public_key().as_bytes()), bytes);
        Self(SealedKey::new(body, wrap(&key.to_bytes(), holders)))
    }
}

impl From<Sealed> for SealedKey {
    fn from(sealed: Sealed) -> Self {
        sealed.0
    }
}

pub fn wrap(key: &[u8; 32], holders: &Holders) -> BTreeMap<NodeId, Blob> {
    holders.iter().map(|(node, to)| (*node, sealing::seal(*to, key))).collect()
}
