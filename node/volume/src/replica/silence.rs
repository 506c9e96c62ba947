//! Dates a lost writer's last renewal, so that the wait for its lease overlaps the election.
//!
//! A renewal needs a quorum to acknowledge a heartbeat. Once a quorum has left the writer's term, none can have begun
//! after the last heartbeat that any of that quorum acknowledged.
use std::time::Duration;

use super::{Replica, disk::Disk};

/// When this replica last took part in a renewal. It may have done so just before it was opened.
pub(super) struct Support {
    term: u64,
    latest: Duration,
    /// The same for the terms before `term`.
    earlier: Duration,
    /// Quorums of different memberships need not overlap, so nothing is dated before the last change.
    pub members_changed: Duration,
}

impl Support {
    pub(super) fn new(now: Duration) -> Self {
        Self { term: 0, latest: now, earlier: now, members_changed: now }
    }

    pub(super) fn note(&mut self, term: u64, now: Duration) {
        if term > self.term {
            (self.term, self.earlier) = (term, self.latest);
        }
        self.latest = now;
    }
}

impl<D: Disk> Replica<D> {
    /// Its durable term, and when it last supported a leader of an earlier one.
    pub(super) fn last_support(&self) -> (u64, Duration) {
        let term = self.disk().hard_state().term;
        (term, if term > self.support.term { self.support.latest } else { self.support.earlier })
    }

    /// No successful renewal in `term` began after this time.
    pub(super) fn last_renewal(&self, term: u64) -> Option<Duration> {
        let of_peer = |id| self.peers.get(&self.control.node_of(id)?).filter(|peer| peer.id == id)?.supported;
        let known = self
            .control
            .voters()
            .filter_map(|id| if id == self.me.id { Some(self.last_support()) } else { of_peer(id) });
        let mut times: Vec<_> = known.filter(|(later, _)| *later > term).map(|(_, time)| time).collect();
        times.sort_unstable();
        times.get(self.control.voters().count() / 2).map(|time| self.support.members_changed.max(*time))
    }
}
