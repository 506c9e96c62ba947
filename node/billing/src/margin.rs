//! What a billing hoster adds to the operators' prices.

use bocage_protocol::cell::billing::Line;

/// The item under which reports and invoices show it.
pub const ITEM: &str = "margin";

/// The margin on an amount, rounded down.
#[must_use]
pub fn on(micros: u64, basis_points: u32) -> u64 {
    u64::try_from(u128::from(micros) * u128::from(basis_points) / 10_000).unwrap_or(u64::MAX)
}

/// Rounds the meter's running total, so that the number of statements does not change their sum.
pub(crate) fn of(line: &Line, basis_points: u32) -> u64 {
    let before = line.tariff.amount(0, line.earlier_ms);
    on(before.saturating_add(line.amount_micros), basis_points) - on(before, basis_points)
}
