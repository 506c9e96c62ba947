//! Orders certificates by ACME (RFC 8555) with HTTP-01. The caller stores accounts, serves challenges and schedules
//! retries.

mod account;
mod order;
mod renewal;
mod rotation;
mod transport;
mod error;

use std::fmt;
use std::time::Duration;

use data_encoding::BASE64URL_NOPAD;
use instant_acme::{ExternalAccountKey, NewAccount};
use tokio::time::timeout;

pub use account::Account;
pub use error::AcmeError;
pub use renewal::RenewalInfo;

use crate::Identity;
use error::{Kind, retrying};
use transport::Transport;

/// The most names in one certificate, as at Let's Encrypt.
pub const ORDER_NAMES_MAX: usize = 100;
/// The longest that [`Acme::order`] runs, including `publish`.
pub const ORDER_TIME_MAX: Duration = Duration::from_mins(5);
const REGISTER_TIME_MAX: Duration = Duration::from_mins(1);
/// The part of [`ORDER_TIME_MAX`] that is left for deactivating authorisations.
const DEACTIVATE_TIME_MAX: Duration = Duration::from_secs(20);

/// How to reach a CA.
#[derive(Clone, PartialEq, Eq)]
pub struct Acme {
    /// The `https://` URL of the ACME directory.
    pub directory: String,
    /// Roots to trust for that URL, besides the public ones.
    pub root_pem: Option<Vec<u8>>,
    /// An email address, with or without `mailto:`.
    pub contact: Option<String>,
    /// The key ID and the base64 HMAC key, for CAs that require external account binding.
    pub external_account: Option<(String, String)>,
}

/// The CA expects the body `response` at `http://{name}/.well-known/acme-challenge/{token}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Challenge {
    pub name: String,
    /// At most 256 base64url characters.
    pub token: String,
    pub response: String,
}

/// A certificate to order.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Order<'a> {
    pub names: &'a [String],
    /// The certificate that it renews, for which a CA with ARI may waive its limits.
    pub replaces: Option<&'a Identity>,
    /// Deactivate the valid authorisations afterwards, so that an account for many apps retains no power over them.
    pub deactivates: bool,
}

impl<'a> Order<'a> {
    #[must_use]
    pub const fn new(names: &'a [String]) -> Self {
        Self { names, replaces: None, deactivates: false }
    }
}

impl Acme {
    /// The production directory of Let's Encrypt.
    pub const LETS_ENCRYPT: &str = instant_acme::LetsEncrypt::Production.url();

    /// Checks the settings without contacting the CA.
    pub fn check(&self) -> Result<(), AcmeError> {
        self.external_key()?;
        Transport::new(self).map(drop)
    }

    /// Creates an account with a new key, and agrees to the CA's terms of service.
    pub async fn register(&self) -> Result<Account, AcmeError> {
        let transport = Transport::new(self)?;
        let external = self.external_key()?;
        let email = self.contact.as_deref().map(|contact| contact.trim().trim_start_matches("mailto:"));
        let mailto = email.filter(|email| !email.is_empty()).map(|email| format!("mailto:{email}"));
        let contact = mailto.as_deref();
        let new =
            NewAccount { contact: contact.as_slice(), terms_of_service_agreed: true, only_return_existing: false };
        let create = async { retrying!(transport.builder().create(&new, self.directory.clone(), external.as_ref())) };
        let (account, credentials) =
            timeout(REGISTER_TIME_MAX, Box::pin(create)).await.map_err(|_| AcmeError::timeout())??;
        Ok(Account::new(&self.directory, account.id(), credentials.private_key()))
    }

    /// Orders one certificate for the ASCII hostnames `names`, with a new P-256 key. One failed name fails the order.
    ///
    /// `publish` must return once every edge that DNS points at can answer the challenges. It is not called if the CA
    /// still holds valid authorisations for all names.
    pub async fn order<P, F>(&self, account: &Account, names: &[String], publish: P) -> Result<Identity, AcmeError>
    where
        P: FnOnce(Vec<Challenge>) -> F + Send,
        F: Future<Output = Result<(), String>> + Send,
    {
        self.submit(account, Order::new(names), publish).await
    }

    /// [`Self::order`], with the options of an [`Order`].
    pub async fn submit<P, F>(&self, account: &Account, wanted: Order<'_>, publish: P) -> Result<Identity, AcmeError>
    where
        P: FnOnce(Vec<Challenge>) -> F + Send,
        F: Future<Output = Result<(), String>> + Send,
    {
        let mut created = None;
        let steps = async {
            let names = order::checked_names(wanted.names)?;
            let account = account.connect(self).await?;
            let order = created.insert(order::create(&account, &names, wanted.replaces.and_then(renewal::id)).await?);
            let challenges = order::challenges(order).await?;
            if !challenges.is_empty() {
                publish(challenges).await.map_err(|reason| {
                    AcmeError::new(Kind::Transient, format!("cannot publish the CA's challenges: {reason}"))
                })?;
            }
            order::validate(&account, order).await?;
            order::finalize(order, &names).await
        };
        let result = timeout(ORDER_TIME_MAX.saturating_sub(DEACTIVATE_TIME_MAX), Box::pin(steps)).await;
        if let Some(order) = created.as_mut().filter(|_| wanted.deactivates) {
            let _ = timeout(DEACTIVATE_TIME_MAX, Box::pin(order::deactivate(order))).await;
        }
        result.map_err(|_| AcmeError::timeout())?
    }

    fn external_key(&self) -> Result<Option<ExternalAccountKey>, AcmeError> {
        let Some((id, key)) = &self.external_account else { return Ok(None) };
        // CAs print the key in either base64 alphabet, with or without padding.
        let key = key.trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
        let key = BASE64URL_NOPAD.decode(key.as_bytes()).ok().filter(|key| !key.is_empty()).ok_or_else(|| {
            AcmeError::rejected("the external account's HMAC key is not base64").fix("Copy it from the CA again.")
        })?;
        Ok(Some(ExternalAccountKey::new(id.trim().to_owned(), &key)))
    }
}

impl fmt::Debug for Acme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acme")
            .field("directory", &self.directory)
            .field("contact", &self.contact)
            .finish_non_exhaustive()
    }
}
