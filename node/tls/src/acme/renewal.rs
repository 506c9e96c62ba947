//! ACME Renewal Information (RFC 9773). It needs no account, so any of an app's nodes can ask.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use instant_acme::CertificateIdentifier;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::{Acme, AcmeError, Transport};
use crate::Identity;

/// When a CA wants a certificate renewed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RenewalInfo {
    /// Never empty. It is in the past if the certificate is revoked, or about to be.
    pub window: Range<SystemTime>,
    /// When to ask again.
    pub retry_after: Option<Duration>,
}

impl Acme {
    /// `None` if the CA does not offer renewal information. Another CA's certificate is an error.
    pub async fn renewal_info(&self, certificate: &Identity) -> Result<Option<RenewalInfo>, AcmeError> {
        let transport = Transport::new(self)?;
        let (directory, _) = transport.get::<serde_json::Value>(&self.directory).await?;
        let Some((base, id)) = directory["renewalInfo"].as_str().zip(id(certificate)) else { return Ok(None) };
        let url = format!("{}/{id}", base.trim_end_matches('/'));
        let (info, retry_after) = transport.get::<instant_acme::RenewalInfo>(&url).await?;
        let window: Range<SystemTime> = info.suggested_window.start.into()..info.suggested_window.end.into();
        if window.is_empty() {
            return Err(AcmeError::rejected(format!("the renewal window at {url} is empty")));
        }
        Ok(Some(RenewalInfo { window, retry_after }))
    }
}

/// `None` if the certificate lacks an authority key identifier.
pub(super) fn id(certificate: &Identity) -> Option<CertificateIdentifier<'static>> {
    let leaf = CertificateDer::from_pem_slice(certificate.chain_pem().as_bytes()).ok()?;
    CertificateIdentifier::try_from(&leaf).ok().map(CertificateIdentifier::into_owned)
}
