//! Client configurations, for `reqwest::ClientBuilder::tls_backend_preconfigured`.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, PeerIncompatible, RootCertStore, SignatureScheme};

use crate::pem::PemFile;
use crate::{CertificateError, RING, alpn};

/// The `SubjectPublicKeyInfo` of an Ed25519 key, up to the key (RFC 8410, section 4).
const ED25519_SPKI_PREFIX: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";

/// Accepts only a server that signs the handshake with the Ed25519 public key `key`. The certificate's names, dates
/// and issuer are ignored. Offers ALPN `h2` and `http/1.1`.
#[must_use]
pub fn pinned_client(key: [u8; 32]) -> ClientConfig {
    let mut config = ClientConfig::builder_with_provider(RING.clone())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("ring supports TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(PinnedKey { spki: [ED25519_SPKI_PREFIX, &key].concat() }))
        .with_no_client_auth();
    config.alpn_protocols = alpn();
    config
}

/// Trusts the built-in Mozilla roots and `extra_roots_pem`, but not the system's store. Offers ALPN `h2` and
/// `http/1.1`. Without a configuration like this one, reqwest needs a process-wide default provider.
pub fn webpki_client(extra_roots_pem: Option<&[u8]>) -> Result<ClientConfig, CertificateError> {
    let mut roots = RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() };
    if let Some(pem) = extra_roots_pem {
        for certificate in PemFile::parse(pem, "certificate")?.certificates()? {
            roots.add(certificate.as_raw().into())?;
        }
    }
    let mut config = ClientConfig::builder_with_provider(RING.clone())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = alpn();
    Ok(config)
}

#[derive(Debug)]
struct PinnedKey {
    spki: Vec<u8>,
}

impl ServerCertVerifier for PinnedKey {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if ParsedCertificate::try_from(leaf)?.subject_public_key_info().as_ref() == self.spki {
            return Ok(ServerCertVerified::assertion());
        }
        Err(Error::General("the server's key is not the expected node key".to_owned()))
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _leaf: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        rustls::crypto::verify_tls13_signature(message, leaf, signature, &RING.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }
}
