//! Certificates and TLS termination.
//!
//! An [`Identity`] is a certificate chain with its key. It comes from a tenant's files, an [`Acme`] order, a
//! [`LocalCa`] or a node's own key. An edge calls [`read_hello`], then terminates the connection with
//! [`Identity::server_config`], forwards it unchanged, or calls [`refuse`].
#![forbid(unsafe_code)]

mod identity;
mod pem;
mod error;
mod hello;
mod local;
mod client;
mod acme;

use std::sync::{Arc, LazyLock};

use rustls::crypto::CryptoProvider;

pub use acme::{Account, Acme, AcmeError, Challenge, ORDER_NAMES_MAX, ORDER_TIME_MAX, Order, RenewalInfo};
pub use client::{pinned_client, webpki_client};
pub use error::CertificateError;
pub use hello::{HELLO_BYTES_MAX, Replay, read_hello, refuse};
pub use identity::{CHAIN_CERTIFICATES_MAX, Identity};
pub use local::LocalCa;
pub use pem::PEM_BYTES_MAX;

/// The daemon links two providers, so rustls has no default and every configuration must name one.
#[expect(deprecated, reason = "the client does not link aws-lc")]
static RING: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| Arc::new(rustls::crypto::ring::default_provider()));

fn alpn() -> Vec<Vec<u8>> {
    vec![b"h2".to_vec(), b"http/1.1".to_vec()]
}

/// Makes text from a certificate or a CA safe to print on one line, and cuts it after `chars_max` characters.
fn printable(text: &str, chars_max: usize) -> String {
    text.chars().take(chars_max).map(|c| if c.is_control() { ' ' } else { c }).collect()
}
