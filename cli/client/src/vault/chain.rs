//! The order of an app's backups, and the times that they and the archived changes can restore.

use std::ops::RangeInclusive;

use bocage_backup::{Entry, Kind, Listing, Reader};
use bocage_formats::history::Span;
use bocage_protocol::time::millis;

use super::label;
use crate::failure::Failure;

/// Oldest first. A node's clock dates a backup, so the position in the app's log decides where it is known.
pub async fn backups(reader: &Reader) -> Result<Listing, Failure> {
    let mut listing = reader.list(Kind::Backup, ..).await?;
    sort_by_log(&mut listing.entries, |entry| Some((entry.series, label(entry).ok()?.order?)));
    Ok(listing)
}

/// Sorts the entries of each series that have a position among their own places. The others stay where they are.
fn sort_by_log<T: Clone, S: Ord + Copy>(entries: &mut [T], position: impl Fn(&T) -> Option<(S, (u64, u64))>) {
    let known = entries.iter().enumerate().filter_map(|(place, entry)| Some((position(entry)?, place)));
    let mut by_log: Vec<_> = known.collect();
    let mut places: Vec<_> = by_log.iter().map(|((series, _), place)| (*series, *place)).collect();
    by_log.sort_unstable();
    places.sort_unstable();
    let by_date = entries.to_vec();
    for ((_, to), (_, from)) in places.into_iter().zip(by_log) {
        entries[to] = by_date[from].clone();
    }
}

pub(super) fn batches<'a>(journal: &'a Listing, backup: &Entry) -> Result<Vec<(Span, &'a Entry)>, Failure> {
    let own = journal.entries.iter().filter(|entry| entry.series == backup.series);
    let mut batches =
        own.map(|entry| Ok((label(entry)?.volumes.unwrap_or_default(), entry))).collect::<Result<Vec<_>, Failure>>()?;
    batches.sort_by_key(|(span, _)| span.to.count);
    Ok(batches)
}

/// The batches that lead from `base` to the time `at` or as far as they go, and the time that they reach.
pub(super) fn follow<T: Copy>(base: Span, batches: &[(Span, T)], at: Option<u64>) -> (Vec<T>, u64) {
    let (mut used, mut last) = (Vec::new(), base);
    for (span, batch) in batches {
        let extends = span.continues(last.to) || (span.to == last.to && span.until_ms > last.until_ms);
        if extends && at.is_none_or(|at| last.until_ms < at) {
            used.push(*batch);
            last = *span;
        }
    }
    (used, last.until_ms)
}

/// The times within the newest backup's window after which a batch is missing from the middle of a chain.
pub fn gaps(backups: &Listing, journal: &Listing) -> Result<Vec<u64>, Failure> {
    let Some(newest) = backups.entries.last() else { return Ok(Vec::new()) };
    let window_from_ms = window_from_ms(newest, journal)?;
    let (batches, mut gaps, mut next_ms) = (batches(journal, newest)?, Vec::new(), u64::MAX);
    for backup in backups.entries.iter().rev().filter(|entry| entry.series == newest.series) {
        let Some(base) = label(backup)?.volumes.filter(|_| next_ms > window_from_ms) else { break };
        let reached = follow(base, &batches, None).1;
        gaps.extend(
            batches.iter().any(|(span, _)| reached < span.until_ms && span.until_ms < next_ms).then_some(reached),
        );
        next_ms = backup.time_ms;
    }
    Ok(gaps)
}

/// Counted from the newest entry, so that this machine's clock has no part in it.
fn window_from_ms(newest: &Entry, journal: &Listing) -> Result<u64, Failure> {
    let end_ms = journal.entries.last().map_or(0, |entry| entry.time_ms).max(newest.time_ms);
    Ok(end_ms.saturating_sub(millis(label(newest)?.window)))
}

/// The ranges of times at which `--at` restores the volumes exactly. Those that ended before the newest backup's window
/// are left out, but for the last of them if the window begins with a gap.
pub fn restorable(backups: &Listing, journal: &Listing) -> Result<Vec<RangeInclusive<u64>>, Failure> {
    let Some(newest) = backups.entries.last() else { return Ok(Vec::new()) };
    if label(newest)?.window.is_zero() {
        return Ok(Vec::new());
    }
    let mut all = Vec::new();
    // An app that was undeleted or restored continues the repository with a series of its own.
    for series in backups.entries.chunk_by(|one, next| one.series == next.series) {
        let mut bases = Vec::new();
        for backup in series {
            bases.extend(label(backup)?.volumes);
        }
        let began_ms = bases.iter().map(|base| base.until_ms).fold(series[0].time_ms, u64::min);
        end_before(&mut all, began_ms);
        all.extend(ranges(&bases, &batches(journal, &series[0])?));
    }
    let window_from_ms = window_from_ms(newest, journal)?;
    let first = all.iter().rposition(|range| *range.start() <= window_from_ms).unwrap_or(0);
    Ok(all.split_off(first))
}

/// `--at` chooses the last backup before its time, so the first one of an app hides an earlier app's later changes.
fn end_before(ranges: &mut Vec<RangeInclusive<u64>>, time_ms: u64) {
    ranges.retain(|range| *range.start() < time_ms);
    if let Some(last) = ranges.last_mut() {
        *last = *last.start()..=*last.end().min(&(time_ms - 1));
    }
}

/// A time is restored from the last base before it, or from the next base if nothing was written in between.
fn ranges<T: Copy>(bases: &[Span], batches: &[(Span, T)]) -> Vec<RangeInclusive<u64>> {
    let mut bases = bases.to_vec();
    bases.sort_by_key(|base| base.until_ms);
    let mut ranges: Vec<RangeInclusive<u64>> = Vec::new();
    for (number, base) in bases.iter().enumerate() {
        let next_ms = bases.get(number + 1).map_or(u64::MAX, |next| next.until_ms);
        let end_ms = follow(*base, batches, None).1.min(next_ms);
        match ranges.last_mut() {
            None => ranges.push(base.until_ms..=end_ms),
            Some(last) if base.from_ms <= last.end().saturating_add(1) => *last = *last.start()..=end_ms,
            Some(_) => ranges.push(base.from_ms..=end_ms),
        }
    }
    ranges
}

#[cfg(test)]
#[expect(clippy::single_range_in_vec_init, reason = "these are lists of ranges")]
mod tests {
    use super::*;

    fn span((chain, from, to, until_ms): (u64, u64, u64, u64)) -> Span {
        let mut span = Span::default();
        (span.from.chain, span.to.chain, span.from.count, span.to.count, span.until_ms) =
            (chain, chain, from, to, until_ms);
        span
    }

    #[test]
    fn a_chain_skips_repeats_and_other_chains_and_stops_at_a_gap() {
        let spans =
            [(1, 0, 4, 9), (1, 4, 7, 20), (1, 4, 7, 20), (2, 7, 8, 25), (1, 7, 9, 30), (1, 9, 9, 40), (1, 10, 12, 50)];
        let batches: Vec<_> = spans.into_iter().map(span).zip(0..).collect();
        for (at, used, reached) in
            [(Some(10), &[][..], 10), (Some(11), &[1], 20), (Some(21), &[1, 4], 30), (None, &[1, 4, 5], 40)]
        {
            assert_eq!(follow(span((1, 5, 5, 10)), &batches, at), (used.to_vec(), reached), "{at:?}");
        }
    }

    #[test]
    fn ranges_end_where_changes_are_missing_and_begin_at_the_last_write_before_a_backup() {
        let base = |count, written_ms, taken_ms| {
            let mut base = span((1, count, count, taken_ms));
            base.from_ms = written_ms;
            base
        };
        let bases = [base(5, 8, 10), base(9, 45, 50)];
        let cases = [
            ("whole", vec![(1, 5, 7, 20), (1, 7, 9, 46), (1, 9, 11, 60)], vec![10..=60]),
            ("a batch is missing", vec![(1, 5, 7, 20), (1, 9, 11, 60)], vec![10..=20, 45..=60]),
            ("no changes", vec![], vec![10..=10, 45..=50]),
        ];
        for (case, spans, expected) in cases {
            let batches: Vec<_> = spans.into_iter().map(|batch| (span(batch), ())).collect();
            assert_eq!(ranges(&bases, &batches), expected, "{case}");
        }
    }

    #[test]
    fn an_earlier_apps_ranges_end_before_the_next_apps_first_backup() {
        for (began_ms, expected) in
            [(70, vec![10..=20, 45..=60]), (50, vec![10..=20, 45..=49]), (45, vec![10..=20]), (0, vec![])]
        {
            let mut ranges = vec![10..=20, 45..=60];
            end_before(&mut ranges, began_ms);
            assert_eq!(ranges, expected, "{began_ms}");
        }
    }

    #[test]
    fn the_log_orders_one_apps_backups_and_dates_order_the_rest() {
        // By date. The backup of app 1 that is dated last is really its first.
        let mut entries = [
            ("old", 1, None),
            ("b", 1, Some((0, 9))),
            ("x", 2, Some((0, 1))),
            ("c", 1, Some((1, 3))),
            ("a", 1, Some((0, 4))),
        ];
        sort_by_log(&mut entries, |(_, series, position)| Some((*series, (*position)?)));
        assert_eq!(entries.map(|(name, _, _)| name), ["old", "a", "x", "b", "c"]);
    }
}
