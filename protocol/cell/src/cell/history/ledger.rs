//! Which nodes held an app's data, and when.

use std::collections::BTreeMap;

use bocage_base::{codec, id::ContentHash, time::Timestamp};
use minicbor::{Decode, Encode};

use super::Location;

/// Ended periods that an app's ledger keeps for replicas, and as many for instances. Beyond it the two closest periods
/// of one node are merged. Only if all are of different nodes is the oldest dropped.
const TENURES_MAX: usize = 512;

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Ledger {
    /// Every holder from this time on is listed. Earlier ones may be.
    #[n(0)]
    pub complete_since: Timestamp,
    #[n(1)]
    pub origin: Origin,
    /// Voters, learners and read replicas, in the order in which they joined.
    #[n(2)]
    pub replicas: Vec<Tenure>,
    /// Lease holders, which can read all of the app's data.
    #[n(3)]
    pub instances: Vec<Tenure>,
}

/// What happened at [`Ledger::complete_since`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Origin {
    #[n(0)]
    Created,
    #[n(1)]
    Upgraded,
    /// The lost quorum may have admitted nodes that the survivor did not learn of.
    #[n(2)]
    Recovered,
    #[n(3)]
    Truncated,
}

/// A period in which a node held the app.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Tenure {
    #[n(0)]
    pub holder: Location,
    #[n(1)]
    pub from: Timestamp,
    #[n(2)]
    pub until: Option<Timestamp>,
    /// It spans several periods and the gaps between them.
    #[n(3)]
    pub is_merged: bool,
}

impl Ledger {
    #[must_use]
    pub fn hash(&self) -> ContentHash {
        ContentHash::of(&codec::encode(self))
    }

    pub(in crate::cell) fn new(complete_since: Timestamp, origin: Origin) -> Self {
        Self { complete_since, origin, replicas: Vec::new(), instances: Vec::new() }
    }

    /// Starts and ends periods so that exactly these holders have an open one.
    pub(in crate::cell) fn update(&mut self, replicas: Vec<Location>, instances: Vec<Location>, now: Timestamp) {
        for (tenures, holders) in [(&mut self.replicas, replicas), (&mut self.instances, instances)] {
            reconcile(tenures, holders, now);
            while tenures.iter().filter(|it| it.until.is_some()).count() > TENURES_MAX {
                if let Some(until) = shorten(tenures).filter(|until| *until >= self.complete_since) {
                    (self.complete_since, self.origin) = (until, Origin::Truncated);
                }
            }
        }
    }
}

fn reconcile(tenures: &mut Vec<Tenure>, holders: Vec<Location>, now: Timestamp) {
    let mut new: std::collections::BTreeSet<_> = holders.into_iter().collect();
    for tenure in tenures.iter_mut().filter(|it| it.until.is_none()) {
        // Cell time may have been set back.
        tenure.from = tenure.from.min(now);
        if !new.remove(&tenure.holder) {
            tenure.until = Some(now);
        }
    }
    tenures.extend(new.into_iter().map(|holder| Tenure { holder, from: now, until: None, is_merged: false }));
}

/// Removes one ended period. Returns its end if it had to be dropped.
fn shorten(tenures: &mut Vec<Tenure>) -> Option<Timestamp> {
    let mut latest = BTreeMap::new();
    let gaps = tenures.iter().enumerate().filter_map(|(index, tenure)| {
        let (earlier, ended) = latest.insert(&tenure.holder, (index, tenure.until))?;
        Some((tenure.from.since(ended?), earlier, index))
    });
    if let Some((_, earlier, later)) = gaps.min() {
        let later = tenures.remove(later);
        let merged = &mut tenures[earlier];
        merged.from = merged.from.min(later.from);
        merged.until = later.until.and(later.until.max(merged.until));
        merged.is_merged = true;
        return None;
    }
    let (_, oldest) = tenures.iter().enumerate().filter_map(|(index, it)| Some((it.until?, index))).min()?;
    tenures.remove(oldest).until
}

#[cfg(test)]
mod tests {
    use bocage_base::{
        id::{NodeId, OperatorId},
        resources::Site,
    };

    use super::*;
    use crate::cell::fixture;

    const STEPS: u64 = TENURES_MAX as u64 + 100;

    fn node(number: u64) -> Location {
        Location {
            node: NodeId::of(&number.to_be_bytes()),
            operator_id: OperatorId::default(),
            operator: "alder".into(),
            site: Site("paris".into()),
            jurisdiction: fixture::law("FR"),
        }
    }

    #[test]
    fn an_instance_that_keeps_moving_hides_no_holder() {
        let mut ledger = Ledger::new(Timestamp(0), Origin::Created);
        let host = |step| node(if step == 0 { 99 } else { step % 3 });
        for step in 0..STEPS {
            ledger.update(vec![node(7)], vec![host(step)], Timestamp(step));
        }
        assert_eq!(
            (ledger.origin, ledger.replicas.len(), ledger.instances.len()),
            (Origin::Created, 1, TENURES_MAX + 1)
        );
        for step in 0..STEPS {
            let covers = |it: &&Tenure| it.from.0 <= step && it.until.is_none_or(|until| step < until.0);
            assert!(ledger.instances.iter().filter(covers).any(|it| it.holder == host(step)), "{step}");
        }
    }

    #[test]
    fn dropping_a_holder_moves_the_start_of_completeness() {
        let mut ledger = Ledger::new(Timestamp(0), Origin::Created);
        for step in 0..STEPS {
            ledger.update(vec![node(step)], Vec::new(), Timestamp(step));
        }
        assert_eq!((ledger.origin, ledger.complete_since), (Origin::Truncated, Timestamp(99)));
        assert_eq!(ledger.replicas[0].holder, node(99));
    }
}
