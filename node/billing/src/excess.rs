//! Keeps made-up statements from overflowing the sums of real ones.

use bocage_protocol::cell::billing::Statement;

use crate::estimate::cost;

/// The total of a set of statements, in millionths or milliseconds. Above it, the largest are left out.
const TOTAL_MAX: u128 = (u64::MAX / 4) as u128;

/// For each statement, whether it stays. Amounts, margins and durations of those that do can all be added.
pub(crate) fn fitting<'a>(statements: impl Iterator<Item = &'a Statement>) -> Vec<bool> {
    let mut sizes: Vec<_> = statements.map(cost).map(|(micros, ms)| micros.max(ms)).zip(0_usize..).collect();
    sizes.sort_unstable();
    let (mut fits, mut total) = (vec![false; sizes.len()], 0_u128);
    for (size, index) in sizes {
        total = total.saturating_add(size);
        fits[index] = total <= TOTAL_MAX;
    }
    fits
}
