//! Calendar months in UTC.

use std::{fmt, str::FromStr};

use bocage_base::time::Timestamp;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// Written as `2027-01`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode, Serialize, Deserialize)]
#[cbor(transparent)]
#[serde(try_from = "String", into = "String")]
pub struct Month(#[n(0)] u64);

impl Month {
    #[must_use]
    pub fn of(time: Timestamp) -> Self {
        let (year, month, _) = time.civil();
        Self(12 * year + month - 1)
    }

    #[must_use]
    pub const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl FromStr for Month {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.trim().split_once(['-', '/']).map(|(year, month)| (year.parse::<u64>(), month.parse::<u64>())) {
            Some((Ok(year @ 1970..=9999), Ok(month @ 1..=12))) => Ok(Self(12 * year + month - 1)),
            _ => Err("expected a year and a month, such as 2027-01"),
        }
    }
}

impl fmt::Display for Month {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:02}", self.0 / 12, self.0 % 12 + 1)
    }
}

impl TryFrom<String> for Month {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Month> for String {
    fn from(month: Month) -> Self {
        month.to_string()
    }
}
