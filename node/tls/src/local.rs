//! Certificates that need no public CA: those of the demo's CA, and a node's self-signed one.

use std::fmt;

use data_encoding::HEXLOWER;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256,
};
use time::{Duration, OffsetDateTime};

use crate::identity::is_name;
use crate::pem::{self, PemFile};
use crate::{CertificateError, Identity};

const CA_LIFETIME: Duration = Duration::days(3650);
const LEAF_LIFETIME: Duration = Duration::days(90);
/// Certificates start this far in the past, for clients with a slow clock.
const BACKDATE: Duration = Duration::hours(1);
/// The PKCS#8 encoding of an Ed25519 key, up to the seed (RFC 8410, section 7).
const ED25519_PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// A private CA for the demo and tests. It can sign any name, so pass it to single clients (`curl --cacert`) and do
/// not install it in a system's trust store.
pub struct LocalCa {
    /// Supplies rcgen with the CA's name and key identifier, which both derive from the key.
    issuer: Certificate,
    key: KeyPair,
    certificate_pem: String,
    key_pem: String,
}

impl LocalCa {
    /// Creates a CA with a new P-256 key, valid for ten years.
    pub fn generate() -> Result<Self, CertificateError> {
        Self::with_key(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?)
    }

    /// Loads a CA that [`Self::generate`] created.
    pub fn from_pem(certificate: &[u8], key: &[u8]) -> Result<Self, CertificateError> {
        let file = PemFile::parse(certificate, "certificate")?;
        let certificate = file.certificates()?.swap_remove(0);
        let (key, _) = PemFile::parse(key, "key")?.key()?;
        let key = KeyPair::try_from(&key).map_err(|_| CertificateError::ForeignCa)?;
        if certificate.public_key().raw != key.public_key_der() {
            return Err(CertificateError::MismatchedKey);
        }
        if certificate.subject().to_string() != format!("CN={}", ca_name(&key)) {
            return Err(CertificateError::ForeignCa);
        }
        Ok(Self { certificate_pem: pem::encode(pem::CERTIFICATE, certificate.as_raw()), ..Self::with_key(key)? })
    }

    fn with_key(key: KeyPair) -> Result<Self, CertificateError> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, ca_name(&key));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let issuer = valid_for(params, CA_LIFETIME).self_signed(&key)?;
        Ok(Self { certificate_pem: issuer.pem(), key_pem: key.serialize_pem(), issuer, key })
    }

    /// The root that clients must trust.
    #[must_use]
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// The unencrypted private key.
    #[must_use]
    pub fn key_pem(&self) -> &str {
        &self.key_pem
    }

    /// Issues a 90-day certificate with a new P-256 key, for ASCII hostnames, wildcards and IP addresses.
    pub fn issue(&self, names: &[String]) -> Result<Identity, CertificateError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let params = valid_for(server_params("Bocage app", names)?, LEAF_LIFETIME);
        let certificate = params.signed_by(&key, &self.issuer, &self.key)?;
        Identity::from_pem(certificate.pem().as_bytes(), key.serialize_pem().as_bytes())
    }
}

impl fmt::Debug for LocalCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalCa").field("name", &ca_name(&self.key)).finish_non_exhaustive()
    }
}

impl Identity {
    /// A self-signed certificate for a node's key, which [`crate::pinned_client`] accepts. It needs no renewal, and is
    /// served over TLS 1.3 only. [`Self::key_pem`] contains the seed.
    pub fn from_ed25519(seed: &[u8; 32], name: &str) -> Result<Self, CertificateError> {
        let key = KeyPair::try_from([ED25519_PKCS8_PREFIX, seed].concat())?;
        let certificate = server_params("Bocage node", &[name.to_owned()])?.self_signed(&key)?;
        Self::from_pem(certificate.pem().as_bytes(), key.serialize_pem().as_bytes())
    }
}

/// Distinct names let a client trust several demos at once.
fn ca_name(key: &KeyPair) -> String {
    format!("Bocage local CA {}", HEXLOWER.encode(&key.public_key_raw()[1..5]))
}

/// The subject is not a hostname, because a common name holds at most 64 bytes.
fn server_params(subject: &str, names: &[String]) -> Result<CertificateParams, CertificateError> {
    if let Some(name) = names.iter().find(|name| !is_name(name)) {
        return Err(CertificateError::InvalidName(name.clone()));
    }
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name.push(DnType::CommonName, subject);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    // Strict verification, the default since Python 3.13, requires it.
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

fn valid_for(mut params: CertificateParams, lifetime: Duration) -> CertificateParams {
    params.not_before = OffsetDateTime::now_utc() - BACKDATE;
    params.not_after = params.not_before + lifetime;
    params
}
