//! A bill's sum for each app, and what this month will cost if use stays as it is.

use std::collections::BTreeMap;

use bocage_billing::{Report, text::plain};
use bocage_protocol::{
    cell::billing::{Amount, Month, Statement},
    time::Timestamp,
};
use serde::Serialize;

use crate::say;

const DAY_MS: u64 = 86_400_000;
/// An estimate for a shorter time is too coarse to give a rate.
const SPAN_MS_MIN: u64 = 1_000;

/// For each tier, the app whose subtotal includes it.
pub(super) type MainApps = BTreeMap<String, String>;

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Subtotal {
    app: String,
    amount_micros: u64,
    /// For the whole month. Null unless the report is for this month, and has a rate for the app.
    forecast_micros: Option<u64>,
}

/// `open` has each live app's unsigned statement, and is empty for a period that is over.
pub(super) fn subtotals(report: &Report, open: &[Statement], mains: &MainApps) -> Vec<Subtotal> {
    let mut sums = BTreeMap::<_, (u64, u64)>::new();
    for row in &report.lines {
        let (all, estimated) = sums.entry(&row.app).or_default();
        *all += row.amount_micros;
        *estimated += if row.estimate { row.amount_micros } else { 0 };
    }
    let mut projects = BTreeMap::new();
    for (app, (amount_micros, estimated_micros)) in sums {
        let statement = open.iter().filter(|it| it.app == *app).max_by_key(|it| (!it.is_final, it.until_ms));
        let rest = match statement.filter(|it| !it.is_final) {
            Some(statement) => rest_of_month(estimated_micros, statement.from_ms, statement.until_ms),
            None => (!open.is_empty()).then_some(0),
        };
        let main = mains.get(app).unwrap_or(app);
        let empty = || Subtotal { app: main.clone(), amount_micros: 0, forecast_micros: Some(0) };
        let project = projects.entry(main).or_insert_with(empty);
        project.amount_micros += amount_micros;
        let forecast = rest.map(|rest| amount_micros.saturating_add(rest));
        project.forecast_micros = project.forecast_micros.zip(forecast).map(|(sum, next)| sum.saturating_add(next));
    }
    projects.into_values().collect()
}

/// What follows until the month ends, at the rate of this amount for this time.
fn rest_of_month(micros: u64, from: Timestamp, until: Timestamp) -> Option<u64> {
    let span_ms = until.0.checked_sub(from.0).filter(|span_ms| *span_ms >= SPAN_MS_MIN)?;
    let mut midnights = (until.0 / DAY_MS + 1..).map(|day| day * DAY_MS);
    let end_ms = midnights.find(|ms| Month::of(Timestamp(*ms)) != Month::of(until))?;
    u64::try_from(u128::from(micros) * u128::from(end_ms - until.0) / u128::from(span_ms)).ok()
}

pub(super) fn total(subtotals: &[Subtotal]) -> Option<u64> {
    subtotals.iter().map(|subtotal| subtotal.forecast_micros).reduce(|sum, next| Some(sum?.saturating_add(next?)))?
}

pub(super) fn text(report: &Report, subtotals: &[Subtotal]) -> String {
    let Some(currency) = report.currency else { return String::new() };
    let amount = |micros| Amount { micros, currency }.to_string();
    let mut text = String::new();
    if subtotals.len() > 1 {
        let row =
            |it: &Subtotal| [plain(&it.app), amount(it.amount_micros), it.forecast_micros.map_or("-".into(), amount)];
        text = format!("\n{}", say::table(["APP", "SUBTOTAL", "FORECAST"], subtotals.iter().map(row)));
    }
    let forecast =
        total(subtotals).map(|micros| format!("forecast for the month, at the present use: {}\n", amount(micros)));
    text + &forecast.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forecast_continues_the_rate_until_the_month_ends() {
        // 2027-01-30 at noon, a day and a half before February.
        let until = Timestamp(1_801_310_400_000);
        let after = |span_ms: u64| rest_of_month(100, Timestamp(until.0 - span_ms), until);
        assert_eq!([3_600_000, 1_800_000, 500].map(after), [Some(3_600), Some(7_200), None]);
    }
}
