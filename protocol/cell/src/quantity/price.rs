//! Currencies and monthly prices, in the currency's minor unit.
use std::str::FromStr;

use bocage_base::resources::{Currency, Money};

use super::{QuantityError, excerpt, number::Decimal, parse};

/// Parses a price such as `12 EUR/month` or `€12 per month`. The currency and the period are required.
pub fn monthly_price(text: &str) -> Result<Money, QuantityError> {
    parse("price", r#""12 EUR/month" or "12.50 USD/month""#, text, |text| match money(text)? {
        (money, true) => Ok(money),
        (_, false) => Err("the period is missing".into()),
    })
}

/// Parses an ISO 4217 code in either case, or an unambiguous currency symbol.
pub fn currency(text: &str) -> Result<Currency, QuantityError> {
    parse("currency", r#""EUR" or "USD" (ISO 4217)"#, text, currency_code)
}

/// A monthly price in an offer, which sets its currency separately: `400` cents, `4 EUR` or `€4/month`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OfferPrice {
    minor: u64,
    currency: Option<Currency>,
}

impl OfferPrice {
    /// The price in minor units. Fails if it was written in a currency other than the offer's.
    pub fn minor_units(self, offer: Currency) -> Result<u64, QuantityError> {
        match self.currency {
            Some(typed) if typed != offer => Err(QuantityError(format!(
                "the price is in {typed}, but the offer's currency is {offer}; use the same currency for both"
            ))),
            _ => Ok(self.minor),
        }
    }
}

impl FromStr for OfferPrice {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        parse("price", r#""4.50 EUR" or 450 (cents)"#, text, |text| match Decimal::split(text) {
            Ok((number, "")) if number.places() > 0 => Err("it could mean cents or whole currency units".into()),
            Ok((number, "" | "cent" | "cents")) => {
                Ok(Self { minor: number.times_exactly(1, "1 cent")?, currency: None })
            }
            _ => money(text).map(|(money, _)| Self { minor: money.minor, currency: Some(money.currency) }),
        })
    }
}

/// Returns the amount, and whether the text names the period.
fn money(text: &str) -> Result<(Money, bool), String> {
    let text = text.to_ascii_lowercase().replace(char::is_whitespace, " ");
    let split = text.split_once('/').or_else(|| text.split_once(" per "));
    let (amount, period) = split.unwrap_or((&text, "month"));
    if !matches!(period.trim(), "month" | "mo") {
        return Err(format!("prices are per month, not per {:?}", excerpt(period.trim())));
    }
    let start = amount.find(|c| matches!(c, '0'..='9' | '.' | ',' | '-' | '−')).unwrap_or(0);
    let (number, after) = Decimal::split(&amount[start..])?;
    let currency = match (amount[..start].trim(), after.trim()) {
        (name, "") | ("", name) => currency_code(name)?,
        _ => return Err("expected one currency, before or after the amount".into()),
    };
    let places = currency.minor_digits();
    // Trailing zeros count: "1.200 EUR" means 1200 in much of Europe.
    if number.places() > places {
        return Err(format!("{currency} has {places} decimal places, and thousands separators are not supported"));
    }
    Ok((Money { minor: number.times(10_u64.pow(places))?, currency }, split.is_some()))
}

fn currency_code(name: &str) -> Result<Currency, String> {
    let upper = name.to_ascii_uppercase();
    let code = match upper.as_str() {
        "" => return Err("the currency is missing".into()),
        "$" | "¥" | "KR" | "DOLLAR" | "DOLLARS" => return Err(format!("{name:?} could mean several currencies")),
        "€" | "EURO" | "EUROS" => "EUR",
        "£" => "GBP",
        "US$" => "USD",
        code => code,
    };
    code.parse().map_err(|_| format!("unknown currency {:?}", excerpt(name)))
}
