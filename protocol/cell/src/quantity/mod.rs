//! Parsers for the quantities that people type in manifests, node settings, flags and prompts.
//!
//! They tolerate differences in case and spacing, use integer arithmetic, and reject input with two plausible
//! meanings. Wire formats and the control API do not use them and accept only canonical values.
//!
//! ```
//! # use bocage_cell::quantity;
//! assert_eq!(quantity::size("0.5 GiB"), Ok(512 << 20));
//! assert_eq!(quantity::monthly_price("€12/month").unwrap().minor, 1_200);
//! ```
mod number;
mod units;
mod price;
mod region;

use std::fmt;

use serde::{Deserializer, de};

pub use price::{OfferPrice, currency, monthly_price};
pub use region::{Region, country_warning};
pub use units::{bandwidth, cpu, duration, gibibytes, mebibytes, size};

/// A rejected value, with the cause and the fix. The caller adds the location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuantityError(String);

impl QuantityError {
    fn new(kind: &str, text: &str, cause: &str, fix: &str) -> Self {
        Self(format!("invalid {kind} {:?}: {cause}; {fix}", excerpt(text)))
    }
}

impl fmt::Display for QuantityError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for QuantityError {}

/// Runs `parser` on the trimmed text, and turns the cause it returns into a full error.
fn parse<T>(
    kind: &str,
    examples: &str,
    text: &str,
    parser: impl FnOnce(&str) -> Result<T, String>,
) -> Result<T, QuantityError> {
    parser(text.trim())
        .map_err(|cause| QuantityError::new(kind, text, &cause, &format!("use a value such as {examples}")))
}

fn excerpt(text: &str) -> String {
    text.chars().take(40).collect()
}

/// Deserializes a string or a number by passing its text to `parser`.
pub fn deserialize<'de, D: Deserializer<'de>, T, E: fmt::Display>(
    deserializer: D,
    parser: impl FnOnce(&str) -> Result<T, E>,
) -> Result<T, D::Error> {
    deserializer.deserialize_any(Scalar(|text: &str| parser(text).map_err(|error| error.to_string())))
}

struct Scalar<F>(F);

impl<T, F: FnOnce(&str) -> Result<T, String>> de::Visitor<'_> for Scalar<F> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a quoted string or a number")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<T, E> {
        self.0(text).map_err(E::custom)
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<T, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<T, E> {
        self.visit_str(&number.to_string())
    }

    /// `Debug` prints the shortest exact form and keeps the point, so a price of 4.00 is not taken for 4 cents.
    fn visit_f64<E: de::Error>(self, number: f64) -> Result<T, E> {
        self.visit_str(&format!("{number:?}"))
    }
}

#[cfg(test)]
mod tests;
