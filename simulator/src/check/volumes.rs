//! What a volume promises, judged by the copies that really exist and not by the nodes' reports.

use std::collections::{BTreeMap, BTreeSet};

use crate::world::SECOND;

/// With a quorum of healthy voters for this long, the app must have served.
const FAILOVER_MAX: u64 = 60 * SECOND;
/// The cell has had time to notice a change in a copy's health after this long.
const NOTICED_WITHIN: u64 = 20 * SECOND;

/// How new a copy is: its recovery epoch, and the acknowledged writes in it.
pub(crate) type Version = (u64, u64);

#[derive(Debug, Default)]
pub(crate) struct Promises {
    /// Of the last acknowledged write.
    acknowledged: Version,
    /// The fewest writes in a copy that the tenant has chosen to recover from.
    accepted: Option<u64>,
    /// By node: whether its copy is current, and since when that has been so.
    health: BTreeMap<u32, (bool, u64)>,
    /// When the app last served, or could not be expected to.
    excused: u64,
    pub(crate) lost_writes: u64,
}

impl Promises {
    pub(crate) fn wrote(&mut self, at: u64, (epoch, writes): Version) -> Result<(), String> {
        self.excused = at;
        if epoch < self.acknowledged.0 {
            // A recovery cannot fence a quorum behind a partition.
            self.lost_writes += 1;
            return Ok(());
        }
        let before = std::mem::replace(&mut self.acknowledged, (epoch, writes));
        let lost = (before.1 + 1).saturating_sub(writes);
        self.lost_writes += lost;
        if lost == 0 || (epoch > before.0 && self.accepted.is_some_and(|kept| writes > kept)) {
            return Ok(());
        }
        Err(format!("{lost} acknowledged writes are lost, and no recovery accounts for that"))
    }

    /// The tenant orders a recovery from `base`.
    pub(crate) fn recovers(&mut self, base: Option<Version>, newest: Option<Version>) -> Result<(), String> {
        self.accepted = self.accepted.into_iter().chain(base.map(|it| it.1)).min();
        if base >= newest {
            return Ok(());
        }
        Err(format!(
            "a recovery starts from {}, and not from the newest reachable copy, {}",
            shown(base),
            shown(newest)
        ))
    }

    /// `others` is the newest of the intact copies that remain.
    pub(crate) fn deletes(own: Option<Version>, others: Option<Version>) -> Result<(), String> {
        if own <= others { Ok(()) } else { Err(format!("the last copy of {} is deleted", shown(own))) }
    }

    pub(crate) fn observe(&mut self, at: u64, node: u32, is_current: bool) {
        let known = self.health.entry(node).or_insert((is_current, at));
        if known.0 != is_current {
            *known = (is_current, at);
        }
    }

    /// Whether its copy has been current, or has not, for long enough that the cell knows.
    pub(crate) fn has_been(&self, at: u64, node: u32, is_current: bool) -> bool {
        self.health.get(&node).is_some_and(|known| known.0 == is_current && at >= known.1 + NOTICED_WITHIN)
    }

    /// The cell has changed its voters, without a recovery.
    pub(crate) fn swapped(&self, at: u64, before: &BTreeSet<u32>, after: &BTreeSet<u32>) -> Result<(), String> {
        let healthy = before.difference(after).find(|node| self.has_been(at, **node, true));
        match healthy.zip(before.intersection(after).find(|node| self.has_been(at, **node, false))) {
            Some((healthy, lost)) => Err(format!("a move gives up healthy node {healthy} while node {lost} is lost")),
            None => Ok(()),
        }
    }

    pub(crate) fn fails_over(&mut self, at: u64, could_serve: bool) -> Result<(), String> {
        let is_overdue = could_serve && at > self.excused + FAILOVER_MAX;
        if is_overdue || !could_serve {
            self.excused = at;
        }
        if is_overdue {
            Err("it does not serve, although a quorum has been healthy for a minute".into())
        } else {
            Ok(())
        }
    }
}

fn shown(version: Option<Version>) -> String {
    version.map_or_else(|| "nothing".into(), |(epoch, writes)| format!("write {writes} in epoch {epoch}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recovery_may_lose_writes_and_only_those_after_its_base() {
        for (base, next, is_allowed, lost) in [
            (None, (0, 11), true, 0),
            (None, (0, 10), false, 1),
            (None, (1, 8), false, 3),
            (Some((0, 7)), (1, 8), true, 3),
            (Some((0, 7)), (1, 7), false, 4),
            (Some((0, 7)), (0, 8), false, 3),
        ] {
            let mut promises = Promises::default();
            promises.wrote(0, (0, 10)).unwrap();
            promises.recovers(base, base).unwrap();
            assert_eq!(
                (promises.wrote(1, next).is_ok(), promises.lost_writes),
                (is_allowed, lost),
                "{base:?} {next:?}"
            );
        }
    }

    #[test]
    fn a_copy_may_go_only_if_another_is_as_new() {
        for (others, is_allowed) in [(None, false), (Some((0, 4)), false), (Some((0, 5)), true), (Some((1, 2)), true)] {
            assert_eq!(Promises::deletes(Some((0, 5)), others).is_ok(), is_allowed, "{others:?}");
        }
    }
}
