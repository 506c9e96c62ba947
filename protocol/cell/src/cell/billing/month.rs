//! Calendar months in UTC. Date libraries can read clocks and time zone files, which protocol code must not.

use std::{fmt, str::FromStr};

use bocage_base::time::Timestamp;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// The last day with a four-digit year, counted from 1970.
const LAST_DAY: u64 = 2_932_896;

/// Written as `2027-01`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode, Serialize, Deserialize)]
#[cbor(transparent)]
#[serde(try_from = "String", into = "String")]
pub struct Month(#[n(0)] u64);

impl Month {
    #[must_use]
    pub fn of(time: Timestamp) -> Self {
        // Counted from 1 March of year 0, so that each leap day ends a year (Neri and Schneider, 2022).
        let quarter_days = 4 * ((time.0 / 86_400_000).min(LAST_DAY) + 719_468) + 3;
        let (century, rest) = (quarter_days / 146_097, (quarter_days % 146_097) | 3);
        let (year, day) = (100 * century + rest / 1_461, rest % 1_461 / 4);
        Self(12 * year + (5 * day + 2) / 153 + 2)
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
