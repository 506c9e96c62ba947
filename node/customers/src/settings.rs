//! `[customers]` and `[mail]` in `bocage.toml`.

use std::{path::PathBuf, time::Duration};

use axum::http::Uri;
use bocage_protocol::{cell::billing::Trial, quantity};
use serde::{Deserialize, Deserializer};

pub use crate::mail::relay::MailSettings;

/// The longest life of an invite that the mesh accepts.
const INVITE_LIFETIME_MAX: Duration = Duration::from_hours(90 * 24);

/// `[customers]`
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct CustomerSettings {
    /// Where the edge serves the sign-up page and the provisioning API. Without it, neither is served.
    pub hostname: Option<String>,
    /// A PEM file with that hostname's certificate chain and key, instead of a certificate from the node's CA.
    pub certificate: Option<PathBuf>,
    #[serde(deserialize_with = "signup")]
    pub(crate) signup: Signup,
    #[serde(deserialize_with = "url")]
    pub(crate) terms: String,
    /// Where customers get the CLI.
    #[serde(deserialize_with = "url")]
    pub(crate) download: String,
    /// A copy of a release, from which customers install the client.
    #[serde(deserialize_with = "directory_url")]
    releases: String,
    #[serde(deserialize_with = "lifetime")]
    pub(crate) invite_expires: Duration,
    #[serde(deserialize_with = "count")]
    pub(crate) signups_per_hour: u32,
    #[serde(deserialize_with = "count")]
    pub(crate) signups_per_network: u32,
    #[serde(deserialize_with = "count")]
    trial_apps: u32,
    #[serde(deserialize_with = "size")]
    trial_memory: u64,
    #[serde(deserialize_with = "size")]
    trial_disk: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signup {
    Off,
    Approval,
    Open,
}

impl Default for CustomerSettings {
    fn default() -> Self {
        let trial = Trial::default();
        Self {
            hostname: None,
            certificate: None,
            signup: Signup::Off,
            terms: String::new(),
            download: String::new(),
            releases: String::new(),
            invite_expires: Duration::from_hours(7 * 24),
            signups_per_hour: 60,
            signups_per_network: 5,
            trial_apps: trial.apps,
            trial_memory: trial.memory_bytes,
            trial_disk: trial.disk_bytes,
        }
    }
}

impl CustomerSettings {
    /// Checks what the sign-up page needs from other keys.
    pub fn check(&self, mail: Option<&MailSettings>, seller: &bocage_billing::Seller) -> Result<(), String> {
        let needs = [
            (self.hostname.is_none(), "customers.hostname"),
            (self.terms.is_empty(), "customers.terms"),
            (seller.name.is_empty(), "billing.name"),
            (mail.is_none(), "a [mail] section"),
        ];
        let missing: Vec<_> = needs.iter().filter(|it| it.0).map(|it| it.1).collect();
        if self.signup == Signup::Off || missing.is_empty() {
            return Ok(());
        }
        Err(format!("customers.signup also needs {}", missing.join(", ")))
    }

    /// The command that installs the client, if the hoster has named a release.
    pub(crate) fn install_command(&self) -> Option<String> {
        let url = &self.releases;
        (!url.is_empty()).then(|| format!("curl -fsSL {url}/install.sh | sh -s -- {url}"))
    }

    #[must_use]
    pub fn trial(&self) -> Trial {
        let mut trial = Trial::default();
        (trial.apps, trial.memory_bytes, trial.disk_bytes) = (self.trial_apps, self.trial_memory, self.trial_disk);
        trial
    }
}

fn signup<'de, D: Deserializer<'de>>(d: D) -> Result<Signup, D::Error> {
    match String::deserialize(d).unwrap_or_default().trim().to_lowercase().as_str() {
        "off" => Ok(Signup::Off),
        "approval" => Ok(Signup::Approval),
        "open" => Ok(Signup::Open),
        _ => Err(serde::de::Error::custom(r#"signup must be "off", "approval" or "open""#)),
    }
}

fn url<'de, D: Deserializer<'de>>(d: D) -> Result<String, D::Error> {
    quantity::deserialize(d, |text| match text.trim().parse::<Uri>() {
        Ok(url) if matches!(url.scheme_str(), Some("http" | "https")) => Ok(text.trim().to_owned()),
        _ => Err(format!("{text:?} is not a web address: write one such as \"https://example.org/terms\"")),
    })
}

/// Customers run a script from it, and paste it into a shell.
fn directory_url<'de, D: Deserializer<'de>>(d: D) -> Result<String, D::Error> {
    quantity::deserialize(d, |text| {
        let url = text.trim().trim_end_matches("/install.sh").trim_end_matches('/');
        let is_plain = url.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~:/%+@".contains(&byte));
        if is_plain && url.parse::<Uri>().is_ok_and(|url| url.scheme_str() == Some("https")) {
            return Ok(url.to_owned());
        }
        Err(format!(
            "{text:?} is not the HTTPS address of a directory: write one such as \"https://example.org/bocage\""
        ))
    })
}

fn lifetime<'de, D: Deserializer<'de>>(d: D) -> Result<Duration, D::Error> {
    quantity::deserialize(d, |text| match quantity::duration(text) {
        Ok(time) if time.is_zero() || time > INVITE_LIFETIME_MAX => Err("an invite must expire within 90 days".into()),
        result => result.map_err(|error| error.to_string()),
    })
}

fn count<'de, D: Deserializer<'de>>(d: D) -> Result<u32, D::Error> {
    quantity::deserialize(d, |text| match text.trim().parse() {
        Ok(count @ 1..=100_000) => Ok(count),
        _ => Err(format!("{text:?} is not a whole number from 1 to 100000")),
    })
}

fn size<'de, D: Deserializer<'de>>(d: D) -> Result<u64, D::Error> {
    quantity::deserialize(d, |text| match quantity::size(text) {
        Ok(..1_000_000) => Err(format!("{text:?} is too small for any app: write a size such as \"2GiB\"")),
        result => result.map_err(|error| error.to_string()),
    })
}
