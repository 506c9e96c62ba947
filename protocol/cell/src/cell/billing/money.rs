//! Amounts in millionths of a currency's main unit. Prices, in contrast, are in millionths of its minor unit.

use std::fmt;

use bocage_base::resources::{Currency, Money};

const HOUR_MS: u128 = 3_600_000;
/// Prices count a month as 730 hours.
const MONTH_MS: u64 = 730 * 3_600_000;

/// The cost of `ms` at an hourly price, in millionths of the main unit, rounded up.
#[must_use]
pub fn charge(per_hour: u64, ms: u64, currency: Currency) -> u64 {
    let divisor = HOUR_MS * 10_u128.pow(currency.minor_digits());
    u64::try_from((u128::from(per_hour) * u128::from(ms)).div_ceil(divisor)).unwrap_or(u64::MAX)
}

/// Displays as `0.85 EUR`, with further decimals only where they are not zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Amount {
    pub micros: u64,
    pub currency: Currency,
}

impl Amount {
    /// A month at an hourly price, rounded up to the minor unit.
    #[must_use]
    pub fn monthly(per_hour: u64, currency: Currency) -> Self {
        Money { minor: charge(per_hour, MONTH_MS, currency).div_ceil(Self::minor_unit(currency)), currency }.into()
    }

    /// Millionths in the currency's minor unit.
    #[must_use]
    pub fn minor_unit(currency: Currency) -> u64 {
        10_u64.pow(6 - currency.minor_digits())
    }

    /// The exact number, with at least this many decimals.
    #[must_use]
    pub fn decimal(self, places: u32) -> String {
        let fraction = format!("{:06}", self.micros % 1_000_000);
        let length = fraction.trim_end_matches('0').len().max(places.min(6) as usize);
        format!("{}{}{}", self.micros / 1_000_000, if length == 0 { "" } else { "." }, &fraction[..length])
    }
}

impl From<Money> for Amount {
    fn from(Money { minor, currency }: Money) -> Self {
        Self { micros: minor.saturating_mul(Self::minor_unit(currency)), currency }
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.decimal(self.currency.minor_digits()), self.currency)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_follow_the_minor_unit_of_their_currency() {
        let month = |code: &str| Amount::monthly(116_438, code.parse().unwrap()).to_string();
        assert_eq!(["EUR", "JPY", "KWD"].map(month), ["0.85 EUR", "85 JPY", "0.085 KWD"]);
        let currency = "EUR".parse().unwrap();
        assert_eq!(Amount { micros: charge(1, 1, currency), currency }.to_string(), "0.000001 EUR");
        assert_eq!(charge(u64::MAX, u64::MAX, currency), u64::MAX);
    }
}
