//! Errors in certificates and keys, worded for the person who supplied the files.

use crate::{CHAIN_CERTIFICATES_MAX, PEM_BYTES_MAX};

/// Why a certificate or key is unusable. `file` is `"certificate"` or `"key"`. No message quotes a file's contents.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    #[error("the {file} file is larger than {PEM_BYTES_MAX} bytes\nCheck that it is the right file.")]
    TooLarge { file: &'static str },
    #[error(
        "the {file} file is binary (DER or PKCS#12), not PEM\nConvert it with `openssl x509 -inform der -in FILE` \
         (certificate), `openssl pkey -inform der -in FILE` (key) or `openssl pkcs12 -nodes -in FILE` (.pfx, .p12)."
    )]
    Binary { file: &'static str },
    #[error(
        "the PEM block at line {line} of the {file} file is damaged or incomplete\n\
         Copy it again, including its BEGIN and END lines."
    )]
    Damaged { file: &'static str, line: usize },
    #[error("the certificate file holds a key, and the key file holds a certificate\nSwap the two files.")]
    Swapped,
    #[error("the certificate file has no BEGIN CERTIFICATE line\nUse the PEM file from your CA, often fullchain.pem.")]
    NoCertificate,
    #[error("the certificate file holds a signing request (CSR)\nUse the certificate that your CA issued for it.")]
    SigningRequest,
    #[error("the certificate file is a PKCS#7 bundle\nConvert it with `openssl pkcs7 -print_certs -in FILE`.")]
    Pkcs7,
    #[error("the key file has no BEGIN PRIVATE KEY line\nUse the certificate's private key, often privkey.pem.")]
    NoKey,
    #[error("the key file holds several private keys\nRemove all but the certificate's key.")]
    SeveralKeys,
    #[error("the private key is encrypted\nRemove its passphrase with `openssl pkey -in FILE -out plain.key`.")]
    EncryptedKey,
    #[error(
        "the private key is damaged or of an unsupported type\n\
         Use RSA with 2048, 3072 or 4096 bits, ECDSA with P-256 or P-384, or Ed25519."
    )]
    UnsupportedKey,
    #[error("the private key does not match the certificate\nUse the key that the certificate was requested with.")]
    MismatchedKey,
    #[error(
        "the certificate file holds more than {CHAIN_CERTIFICATES_MAX} certificates\n\
         Include only your certificate and its intermediates."
    )]
    ChainTooLong,
    #[error(
        "the certificate has no subject alternative names, and browsers ignore the common name\n\
         Request one that lists the hostname; with openssl, add `-addext subjectAltName=DNS:HOSTNAME`."
    )]
    NoNames,
    #[error("{0:?} is not a valid name for a certificate\nUse an ASCII hostname or an IP address.")]
    InvalidName(String),
    #[error("the certificate is not a local CA created by Bocage\nMove its files away to create a new CA.")]
    ForeignCa,
    #[error("a cryptographic operation failed: {0}")]
    Crypto(String),
}

impl From<rcgen::Error> for CertificateError {
    fn from(error: rcgen::Error) -> Self {
        Self::Crypto(error.to_string())
    }
}

impl From<rustls::Error> for CertificateError {
    fn from(error: rustls::Error) -> Self {
        Self::Crypto(error.to_string())
    }
}
