//! What a successor promises, judged by the nodes' real offers and places and not by their own arithmetic.

use std::collections::BTreeMap;

use bocage_protocol::resources::{Resources, VoterPlace};

use crate::world::SECOND;

/// An app with a successor writes again this soon after the loss of its writer's operator or site.
const FAILOVER_MAX: u64 = 30 * SECOND;
/// A node withdraws a promise this soon after it has lost the room for it.
const WITHDRAWAL_MAX: u64 = 10 * SECOND;

/// One app's promise.
#[derive(Debug, Default)]
pub(crate) struct Failover {
    /// The time of the last write, and the successor that the cell named then.
    promised: Option<(u64, u32)>,
}

/// Every node's room for its promises.
#[derive(Debug, Default)]
pub(crate) struct Backing {
    /// By node.
    short_since: BTreeMap<u32, u64>,
}

impl Failover {
    pub(crate) fn wrote(&mut self, at: u64, successor: Option<u32>) {
        self.promised = successor.map(|successor| (at, successor));
    }

    /// `is_covered` says whether the faults so far are within the promise of this successor.
    pub(crate) fn check(&mut self, at: u64, is_covered: impl FnOnce(u32) -> bool) -> Result<(), String> {
        let Some((wrote, successor)) = self.promised.filter(|(wrote, _)| *wrote < at) else { return Ok(()) };
        if !is_covered(successor) {
            self.promised = None;
        } else if at > wrote + FAILOVER_MAX {
            self.promised = None;
            return Err(format!("it does not serve 30 s after one failure, although node {successor} had promised it"));
        }
        Ok(())
    }

    /// Whether it has been silent for long enough that its next write proves a failover.
    pub(crate) fn is_under_way(&self, at: u64) -> bool {
        self.promised.is_some_and(|(wrote, _)| at > wrote + 2 * SECOND)
    }
}

impl Backing {
    /// `promises` has each writer's place and size.
    pub(crate) fn check(
        &mut self,
        at: u64,
        node: u32,
        free: Resources,
        promises: &[(VoterPlace, Resources)],
    ) -> Result<(), String> {
        let fits = |fails: &dyn Fn(&VoterPlace) -> bool| {
            let lost = promises.iter().filter(|(place, _)| fails(place));
            free.covers(&lost.fold(Resources::default(), |sum, (_, size)| sum.plus(size)))
        };
        let is_backed = promises.iter().all(|(writer, _)| {
            fits(&|other| other.operator == writer.operator)
                && fits(&|other| (other.jurisdiction, &other.site) == (writer.jurisdiction, &writer.site))
        });
        if is_backed {
            self.short_since.remove(&node);
        } else if at > *self.short_since.entry(node).or_insert(at) + WITHDRAWAL_MAX {
            self.short_since.remove(&node);
            return Err(format!("it has promised more failovers than fit in the {free} that it has free"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{id::OperatorId, resources::Site};

    use super::*;

    #[test]
    fn only_a_promised_failover_within_the_covered_faults_is_owed() {
        for (successor, is_covered, silence, is_kept) in
            [(Some(1), true, 30, true), (Some(1), true, 31, false), (Some(1), false, 31, true), (None, true, 31, true)]
        {
            let mut failover = Failover::default();
            failover.wrote(0, successor);
            assert_eq!(failover.check(silence * SECOND, |_| is_covered).is_ok(), is_kept, "{successor:?} {silence}");
        }
    }

    #[test]
    fn promises_to_one_operator_or_site_must_fit_together() {
        let size = Resources { memory_bytes: 1, ..Resources::default() };
        let at = |operator, site: &str| {
            let (operator, site) = (OperatorId([operator; 32]), Site(site.into()));
            (VoterPlace { operator, site, jurisdiction: "FR".parse().unwrap() }, size)
        };
        for (second, is_backed) in [(at(2, "b"), true), (at(1, "b"), false), (at(2, "a"), false)] {
            let (mut backing, promises) = (Backing::default(), [at(1, "a"), second]);
            assert_eq!(backing.check(0, 0, size, &promises), Ok(()));
            assert_eq!(backing.check(WITHDRAWAL_MAX + 1, 0, size, &promises).is_ok(), is_backed, "{promises:?}");
        }
    }
}
