//! Combines nodes' reports so that one operator can neither hide its work nor invent much for another.

use std::collections::BTreeMap;

use bocage_base::{id::OperatorId, resources::Jurisdiction};

use super::{Counts, Holdings, Measure, Row, UNIT};

/// What each operator holds, in whole placements, from reports and the operators that signed them.
pub fn tally<'a>(reports: impl IntoIterator<Item = (OperatorId, &'a Holdings)>) -> Vec<Row> {
    let mut sums = BTreeMap::<(Jurisdiction, OperatorId), BTreeMap<OperatorId, Row>>::new();
    for (reporter, holdings) in reports {
        for row in &holdings.rows {
            let by_reporter = sums.entry((row.jurisdiction, row.operator)).or_default();
            let sum = by_reporter.entry(reporter).or_insert_with(|| Row::empty(row.jurisdiction, row.operator));
            sum.placed.add_all(row.placed);
            sum.capped.add_all(row.capped);
        }
    }
    let rows = sums.into_iter().map(|((jurisdiction, operator), mut witnesses)| {
        let mut row = Row::empty(jurisdiction, operator);
        let own = witnesses.remove(&operator).unwrap_or(row);
        for measure in Measure::ALL {
            let count = |part: fn(&Row) -> Counts| {
                estimate(part(&own).get(measure), witnesses.values().map(|it| part(it).get(measure)).collect())
            };
            row.placed.add(measure, count(|it| it.placed));
            row.capped.add(measure, count(|it| it.capped));
        }
        row
    });
    rows.filter(|row| row.placed != Counts::default()).collect()
}

/// The larger of the holder's count and the witnesses' sum. The largest witness counts only as far as the next one
/// or the holder corroborates it.
fn estimate(own: u64, mut witnessed: Vec<u64>) -> u64 {
    witnessed.sort_unstable();
    let largest = witnessed.pop().unwrap_or(0);
    let corroborated = largest.min(witnessed.last().copied().unwrap_or(0).max(own / 2));
    witnessed.into_iter().fold(corroborated, u64::saturating_add).max(own) / UNIT
}
