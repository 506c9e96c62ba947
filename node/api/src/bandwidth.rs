//! `offer.bandwidth`: the rate above which the node throttles an app.

use std::{fmt, ops::RangeInclusive, str::FromStr};

use bocage_protocol::{capacity::bandwidth_text, quantity};
use serde::{Deserialize, Deserializer};

/// From 100 kbit/s, below which ordinary requests would time out, to 1 Tbit/s.
const BYTES_PER_SECOND: RangeInclusive<u64> = 12_500..=125_000_000_000;

/// The default is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bandwidth {
    pub bytes_per_second: Option<u64>,
}

impl Bandwidth {
    #[doc(hidden)]
    pub fn checked(self) -> Result<Self, String> {
        let is_valid = self.bytes_per_second.is_none_or(|it| BYTES_PER_SECOND.contains(&it));
        is_valid.then_some(self).ok_or_else(|| {
            format!("a bandwidth of {self} is out of range: use \"100 kbit/s\" to \"1000 Gbit/s\", or \"unlimited\"")
        })
    }
}

impl From<Option<u64>> for Bandwidth {
    fn from(bytes_per_second: Option<u64>) -> Self {
        Self { bytes_per_second }
    }
}

impl FromStr for Bandwidth {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if ["unlimited", "none"].iter().any(|word| text.trim().eq_ignore_ascii_case(word)) {
            return Ok(Self::default());
        }
        Self::from(Some(quantity::bandwidth(text).map_err(|error| error.to_string())?)).checked()
    }
}

impl<'de> Deserialize<'de> for Bandwidth {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        quantity::deserialize(deserializer, str::parse::<Self>)
    }
}

impl fmt::Display for Bandwidth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.bytes_per_second.map(bandwidth_text).as_deref().unwrap_or("unlimited"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_needs_a_clear_unit_and_reads_what_it_prints() {
        for (typed, shown) in [("100Mbps", "100 Mbit/s"), ("1 MiB/s", "8389 kbit/s"), ("None", "unlimited")] {
            assert_eq!([typed, shown].map(|it| it.parse::<Bandwidth>().unwrap().to_string()), [shown; 2]);
        }
        for typed in ["100", "100M", "0 Mbit/s", "-1 Mbit/s", "5 TB/s"] {
            assert!(typed.parse::<Bandwidth>().is_err(), "{typed}");
        }
    }
}
