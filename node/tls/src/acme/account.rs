//! An ACME account and its stored form.

use std::fmt;
use std::str::FromStr;

use data_encoding::BASE64URL_NOPAD;
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde::{Deserialize, Serialize};

use super::{Acme, AcmeError, Kind, Transport};

const VERSION: u32 = 1;

/// An account at one CA. Store it with [`Self::to_secret_string`], and load it with [`str::parse`].
#[derive(Clone, PartialEq, Eq)]
pub struct Account(Stored);

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Stored {
    version: u32,
    directory: String,
    uri: String,
    /// PKCS#8, in base64url.
    key: String,
}

impl Account {
    pub(super) fn new(directory: &str, uri: &str, key: &PrivatePkcs8KeyDer<'_>) -> Self {
        let key = BASE64URL_NOPAD.encode(key.secret_pkcs8_der());
        Self(Stored { version: VERSION, directory: directory.to_owned(), uri: uri.to_owned(), key })
    }

    /// The public value for a CAA record's `accounturi` (RFC 8657).
    #[must_use]
    pub fn uri(&self) -> &str {
        &self.0.uri
    }

    /// The directory of the CA that holds the account.
    #[must_use]
    pub fn directory(&self) -> &str {
        &self.0.directory
    }

    /// One line of JSON that includes the private key.
    #[must_use]
    pub fn to_secret_string(&self) -> String {
        serde_json::to_string(&self.0).expect("strings and integers serialise")
    }

    /// Contacts only this node's configured directory: the stored one may come from another operator.
    pub(super) async fn connect(&self, acme: &Acme) -> Result<instant_acme::Account, AcmeError> {
        let builder = Transport::new(acme)?.builder();
        if self.directory() != acme.directory {
            let message = format!("the ACME account is for {}, not {}", self.directory(), acme.directory);
            return Err(AcmeError::new(Kind::AccountGone, message));
        }
        Ok(builder.from_parts(self.0.uri.clone(), self.key()?, acme.directory.clone()).await?)
    }

    pub(super) fn key(&self) -> Result<PrivatePkcs8KeyDer<'static>, AcmeError> {
        BASE64URL_NOPAD.decode(self.0.key.as_bytes()).map(Into::into).map_err(|_| damaged())
    }
}

impl FromStr for Account {
    type Err = AcmeError;

    fn from_str(text: &str) -> Result<Self, AcmeError> {
        let value: serde_json::Value = serde_json::from_str(text).map_err(|_| damaged())?;
        if let Some(version) = value["version"].as_u64().filter(|version| *version != u64::from(VERSION)) {
            let message = format!("the stored ACME account has format version {version}, not {VERSION}");
            return Err(AcmeError::rejected(message).fix("Upgrade this node."));
        }
        let account = Self(serde_json::from_value(value).map_err(|_| damaged())?);
        instant_acme::Key::from_pkcs8_der(account.key()?).map_err(|_| damaged())?;
        Ok(account)
    }
}

impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Account").field("uri", &self.uri()).finish_non_exhaustive()
    }
}

fn damaged() -> AcmeError {
    AcmeError::new(Kind::AccountGone, "the stored ACME account is damaged")
}
