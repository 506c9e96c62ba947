//! The VAT of an invoice in a foreign currency, which the law wants in the seller's national one too.

use std::str::FromStr;

use bocage_protocol::{cell::billing::Amount, resources::Currency};
use serde::{Deserialize, Serialize};

use super::{lines::decimal, round};
use crate::{Error, parties::scaled};

const EURO_AREA: &str = "AT BE BG CY DE EE ES FI FR GR HR IE IT LT LU LV MC MT NL PT SI SK";
/// The other countries of the EU, Iceland, Norway and the United Kingdom.
const OTHERS: [(&str, &str); 9] = [
    ("CZ", "CZK"),
    ("DK", "DKK"),
    ("GB", "GBP"),
    ("HU", "HUF"),
    ("IS", "ISK"),
    ("NO", "NOK"),
    ("PL", "PLN"),
    ("RO", "RON"),
    ("SE", "SEK"),
];
const RATE_DECIMALS: usize = 6;
const MILLION: u64 = 1_000_000;

/// Millionths of the national currency for one unit of the invoice's.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Rate(u64);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct NationalVat {
    pub(super) currency: Currency,
    /// `None` if there is no VAT to convert.
    rate: Option<Rate>,
    micros: u64,
}

impl NationalVat {
    /// `None` if the VAT is in the national currency already, or the seller's country is not known to ask for it.
    pub(super) fn of(vat: Amount, country: &str, rate: Option<&str>) -> Result<Option<Self>, Error> {
        let foreign = vat.currency;
        let Some(currency) = national_currency(country).filter(|it| *it != foreign) else {
            let unneeded = format!("an invoice from {country} in {foreign} needs no --exchange-rate: leave it out");
            return if rate.is_some() { Err(Error::Invalid(unneeded)) } else { Ok(None) };
        };
        let rate = rate.map(str::parse).transpose().map_err(Error::Invalid)?;
        if rate.is_none() && vat.micros > 0 {
            return Err(Error::Invalid(format!(
                "an invoice in {foreign} must show its VAT in {currency} too: pass --exchange-rate with the price of \
                 1 {foreign} in {currency}"
            )));
        }
        Self { currency, rate, micros: 0 }.for_vat(vat.micros).map(Some)
    }

    /// Another amount of VAT at the same rate.
    pub(super) fn for_vat(self, foreign_micros: u64) -> Result<Self, Error> {
        let exact = u128::from(foreign_micros) * u128::from(self.rate.map_or(0, |it| it.0)) / u128::from(MILLION);
        let exact = u64::try_from(exact).ok().filter(|it| *it < u64::MAX / 2).ok_or(Error::Overflow)?;
        Ok(Self { micros: round(exact, self.currency), ..self })
    }

    pub(super) fn amount(&self) -> String {
        Amount { micros: self.micros, currency: self.currency }.decimal(self.currency.minor_digits())
    }

    pub(super) fn rate(&self) -> Option<String> {
        self.rate.map(|rate| decimal(rate.0.into(), RATE_DECIMALS, 0))
    }
}

fn national_currency(country: &str) -> Option<Currency> {
    let euro = EURO_AREA.split(' ').map(|it| (it, "EUR"));
    euro.chain(OTHERS).find(|it| it.0 == country).and_then(|it| it.1.parse().ok())
}

impl FromStr for Rate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        scaled(text.trim(), RATE_DECIMALS).filter(|micros| *micros > 0).map(Self).ok_or_else(|| {
            format!("invalid exchange rate {text:?}: use a positive number with up to six decimals, such as 11.25")
        })
    }
}
