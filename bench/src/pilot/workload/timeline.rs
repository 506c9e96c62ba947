//! Which rows an app had at any past time, by the machine's wall clock.
use std::{collections::BTreeSet, ops::RangeInclusive};

use super::ledger::Write;

#[derive(Debug)]
pub(crate) struct Timeline {
    /// A restore ends one era and begins the next. There is always one.
    eras: Vec<Era>,
}

#[derive(Debug)]
struct Era {
    span_ms: RangeInclusive<u64>,
    first_rows: BTreeSet<u64>,
    /// In the order in which they were sent.
    writes: Vec<Sent>,
}

#[derive(Debug)]
struct Sent {
    write: Write,
    time_ms: u64,
    acknowledged_ms: Option<u64>,
}

/// A write that was under way may or may not be in a copy.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Expected {
    pub(crate) required: BTreeSet<u64>,
    pub(crate) possible: BTreeSet<u64>,
}

pub(crate) fn now_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond().cast_unsigned()
}

impl Timeline {
    pub(super) fn new() -> Self {
        let mut timeline = Self { eras: Vec::new() };
        timeline.begin_era(0, BTreeSet::new());
        timeline
    }

    pub(super) fn send(&mut self, write: Write, sent_ms: u64) {
        self.era().writes.push(Sent { write, time_ms: sent_ms, acknowledged_ms: None });
    }

    pub(super) fn acknowledge(&mut self, write: Write, time_ms: u64) {
        if let Some(sent) = self.era().writes.iter_mut().rfind(|sent| sent.write == write) {
            sent.acknowledged_ms = Some(time_ms);
        }
    }

    pub(super) fn end_era(&mut self, time_ms: u64) {
        let era = self.era();
        era.span_ms = *era.span_ms.start()..=time_ms;
    }

    pub(super) fn begin_era(&mut self, time_ms: u64, first_rows: BTreeSet<u64>) {
        self.eras.push(Era { span_ms: time_ms..=u64::MAX, first_rows, writes: Vec::new() });
    }

    /// Of a copy that was taken at some time in the window. `None` if that is not within one era.
    pub(crate) fn expected(&self, window_ms: &RangeInclusive<u64>) -> Option<Expected> {
        let covers = |era: &&Era| era.span_ms.contains(window_ms.start()) && era.span_ms.contains(window_ms.end());
        let era = self.eras.iter().find(covers)?;
        let mut expected = Expected { required: era.first_rows.clone(), possible: era.first_rows.clone() };
        for sent in era.writes.iter().take_while(|sent| sent.time_ms <= *window_ms.end()) {
            let is_certain = sent.acknowledged_ms.is_some_and(|time_ms| time_ms < *window_ms.start());
            match sent.write {
                Write::Insert(row) => {
                    expected.possible.insert(row);
                    expected.required.extend(is_certain.then_some(row));
                }
                Write::Delete(row) => {
                    expected.required.remove(&row);
                    if is_certain {
                        expected.possible.remove(&row);
                    }
                }
            }
        }
        Some(expected)
    }

    fn era(&mut self) -> &mut Era {
        self.eras.last_mut().expect("there is always an era")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_has_what_was_acknowledged_before_it_and_nothing_that_was_sent_after() {
        let mut timeline = Timeline::new();
        for (write, sent_ms, acknowledged_ms) in
            [(Write::Insert(1), 10, Some(12)), (Write::Insert(2), 20, None), (Write::Delete(1), 30, Some(32))]
        {
            timeline.send(write, sent_ms);
            if let Some(time_ms) = acknowledged_ms {
                timeline.acknowledge(write, time_ms);
            }
        }
        timeline.end_era(40);
        timeline.begin_era(50, [1].into());
        for (story, window_ms, rows) in [
            ("before any write", 1..=9, Some((&[][..], &[][..]))),
            ("during an insert", 11..=13, Some((&[], &[1]))),
            ("after it", 13..=19, Some((&[1], &[1]))),
            ("after one that got no answer", 25..=29, Some((&[1], &[1, 2]))),
            ("during a deletion", 29..=31, Some((&[], &[1, 2]))),
            ("after it", 33..=40, Some((&[], &[2]))),
            ("during a restore", 39..=41, None),
            ("after it", 50..=60, Some((&[1], &[1]))),
        ] {
            let set = |rows: &[u64]| rows.iter().copied().collect();
            let expected =
                rows.map(|(required, possible)| Expected { required: set(required), possible: set(possible) });
            assert_eq!(timeline.expected(&window_ms), expected, "{story}");
        }
    }
}
