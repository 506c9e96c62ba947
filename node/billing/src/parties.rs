//! The legal details on an invoice.

use std::{fmt, str::FromStr, time::Duration};

use bocage_protocol::{
    quantity::{self, Region},
    resources::Jurisdiction,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::text::{percent, plain};

const TWO_WEEKS: Duration = Duration::from_hours(14 * 24);

/// `[billing]` in `bocage.toml`. Empty text means that a key is not set.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Seller {
    #[serde(deserialize_with = "text")]
    pub name: String,
    #[serde(deserialize_with = "text")]
    pub street: String,
    #[serde(deserialize_with = "text")]
    pub postcode: String,
    #[serde(deserialize_with = "text")]
    pub city: String,
    #[serde(deserialize_with = "country_code")]
    pub country: String,
    #[serde(deserialize_with = "vat_number")]
    pub vat_id: String,
    #[serde(deserialize_with = "text")]
    pub tax_number: String,
    #[serde(deserialize_with = "text")]
    pub registration: String,
    #[serde(deserialize_with = "text")]
    pub email: String,
    #[serde(deserialize_with = "iban")]
    pub iban: String,
    pub vat_rate: Option<VatRate>,
    #[serde(deserialize_with = "text")]
    pub vat_exemption: String,
    #[serde(deserialize_with = "prefix")]
    pub invoice_prefix: String,
    #[serde(deserialize_with = "duration", skip_serializing)]
    pub payment_term: Duration,
    /// The time from a notice to a suspension. Each invite fixes it for its tenant.
    #[serde(deserialize_with = "duration", skip_serializing)]
    pub notice: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Buyer {
    #[serde(deserialize_with = "text")]
    pub name: String,
    #[serde(deserialize_with = "text")]
    pub street: String,
    #[serde(deserialize_with = "text")]
    pub postcode: String,
    #[serde(deserialize_with = "text")]
    pub city: String,
    #[serde(deserialize_with = "country_code")]
    pub country: String,
    #[serde(deserialize_with = "vat_number")]
    pub vat_id: String,
}

/// In hundredths of a percent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VatRate(pub(crate) u16);

impl Default for Seller {
    fn default() -> Self {
        let unset = String::new;
        Self {
            name: unset(),
            street: unset(),
            postcode: unset(),
            city: unset(),
            country: unset(),
            vat_id: unset(),
            tax_number: unset(),
            registration: unset(),
            email: unset(),
            iban: unset(),
            vat_rate: None,
            vat_exemption: unset(),
            invoice_prefix: "INV-".into(),
            payment_term: TWO_WEEKS,
            notice: TWO_WEEKS,
        }
    }
}

impl Buyer {
    /// Fills the fields that are not set.
    pub(crate) fn or(self, other: Self) -> Self {
        let or = |own: String, other: String| plain(if plain(&own).is_empty() { &other } else { &own });
        Self {
            name: or(self.name, other.name),
            street: or(self.street, other.street),
            postcode: or(self.postcode, other.postcode),
            city: or(self.city, other.city),
            country: or(self.country, other.country),
            vat_id: or(self.vat_id, other.vat_id),
        }
    }
}

impl FromStr for VatRate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match basis_points(text) {
            Some(1..100) if !text.contains('%') => {
                Err(format!("the VAT rate {text} is ambiguous: write a percentage, such as \"20%\""))
            }
            Some(rate @ 0..=10_000) => Ok(Self(rate)),
            _ => Err(format!("invalid VAT rate {text:?}: use a percentage such as 20 or \"8.1%\"")),
        }
    }
}

impl fmt::Display for VatRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&percent(self.0.into()))
    }
}

impl Serialize for VatRate {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{self}%"))
    }
}

impl<'de> Deserialize<'de> for VatRate {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        quantity::deserialize(deserializer, str::parse::<Self>)
    }
}

/// Parses an ISO 3166-1 code in either case.
pub fn country(text: &str) -> Result<String, String> {
    let code = text.parse::<Region>().ok().and_then(|it| it.country().ok()).filter(|it| is_country(*it));
    code.map(|it| it.to_string())
        .ok_or_else(|| format!("unknown country {text:?}: use its two-letter code, such as FR"))
}

/// Parses a VAT identification number, ignoring case, spaces and dots.
pub fn vat_id(text: &str) -> Result<String, String> {
    let id = compact(text);
    let has_country = id.get(..2).is_some_and(|code| matches!(code, "EL" | "XI") || code.parse().is_ok_and(is_country));
    if has_country && (4..=20).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Ok(id);
    }
    Err(format!("invalid VAT ID {text:?}: expected a country code and a number, such as DE123456789"))
}

/// Parses a percentage into hundredths of a percent.
pub(crate) fn basis_points<T: FromStr>(text: &str) -> Option<T> {
    scaled(text.trim().trim_end_matches('%').trim_end(), 2)
}

/// A number with at most `decimals` after its point or comma, in units of the last.
pub(crate) fn scaled<T: FromStr>(number: &str, decimals: usize) -> Option<T> {
    let (whole, fraction) = number.split_once(['.', ',']).unwrap_or((number, ""));
    format!("{whole}{fraction:0<decimals$}").parse().ok().filter(|_| !whole.is_empty() && fraction.len() <= decimals)
}

/// Parses a Peppol participant ID into `SCHEME:VALUE`.
pub fn peppol_id(text: &str) -> Result<String, String> {
    let id = text.replace(char::is_whitespace, "").to_ascii_uppercase();
    let id = id.trim_start_matches("ISO6523-ACTORID-UPIS::");
    let is_valid = id.split_once(':').is_some_and(|(scheme, value)| {
        matches!(
            scheme.as_bytes(),
            [b'0', b'0'..=b'9', b'0'..=b'9', b'0'..=b'9'] | [b'9', b'9', b'0'..=b'9', b'0'..=b'9']
        ) && (1..=130).contains(&value.len())
            && value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~:".contains(&byte))
    });
    is_valid.then(|| id.to_owned()).ok_or_else(|| {
        format!("invalid Peppol ID {text:?}: expected a four-digit scheme and a number, such as 9930:DE123456789")
    })
}

fn is_country(code: Jurisdiction) -> bool {
    quantity::country_warning(code).is_none()
}

pub(crate) fn compact(text: &str) -> String {
    text.replace(|c: char| c.is_whitespace() || ".-".contains(c), "").to_ascii_uppercase()
}

pub(crate) fn optional<'de, D: Deserializer<'de>>(
    d: D,
    parse: fn(&str) -> Result<String, String>,
) -> Result<String, D::Error> {
    quantity::deserialize(d, |text| if text.trim().is_empty() { Ok(String::new()) } else { parse(text) })
}

fn text<'de, D: Deserializer<'de>>(d: D) -> Result<String, D::Error> {
    optional(d, |text| Ok(plain(text)))
}

fn country_code<'de, D: Deserializer<'de>>(d: D) -> Result<String, D::Error> {
    optional(d, country)
}

fn vat_number<'de, D: Deserializer<'de>>(d: D) -> Result<String, D::Error> {
    optional(d, vat_id)
}

pub(crate) fn duration<'de, D: Deserializer<'de>>(d: D) -> Result<Duration, D::Error> {
    quantity::deserialize(d, quantity::duration)
}

fn prefix<'de, D: Deserializer<'de>>(d: D) -> Result<String, D::Error> {
    optional(d, |text| {
        let is_valid =
            text.len() <= 32 && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_/.".contains(&byte));
        is_valid
            .then(|| text.to_owned())
            .ok_or_else(|| "an invoice prefix has up to 32 letters, digits and -_/.".to_owned())
    })
}

/// Checks the ISO 7064 check digits, because a typo sends payments elsewhere.
fn iban<'de, D: Deserializer<'de>>(d: D) -> Result<String, D::Error> {
    optional(d, |text| {
        let iban = compact(text);
        let mut digits = iban.chars().skip(4).chain(iban.chars().take(4)).map(|c| c.to_digit(36));
        let remainder =
            digits.try_fold(0, |sum, digit| digit.map(|it| (sum * if it < 10 { 10 } else { 100 } + it) % 97));
        (remainder == Some(1) && iban.len() >= 15)
            .then_some(iban)
            .ok_or_else(|| format!("invalid IBAN {text:?}: check it for typos"))
    })
}
