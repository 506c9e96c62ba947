//! A certificate chain with its private key, checked once and ready to serve.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::pki_types::ServerName;
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ServerConfig, SignatureAlgorithm};
use x509_parser::prelude::{ASN1Time, GeneralName, X509Certificate};

use crate::pem::{self, PemFile};
use crate::{CertificateError, RING, alpn, printable};

/// The most certificates in a chain file. Public CAs use two to four.
pub const CHAIN_CERTIFICATES_MAX: usize = 16;

const ISSUER_CHARS_MAX: usize = 160;

/// A certificate chain and the matching key. Clones are cheap and share resumption state.
#[derive(Clone)]
pub struct Identity(Arc<Inner>);

struct Inner {
    chain_pem: String,
    key_pem: String,
    names: Vec<String>,
    issuer: String,
    not_before: SystemTime,
    not_after: SystemTime,
    config: Arc<ServerConfig>,
}

impl Identity {
    /// Reads a chain in any order and a PKCS#8, PKCS#1 or SEC1 key. For a combined file, pass it twice or leave `key`
    /// empty.
    ///
    /// Neither trust nor expiry is checked: private CAs are legitimate, and a stored certificate must load at any time.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Self, CertificateError> {
        let chain = PemFile::parse(chain, "certificate")?;
        let key = PemFile::parse(key, "key")?;
        if !chain.has_certificate() && chain.has_key() && key.has_certificate() {
            return Err(CertificateError::Swapped);
        }
        let certificates = chain.certificates()?;
        let (key, key_pem) = if key.has_key() { key.key() } else { chain.key() }?;
        let key = RING.key_provider.load_private_key(key).map_err(|_| CertificateError::UnsupportedKey)?;
        let chain = leaf_first(&certificates, &key.public_key().ok_or(CertificateError::UnsupportedKey)?)?;
        let leaf = chain[0];
        let der = chain.iter().map(|certificate| certificate.as_raw().to_vec().into()).collect();
        Ok(Self(Arc::new(Inner {
            chain_pem: chain.iter().map(|certificate| pem::encode(pem::CERTIFICATE, certificate.as_raw())).collect(),
            key_pem,
            names: names(leaf)?,
            issuer: issuer(leaf),
            not_before: system_time(leaf.validity().not_before),
            not_after: system_time(leaf.validity().not_after),
            config: Arc::new(server_config(CertifiedKey::new(der, key))?),
        })))
    }

    /// The certificates, leaf first. It never contains the key, even when read from a combined file.
    #[must_use]
    pub fn chain_pem(&self) -> &str {
        &self.0.chain_pem
    }

    /// The unencrypted private key.
    #[must_use]
    pub fn key_pem(&self) -> &str {
        &self.0.key_pem
    }

    /// The leaf's hostnames, wildcards and IP addresses: lowercase, sorted and never empty.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.0.names
    }

    /// Whether the certificate is for the ASCII hostname `host`. A wildcard matches exactly one label.
    #[must_use]
    pub fn covers(&self, host: &str) -> bool {
        let host = host.strip_suffix('.').unwrap_or(host);
        // Clients reject a wildcard directly below a top-level domain.
        let split = host.split_once('.').filter(|(label, parent)| !label.is_empty() && parent.contains('.'));
        self.names().iter().any(|name| match name.strip_prefix("*.") {
            Some(base) => split.is_some_and(|(_, parent)| parent.eq_ignore_ascii_case(base)),
            None => name.eq_ignore_ascii_case(host),
        })
    }

    /// The issuer for display, such as `Let's Encrypt E7`.
    #[must_use]
    pub fn issuer(&self) -> &str {
        &self.0.issuer
    }

    #[must_use]
    pub fn not_before(&self) -> SystemTime {
        self.0.not_before
    }

    #[must_use]
    pub fn not_after(&self) -> SystemTime {
        self.0.not_after
    }

    /// When two thirds of the lifetime have passed.
    #[must_use]
    pub fn renew_at(&self) -> SystemTime {
        self.not_before() + self.not_after().duration_since(self.not_before()).unwrap_or_default() * 2 / 3
    }

    /// Serves this certificate whatever the SNI, with ALPN for HTTP/1.0 to 2. Sessions resume only with this value
    /// and its clones.
    #[must_use]
    pub fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.0.config)
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity")
            .field("names", &self.names())
            .field("issuer", &self.issuer())
            .field("not_after", &self.not_after())
            .finish_non_exhaustive()
    }
}

/// The newest certificate for `public_key`, then its issuers in turn, then the rest, which may offer other paths.
fn leaf_first<'a>(
    certificates: &'a [X509Certificate<'a>],
    public_key: &[u8],
) -> Result<Vec<&'a X509Certificate<'a>>, CertificateError> {
    if certificates.len() > CHAIN_CERTIFICATES_MAX {
        return Err(CertificateError::ChainTooLong);
    }
    let (leaves, mut rest): (Vec<_>, Vec<_>) = certificates.iter().partition(|c| c.public_key().raw == public_key);
    let mut last = leaves.into_iter().max_by_key(|c| c.validity().not_after).ok_or(CertificateError::MismatchedKey)?;
    let mut chain = vec![last];
    while let Some(first) = rest.first() {
        last = *rest.iter().find(|c| c.subject().as_raw() == last.issuer().as_raw()).unwrap_or(first);
        rest.retain(|c| c.as_raw() != last.as_raw());
        chain.push(last);
    }
    Ok(chain)
}

fn names(leaf: &X509Certificate<'_>) -> Result<Vec<String>, CertificateError> {
    let extension = leaf.subject_alternative_name().ok().flatten().ok_or(CertificateError::NoNames)?;
    let text = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => is_name(name).then(|| name.to_ascii_lowercase()),
        GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
        GeneralName::IPAddress(bytes) => <[u8; 16]>::try_from(bytes).ok().map(|v6| IpAddr::from(v6).to_string()),
        _ => None,
    };
    let mut names: Vec<_> = extension.value.general_names.iter().filter_map(text).collect();
    names.sort();
    names.dedup();
    if names.is_empty() { Err(CertificateError::NoNames) } else { Ok(names) }
}

/// Whether a certificate may list `name`: a hostname, a wildcard or an IP address.
pub(crate) fn is_name(name: &str) -> bool {
    !name.ends_with('.') && ServerName::try_from(name.strip_prefix("*.").unwrap_or(name)).is_ok()
}

fn issuer(leaf: &X509Certificate<'_>) -> String {
    let organization = leaf.issuer().iter_organization().find_map(|value| value.as_str().ok());
    let common = leaf.issuer().iter_common_name().find_map(|value| value.as_str().ok());
    let text = match (organization, common) {
        (Some(organization), Some(common)) if !common.contains(organization) => format!("{organization} {common}"),
        (_, Some(name)) | (Some(name), None) => name.to_owned(),
        (None, None) => leaf.issuer().to_string(),
    };
    printable(&text, ISSUER_CHARS_MAX)
}

fn system_time(time: ASN1Time) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(time.timestamp().try_into().unwrap_or(0))
}

fn server_config(key: CertifiedKey) -> Result<ServerConfig, rustls::Error> {
    // A TLS 1.2 server signs a message whose first 32 bytes the client chooses. A node's Ed25519 key also signs
    // protocol messages, so it is used only with TLS 1.3, where the message has a fixed prefix.
    let tls13 = [&rustls::version::TLS13];
    let versions = if key.key.algorithm() == SignatureAlgorithm::ED25519 { &tls13 } else { rustls::DEFAULT_VERSIONS };
    let mut config = ServerConfig::builder_with_provider(RING.clone())
        .with_protocol_versions(versions)?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    config.alpn_protocols = alpn();
    config.alpn_protocols.push(b"http/1.0".into());
    // Tickets cost no memory per visitor, and each ticketer draws and rotates its own keys.
    config.ticketer = rustls::crypto::ring::Ticketer::new()?;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    Ok(config)
}
