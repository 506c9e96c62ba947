//! Access keys. They are stored as their cell's secrets, so the tenant signs them and they are sealed to its nodes.

use std::collections::{BTreeMap, BTreeSet};

use bocage_formats::rights::Rights;
use bocage_protocol::{
    codec::{self, Blob},
    id::{NodeId, TenantId},
    identity::{Keypair, PublicKey},
};
use data_encoding::BASE32_NOPAD;
use minicbor::{Decode, Encode};

use crate::{buckets::POOL, sealing, time::wall};

/// The secret that holds a cell's [`Keys`].
pub const SECRET: &str = "bucket-keys/1";
/// Restricted keys have their own secret, because an older node would give those in [`SECRET`] all rights.
const RESTRICTED_SECRET: &str = "restricted-bucket-keys/1";
const TENANT_CHARACTERS: usize = 52;
const SERIAL_CHARACTERS: usize = 10;

/// A cell's [`Keys`] together with its restricted ones.
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Keyring {
    /// By access key id, like `rights`.
    pub keys: BTreeMap<String, Key>,
    pub linked: BTreeSet<String>,
    /// Only a key for one bucket can be restricted.
    pub rights: BTreeMap<String, Rights>,
}

#[derive(Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Keys {
    /// By access key id.
    #[n(0)]
    pub keys: BTreeMap<String, Key>,
    /// In the pool: the tenant's buckets with cells of their own.
    #[n(1)]
    pub linked: BTreeSet<String>,
}

#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub struct Key {
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub created_ms: u64,
    #[n(2)]
    pub read_only: bool,
    #[n(3)]
    pub scope: Scope,
}

#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub enum Scope {
    #[n(0)]
    Bucket {
        #[n(0)]
        bucket: String,
        #[n(1)]
        secret: String,
    },
    /// A delegation to these nodes, with the secret sealed to each. The cell's own nodes cannot read it.
    #[n(1)]
    Tenant(#[n(0)] BTreeMap<NodeId, Blob>),
}

/// What an access key id says: `BK`, the tenant, a serial and the app, or `BT`, the tenant and a hash of the secret.
#[derive(Debug, PartialEq, Eq)]
pub struct KeyId {
    pub tenant: TenantId,
    /// Whose cell has the key.
    pub app: String,
    pub is_tenant_wide: bool,
}

impl KeyId {
    #[must_use]
    pub fn parse(id: &str) -> Option<Self> {
        let (kind, rest) = id.split_at_checked(2).filter(|_| id.len() <= 128)?;
        let (tenant, rest) = rest.split_at_checked(TENANT_CHARACTERS)?;
        let tenant = TenantId(BASE32_NOPAD.decode(tenant.as_bytes()).ok()?.try_into().ok()?);
        let app = match kind {
            "BK" => rest.get(SERIAL_CHARACTERS..)?.to_ascii_lowercase(),
            "BT" => POOL.into(),
            _ => return None,
        };
        let is_label = !app.is_empty() && app.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        is_label.then_some(Self { tenant, app, is_tenant_wide: kind == "BT" })
    }
}

impl Keyring {
    /// From a cell's decrypted secrets.
    pub fn of(secrets: &BTreeMap<String, Vec<u8>>) -> Result<Self, codec::DecodeError> {
        let (Keys { mut keys, linked }, mut rights) = (Keys::of(secrets)?, BTreeMap::new());
        let restricted: Vec<(String, Key, Rights)> =
            secrets.get(RESTRICTED_SECRET).map_or(Ok(Vec::new()), |bytes| codec::decode("access keys", bytes))?;
        for (id, key, own) in restricted.into_iter().filter(|(_, key, _)| key.bucket().is_some()) {
            rights.insert(id.clone(), own);
            keys.insert(id, key);
        }
        Ok(Self { keys, linked, rights })
    }

    #[must_use]
    pub fn into_secrets(self) -> BTreeMap<String, Vec<u8>> {
        let Self { mut keys, linked, rights } = self;
        let restricted: Vec<_> = rights.iter().filter_map(|(id, own)| Some((id, keys.remove(id)?, own))).collect();
        let restricted = (!restricted.is_empty()).then(|| (RESTRICTED_SECRET, codec::encode(&restricted)));
        let secrets = restricted.into_iter().chain([(SECRET, codec::encode(&Keys { keys, linked }))]);
        secrets.map(|(name, value)| (name.into(), value.to_vec())).collect()
    }
}

impl Keys {
    /// From a cell's decrypted secrets.
    pub fn of(secrets: &BTreeMap<String, Vec<u8>>) -> Result<Self, codec::DecodeError> {
        secrets.get(SECRET).map_or_else(|| Ok(Self::default()), |bytes| codec::decode("access keys", bytes))
    }
}

impl Key {
    #[must_use]
    pub fn new(name: String, read_only: bool, scope: Scope) -> Self {
        Self { name, created_ms: wall().0, read_only, scope }
    }

    #[must_use]
    pub fn bucket(&self) -> Option<&str> {
        if let Scope::Bucket { bucket, .. } = &self.scope { Some(bucket) } else { None }
    }

    #[must_use]
    pub const fn gateways(&self) -> Option<&BTreeMap<NodeId, Blob>> {
        if let Scope::Tenant(gateways) = &self.scope { Some(gateways) } else { None }
    }
}

/// 40 characters, like those of AWS.
#[must_use]
pub fn new_secret() -> String {
    let mut bytes = [0; 25];
    getrandom::fill(&mut bytes).expect("the operating system gives randomness");
    BASE32_NOPAD.encode(&bytes).to_ascii_lowercase()
}

#[must_use]
pub fn bucket_key_id(tenant: TenantId, app: &str) -> String {
    format!("BK{}{}{app}", BASE32_NOPAD.encode(&tenant.0), &new_secret()[..SERIAL_CHARACTERS]).to_ascii_uppercase()
}

/// The id commits to the secret, so the pool's nodes cannot give a gateway a secret of their own choice.
#[must_use]
pub fn tenant_key_id(tenant: TenantId, secret: &str) -> String {
    let hash = blake3::derive_key("bocage 2027-01 access key id", secret.as_bytes());
    format!("BT{}{}", BASE32_NOPAD.encode(&tenant.0), BASE32_NOPAD.encode(&hash[..20]))
}

/// Seals to the X25519 form of the node's id, so that no other node has to be trusted for its key.
#[must_use]
pub fn seal_to(node: NodeId, secret: &str) -> Option<Blob> {
    let key = ed25519_dalek::VerifyingKey::from_bytes(&node.0).ok().filter(|key| !key.is_weak())?;
    Some(sealing::seal(PublicKey(key.to_montgomery().to_bytes()), secret.as_bytes()))
}

pub fn unseal(node: &Keypair, id: &str, sealed: &[u8]) -> Option<String> {
    let key = ed25519_dalek::SigningKey::from_bytes(&node.secret()).to_scalar_bytes().into();
    let secret = String::from_utf8(sealing::open(&key, sealed).ok()?).ok()?;
    (tenant_key_id(KeyId::parse(id)?.tenant, &secret) == id).then_some(secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_node_does_not_see_a_restricted_key() {
        let key = Key::new("name".into(), false, Scope::Bucket { bucket: "photos".into(), secret: new_secret() });
        let keys = ["full", "restricted"].map(|id| (id.into(), key.clone())).into();
        let ring = Keyring {
            keys,
            rights: [("restricted".into(), Rights::new(&[], Vec::new()))].into(),
            ..Keyring::default()
        };
        let secrets = ring.clone().into_secrets();
        assert!(Keyring::of(&secrets).unwrap() == ring);
        assert!(Keys::of(&secrets).unwrap().keys.keys().eq(["full"]));
    }

    #[test]
    fn only_the_named_gateway_opens_a_secret_and_only_the_one_in_the_id() {
        let ([named, other], secret) = ([1, 2].map(|byte| Keypair::from_secret(&[byte; 32])), new_secret());
        let (id, sealed) = (tenant_key_id(TenantId([3; 32]), &secret), seal_to(named.node(), &secret).unwrap());
        assert_eq!(unseal(&named, &id, &sealed), Some(secret));
        assert_eq!(unseal(&other, &id, &sealed), None);
        assert_eq!(unseal(&named, &id, &seal_to(named.node(), "substitute").unwrap()), None);
    }
}
