//! Account key rollover and revocation (RFC 8555, sections 7.3.5 and 7.6).
//!
//! These requests are signed here. instant-acme returns a new account key only after the CA has taken it, so a lost
//! response would lose the account, and it cannot sign with a certificate's key.

use data_encoding::BASE64URL_NOPAD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use serde_json::{Value, json};

use super::{Account, Acme, AcmeError, Kind, Transport, retrying};
use crate::Identity;

/// The reason code of RFC 5280.
const KEY_COMPROMISE: u8 = 1;

impl Account {
    /// The same account with a new key. Store it before [`Acme::roll_over`] tells the CA.
    pub fn successor(&self) -> Result<Self, AcmeError> {
        Ok(Self::new(self.directory(), self.uri(), &instant_acme::Key::generate_pkcs8()?.1))
    }
}

impl Acme {
    /// Replaces an account's key with its [successor](Account::successor)'s. It can be repeated. Returns false if the
    /// CA refuses, and the old key still works.
    pub async fn roll_over(&self, old: &Account, new: &Account) -> Result<bool, AcmeError> {
        let (ca, from, to) = (Ca::open(self).await?, Key::new(&old.key()?)?, Key::new(&new.key()?)?);
        if let Ok(url) = ca.url("keyChange") {
            let change = json!({"account": old.uri(), "oldKey": from.jwk()});
            let inner = to.sign(json!({"jwk": to.jwk(), "url": url}), &change)?;
            match retrying!(ca.post("keyChange", &from, json!({"kid": old.uri()}), &inner)) {
                Err(error) if error.kind != Kind::Transient => {}
                result => return result.map(|()| true),
            }
        }
        let lookup = json!({"onlyReturnExisting": true});
        match retrying!(ca.post("newAccount", &to, json!({"jwk": to.jwk()}), &lookup)) {
            Err(error) if error.is_account_gone() => {
                retrying!(ca.post("newAccount", &from, json!({"jwk": from.jwk()}), &lookup)).map(|()| false)
            }
            result => result.map(|()| true),
        }
    }

    /// Revokes a certificate from [`Self::order`] with its own key, which needs no account. It can be repeated.
    pub async fn revoke(&self, certificate: &Identity) -> Result<(), AcmeError> {
        let leaf = CertificateDer::from_pem_slice(certificate.chain_pem().as_bytes()).map_err(unusable)?;
        let key = Key::new(&PrivatePkcs8KeyDer::from_pem_slice(certificate.key_pem().as_bytes()).map_err(unusable)?)?;
        let request = json!({"certificate": BASE64URL_NOPAD.encode(&leaf), "reason": KEY_COMPROMISE});
        let ca = Ca::open(self).await?;
        match retrying!(ca.post("revokeCert", &key, json!({"jwk": key.jwk()}), &request)) {
            Err(error) if error.kind == Kind::AlreadyRevoked => Ok(()),
            result => result,
        }
    }
}

/// Requests go only to the URLs in this node's configured directory: a stored account may come from another operator.
struct Ca {
    transport: Transport,
    directory: Value,
}

impl Ca {
    async fn open(acme: &Acme) -> Result<Self, AcmeError> {
        let transport = Transport::new(acme)?;
        Ok(Self { directory: transport.get(&acme.directory).await?.0, transport })
    }

    fn url(&self, resource: &str) -> Result<&str, AcmeError> {
        self.directory[resource]
            .as_str()
            .ok_or_else(|| AcmeError::rejected(format!("the CA does not offer {resource}")))
    }

    async fn post(&self, resource: &str, key: &Key, mut header: Value, payload: &Value) -> Result<(), AcmeError> {
        let (url, nonce) = (self.url(resource)?, self.transport.nonce(self.url("newNonce")?).await?);
        (header["url"], header["nonce"]) = (url.into(), nonce.into());
        self.transport.post(url, key.sign(header, payload)?.to_string()).await
    }
}

struct Key(EcdsaKeyPair);

impl Key {
    fn new(key: &PrivatePkcs8KeyDer<'_>) -> Result<Self, AcmeError> {
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, key.secret_pkcs8_der(), &SystemRandom::new())
            .map(Self)
            .map_err(unusable)
    }

    fn jwk(&self) -> Value {
        let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
        json!({"kty": "EC", "crv": "P-256", "x": BASE64URL_NOPAD.encode(x), "y": BASE64URL_NOPAD.encode(y)})
    }

    fn sign(&self, mut header: Value, payload: &Value) -> Result<Value, AcmeError> {
        header["alg"] = "ES256".into();
        let [protected, payload] = [&header, payload].map(|it| BASE64URL_NOPAD.encode(it.to_string().as_bytes()));
        let signature = self.0.sign(&SystemRandom::new(), format!("{protected}.{payload}").as_bytes());
        let signature = BASE64URL_NOPAD.encode(signature.map_err(unusable)?.as_ref());
        Ok(json!({"protected": protected, "payload": payload, "signature": signature}))
    }
}

fn unusable(error: impl std::fmt::Display) -> AcmeError {
    AcmeError::rejected(format!("cannot sign with the stored key: {error}"))
}
