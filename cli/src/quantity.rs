//! Flag types for the parsers in [`bocage_protocol::quantity`].
use std::{str::FromStr, time::Duration};

use bocage_protocol::{
    quantity::{self, QuantityError},
    resources::Currency,
};

/// A size, written with a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bytes(pub(crate) u64);

/// A duration, written with a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Time(pub(crate) Duration);

impl FromStr for Bytes {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        quantity::size(text).map(Self)
    }
}

impl FromStr for Time {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        quantity::duration(text).map(Self)
    }
}

/// Parses a duration for a flag where a bare integer means seconds.
#[cfg_attr(not(feature = "node"), expect(dead_code, reason = "only hosters' commands use it"))]
pub(crate) fn seconds(text: &str) -> Result<Duration, QuantityError> {
    text.parse().map(Duration::from_secs).or_else(|_| quantity::duration(text))
}

/// What prices are in where nobody says otherwise.
pub(crate) fn euro() -> Currency {
    "EUR".parse().expect("three capital letters are a currency")
}
