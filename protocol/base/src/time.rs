//! The two clocks a machine is told about. It never reads either itself.
//!
//! [`Instant`] measures and orders deadlines on one node; [`Timestamp`] stamps what is signed and crosses nodes. They
//! have different types so that nobody subtracts one from the other.
use std::{
    fmt,
    ops::{Add, Sub},
    time::Duration,
};

use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// Nanoseconds since the driver started: orders deadlines, measures durations. Means nothing on another node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct Instant(#[n(0)] u64);

/// Milliseconds since the Unix epoch, by this node's wall clock: stamps signed records and cell entries, and expires
/// them. May jump either way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode, Serialize, Deserialize)]
#[cbor(transparent)]
#[serde(transparent)]
pub struct Timestamp(#[n(0)] pub u64);

/// What the driver's clocks read when it handed over an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default, Encode, Decode)]
pub struct Now {
    /// Never goes backwards between two inputs.
    #[n(0)]
    pub instant: Instant,
    /// May jump: a suspend, an operator, a bad time server.
    #[n(1)]
    pub wall: Timestamp,
}

impl Instant {
    /// The moment the driver started.
    pub const START: Self = Self(0);

    /// `nanos` since the driver started.
    #[must_use]
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Nanoseconds since the driver started.
    #[must_use]
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Time since the driver started.
    #[must_use]
    pub const fn as_duration(self) -> Duration {
        Duration::from_nanos(self.0)
    }

    /// Time since `earlier`; zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    /// Saturates 584 years after the start.
    fn add(self, rhs: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(rhs.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    /// Saturates at the start.
    fn sub(self, rhs: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(rhs.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl fmt::Debug for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.as_duration())
    }
}

impl Timestamp {
    /// The year, month and day in UTC, up to the end of 9999. Date libraries can read clocks, which this crate must not.
    #[must_use]
    pub fn civil(self) -> (u64, u64, u64) {
        const LAST_DAY: u64 = 2_932_896;
        // Counted from 1 March of year 0, so that each leap day ends a year (Neri and Schneider, 2022).
        let quarter_days = 4 * ((self.0 / 86_400_000).min(LAST_DAY) + 719_468) + 3;
        let (century, rest) = (quarter_days / 146_097, (quarter_days % 146_097) | 3);
        let (year, fifth_days) = (100 * century + rest / 1_461, 5 * (rest % 1_461 / 4) + 2);
        let months = 12 * year + fifth_days / 153 + 2;
        (months / 12, months % 12 + 1, fifth_days % 153 / 5 + 1)
    }

    /// The day in UTC, such as `2027-01-04`.
    #[must_use]
    pub fn date(self) -> String {
        let (year, month, day) = self.civil();
        format!("{year}-{month:02}-{day:02}")
    }

    /// Time since `earlier`; zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Timestamp {
    type Output = Self;

    fn add(self, rhs: Duration) -> Self {
        Self(self.0.saturating_add(millis(rhs)))
    }
}

impl Sub<Duration> for Timestamp {
    type Output = Self;

    fn sub(self, rhs: Duration) -> Self {
        Self(self.0.saturating_sub(millis(rhs)))
    }
}

/// Whole milliseconds of a duration, saturating at 584 million years.
#[must_use]
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
