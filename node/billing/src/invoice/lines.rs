//! Groups statements' lines into an invoice's, each with a quantity and a unit price.

use std::collections::BTreeMap;

use bocage_protocol::{
    cell::{
        billing::{Amount, Item, Line, Statement},
        shards::Shards,
    },
    resources::Currency,
};
use serde::{Deserialize, Serialize};

use super::round;
use crate::{
    Error, add, margin,
    text::{percent, plain},
    unify,
};

/// Totals above this are refused, so that rounding and VAT cannot overflow.
const INVOICE_MICROS_MAX: u64 = u64::MAX / 4;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Position {
    /// Empty in a credit note for an amount.
    pub(super) app: String,
    pub(super) item: String,
    pub(super) duration_ms: u64,
    pub(super) exact_micros: u64,
    pub(super) amount_micros: u64,
    /// In billionths of the main unit. `None`: a lump sum.
    pub(super) price_per_hour_nanos: Option<u64>,
    pub(super) margin_basis_points: Option<u32>,
}

/// Rounds the running total, so that the lines add up to the rounded sum of the statements.
pub(super) fn positions(
    lines: &[(&Statement, &Line)],
    currency: Currency,
    with_margin: bool,
) -> Result<Vec<Position>, Error> {
    // Beside each position is the sum of its prices multiplied by their times.
    let mut sums = BTreeMap::<_, (Position, u128)>::new();
    for (statement, line) in lines {
        let (tariff, app) = (&line.tariff, plain(&statement.app));
        unify(&mut Some(currency), tariff.currency)?;
        // The price of storage changes with every MiB, so it gets one line at its mean price.
        let price =
            (![Item::Storage.name(), Shards::ITEM].contains(&&*tariff.item)).then_some(tariff.price_per_hour_micro);
        let (position, weight) = sums.entry((app.clone(), None, plain(&tariff.item), price)).or_default();
        add(&mut position.duration_ms, line.duration_ms)?;
        add(&mut position.exact_micros, line.amount_micros)?;
        *weight += u128::from(tariff.price_per_hour_micro) * u128::from(line.duration_ms);
        if let Some(rate) = with_margin.then(|| statement.clauses().margin_basis_points).filter(|it| *it > 0) {
            let (position, _) = sums.entry((app, Some(rate), margin::ITEM.into(), None)).or_default();
            add(&mut position.exact_micros, margin::of(line, rate))?;
        }
    }
    let mut total = 0_u64;
    sums.into_iter()
        .map(|((app, margin_basis_points, item, _), (position, weight))| {
            let before = round(total, currency);
            total = total
                .checked_add(position.exact_micros)
                .filter(|it| *it <= INVOICE_MICROS_MAX)
                .ok_or(Error::Overflow)?;
            let mean = weight.checked_div(position.duration_ms.into());
            let price_per_hour_nanos =
                mean.and_then(|it| u64::try_from(it * u128::from(Amount::minor_unit(currency)) / 1_000).ok());
            let amount_micros = round(total, currency) - before;
            Ok(Position { app, item, amount_micros, price_per_hour_nanos, margin_basis_points, ..position })
        })
        .collect()
}

impl Position {
    pub(super) fn name(&self) -> String {
        match self.margin_basis_points {
            _ if self.app.is_empty() => self.item.clone(),
            Some(rate) => format!("Hosting of {}: margin of {}%", self.app, percent(rate)),
            None => format!("Hosting of {}: {}", self.app, self.item),
        }
    }

    /// Keeps four decimals of the quantity and six of the price. [`Self::rounding`] makes up for the difference.
    pub(super) fn drop_decimals(&mut self) {
        const TEN_THOUSANDTH_HOUR_MS: u64 = 360;
        self.duration_ms = self.duration_ms.saturating_add(TEN_THOUSANDTH_HOUR_MS - 1);
        self.duration_ms -= self.duration_ms % TEN_THOUSANDTH_HOUR_MS;
        self.price_per_hour_nanos = self.price_per_hour_nanos.map(|it| it.saturating_add(500) / 1_000 * 1_000);
    }

    /// As version 1 shows them.
    pub(super) fn hours(&self) -> String {
        let thousandths = self.duration_ms.div_ceil(3_600);
        format!("{}.{:03}", thousandths / 1_000, thousandths % 1_000)
    }

    /// The quantity in millionths, and the unit price in billionths.
    fn factors(&self) -> (u128, u128) {
        match self.price_per_hour_nanos {
            Some(price) => ((u128::from(self.duration_ms) * 10).div_ceil(36), price.into()),
            None => (1_000_000, u128::from(self.exact_micros) * 1_000),
        }
    }

    pub(super) fn quantity(&self) -> String {
        decimal(self.factors().0, 6, 0)
    }

    /// From UN/ECE Recommendation 20: hours, or pieces.
    pub(super) fn unit(&self) -> &'static str {
        if self.price_per_hour_nanos.is_some() { "HUR" } else { "C62" }
    }

    pub(super) fn unit_price(&self) -> String {
        decimal(self.factors().1, 9, 2)
    }

    /// By how much the amount differs from the quantity times the price at two decimals, and whether it is higher.
    pub(super) fn rounding(&self) -> Option<(String, bool)> {
        const HUNDREDTH: u128 = 10_u128.pow(13);
        let (quantity, price) = self.factors();
        let (product, amount) =
            ((quantity * price + HUNDREDTH / 2) / HUNDREDTH, u128::from(self.amount_micros / 10_000));
        (product != amount).then(|| (decimal(product.abs_diff(amount), 2, 2), amount > product))
    }
}

/// Shifts the point left by `scale` digits, and keeps at least `least` decimals.
pub(super) fn decimal(number: u128, scale: usize, least: usize) -> String {
    let digits = format!("{number:0width$}", width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    format!("{whole}.{:0<least$}", fraction.trim_end_matches('0')).trim_end_matches('.').to_owned()
}
