//! When a leader may ask placement again, and whom it would rather not be given: a search that leads nowhere is not repeated at once, one that has
//! brought an instance is.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_base::{id::NodeId, time::Instant};

use crate::cell::{InstanceState, Need, State};

/// After nobody was found, the next search waits so long.
const SEEK_AGAIN: Duration = Duration::from_secs(10);
/// A voter that refused to become the writer may only have learnt of the failure later than the leader.
const WRITER_AGAIN: Duration = Duration::from_secs(1);
/// The wait after a node was found that has not come or has failed.
const FOUND_AGAIN: Duration = Duration::from_secs(5);
/// A search that was not answered at all is asked for again after so long.
const SEEK_LOST: Duration = Duration::from_secs(30);
/// Who was found for a need goes behind all others for so long, when that is sought again.
const TRIED_FOR: Duration = Duration::from_mins(10);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Searches {
    /// Under way or over: not before then again.
    sought: BTreeMap<Need, Instant>,
    /// Who was found lately, until when that counts. If the same is sought again, it was of no use.
    tried: BTreeMap<(Need, NodeId), Instant>,
    /// The host that the last search for an instance at home has found.
    newcomer: Option<NodeId>,
    /// An instance has failed lately: until then no search is hurried.
    wary_until: Instant,
}

impl Searches {
    /// Whether somebody is sought for this, or was a moment ago.
    pub(super) fn seeks(&self, need: &Need, now: Instant) -> bool {
        self.sought.get(need).is_some_and(|until| *until > now)
    }

    /// Whether it is time for this search, which is under way then.
    pub(super) fn begin(&mut self, need: &Need, now: Instant) -> bool {
        self.sought.retain(|_, until| *until > now);
        if self.seeks(need, now) {
            return false;
        }
        self.sought.insert(need.clone(), now + SEEK_LOST);
        self.newcomer.take_if(|_| *need == Need::instance());
        true
    }

    /// Placement found somebody, or nobody.
    pub(super) fn end(&mut self, need: &Need, found: Option<NodeId>, now: Instant) {
        self.sought.insert(need.clone(), now + if found.is_some() { FOUND_AGAIN } else { SEEK_AGAIN });
        self.tried.retain(|_, until| *until > now);
        self.tried.extend(found.map(|node| ((need.clone(), node), now + TRIED_FOR)));
        if *need == Need::instance() {
            self.newcomer = found;
        }
    }

    /// Shortens the wait after a search for a writer has failed.
    pub(super) fn hurry(&mut self, need: &Need, now: Instant) {
        self.sought.insert(need.clone(), now + WRITER_AGAIN);
    }

    /// Once a newcomer has its lease, and is not `lost`, the next may be sought: so an app grows by round trips.
    pub(super) fn look_at(&mut self, state: &State, lost: impl Fn(NodeId) -> bool, now: Instant) {
        if state.leases().any(|lease| matches!(lease.state, InstanceState::Failed(_))) {
            self.wary_until = now + FOUND_AGAIN;
        }
        let has_come = |node: &mut NodeId| !lost(*node) && state.leases().any(|lease| lease.node == *node);
        if now >= self.wary_until && self.newcomer.take_if(has_come).is_some() {
            self.sought.remove(&Need::instance());
        }
    }

    /// Its instance served and is merely not needed: it is as good as any when the app grows again.
    pub(super) fn was_of_use(&mut self, host: NodeId) {
        self.tried.remove(&(Need::instance(), host));
    }

    /// Who goes behind all others.
    pub(super) fn tried(&self, need: &Need, now: Instant) -> BTreeSet<NodeId> {
        let lately = self.tried.iter().filter(|((of, _), until)| of == need && **until > now);
        lately.map(|((_, node), _)| *node).collect()
    }

    /// This replica leads no more: no answer to what is under way will count.
    pub(super) fn abandon(&mut self) {
        self.sought.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::state::fixture;

    const NOW: Instant = Instant::START;

    /// A cell whose first host has a lease, and a search that has just found this one of its hosts.
    fn found(host: usize) -> (Vec<fixture::Host>, State, Searches) {
        let hosts = fixture::hosts(3);
        let state = State::found(&fixture::Founding::of(&hosts).genesis()).expect("three hosts found it");
        let mut searches = Searches::default();
        assert!(searches.begin(&Need::instance(), NOW) && !searches.begin(&Need::instance(), NOW));
        searches.end(&Need::instance(), Some(hosts[host].node()), NOW);
        (hosts, state, searches)
    }

    #[test]
    fn the_next_instance_is_sought_at_once_if_the_last_has_come() {
        for (host, is_lost, hurries) in [(0, false, true), (0, true, false), (1, false, false)] {
            let (_, state, mut searches) = found(host);
            searches.look_at(&state, |_| is_lost, NOW);
            assert_eq!(searches.begin(&Need::instance(), NOW), hurries, "host {host}, lost: {is_lost}");
            searches.look_at(&state, |_| is_lost, NOW);
            assert!(!searches.begin(&Need::instance(), NOW), "one at a time");
        }
    }

    #[test]
    fn a_release_that_fails_is_not_hurried_from_host_to_host() {
        let (hosts, well, mut searches) = found(0);
        let mut failed = well.clone();
        let renewal = hosts[0].renewal(&well, 1, InstanceState::Failed("it traps".to_owned()));
        failed.apply(well.applied() + 1, &fixture::entry(&well, renewal));
        searches.look_at(&failed, |_| false, NOW);
        searches.look_at(&well, |_| false, NOW + FOUND_AGAIN / 2);
        assert!(!searches.begin(&Need::instance(), NOW + FOUND_AGAIN / 2), "though who failed is gone");
        assert!(searches.begin(&Need::instance(), NOW + FOUND_AGAIN));
    }

    #[test]
    fn who_was_found_goes_behind_the_others_unless_he_was_of_use() {
        let (hosts, _, mut searches) = found(1);
        assert_eq!(searches.tried(&Need::instance(), NOW), [hosts[1].node()].into());
        assert!(searches.tried(&Need::instance(), NOW + TRIED_FOR).is_empty());
        searches.was_of_use(hosts[1].node());
        assert!(searches.tried(&Need::instance(), NOW).is_empty());
    }
}
