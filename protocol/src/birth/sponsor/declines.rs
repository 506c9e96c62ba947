//! Operators that advertise capacity and then decline or ignore requests for it.

use std::{collections::BTreeMap, time::Duration};

use crate::{id::OperatorId, time::Instant};

/// An operator that fails two placements within this time is asked last for as long.
const WINDOW: Duration = Duration::from_mins(2);
/// Operators that are remembered. Further ones are avoided only by the placement that they failed.
const OPERATORS_MAX: usize = 1_024;

/// When each operator last declined, and whether it had done so shortly before.
#[derive(Debug, Default)]
pub(super) struct Declines(BTreeMap<OperatorId, (Instant, bool)>);

impl Declines {
    pub(super) fn note(&mut self, operator: OperatorId, now: Instant) {
        self.0.retain(|_, (at, _)| now.since(*at) < WINDOW);
        let is_repeated = self.0.contains_key(&operator);
        if is_repeated || self.0.len() < OPERATORS_MAX {
            self.0.insert(operator, (now, is_repeated));
        }
    }

    pub(super) fn unreliable(&self, now: Instant) -> impl Iterator<Item = OperatorId> {
        self.0.iter().filter(move |(_, (at, is_repeated))| *is_repeated && now.since(*at) < WINDOW).map(|(id, _)| *id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_declines_in_a_row_count_for_a_while() {
        let (mut declines, operator) = (Declines::default(), OperatorId([1; 32]));
        let later = Instant::START + WINDOW;
        declines.note(operator, Instant::START);
        declines.note(operator, later);
        assert_eq!(declines.unreliable(later).next(), None);
        declines.note(operator, later);
        assert_eq!(declines.unreliable(later).next(), Some(operator));
        assert_eq!(declines.unreliable(later + WINDOW).next(), None);
    }
}
