//! What a leader does so that as many instances run as the tenant wants, and where: `scale.min` at home, and no more than `scale.max` in all.
//!
//! A lost instance gets a stand-in at once; its own lease ends only when it has run out, and takes room until then. What stands on a draining
//! node is replaced likewise, but goes on until the stand-in serves. So does what stands under a law that a new release has left, and what
//! stands [away](super::abroad) and takes the room that home needs. For so long there may be one more than `scale.max`.
use std::{cmp::Reverse, time::Duration};

use super::mend::{Draining, Seen, Step, end_lease};
use crate::cell::{
    Evidence, InstanceState, LeaseInfo, Need, State,
    state::{RULES_OF_CUT, RULES_OF_HOME_FIRST},
};

/// An instance on a draining node has said for so long that it takes nothing new before its lease ends: less than between two
/// renewals, and long enough for most requests that it had begun.
pub(super) const LET_GO_FOR: Duration = Duration::from_secs(2);

/// The leases that nothing ends by itself, each by what is to become of it.
#[derive(Debug, Default)]
struct Census<'a> {
    /// Of no use, or of an app that is not to run.
    unwanted: Vec<&'a LeaseInfo>,
    /// On nodes that drain.
    leaving: Vec<(&'a LeaseInfo, &'a Draining)>,
    /// Under a law that the app has left.
    misplaced: Vec<&'a LeaseInfo>,
    /// They serve those who are there, and stand in for none at home.
    away: Vec<&'a LeaseInfo>,
    /// At home, and requests can go there.
    live: Vec<&'a LeaseInfo>,
    /// So many at home to which none can: they run out, or come back.
    lost: usize,
}

/// What is to be done about leases.
pub(super) fn mend(state: &State, seen: &Seen<'_>, steps: &mut Vec<Step>) {
    let census = Census::take(state, seen, steps);
    let scale = state.policy().scale;
    let max = scale.max as usize;
    // An app that served from where it must go goes on serving, whatever its lower bound.
    let is_going = !census.leaving.is_empty() || !census.misplaced.is_empty();
    let enough = if state.removed().is_some() { 0 } else { (scale.min as usize).max(usize::from(is_going)) };
    if census.live.len() < enough && census.held() < max + usize::from(census.can_relieve(state)) {
        return steps.push(Step::Seek(Need::instance()));
    }
    let by_policy = |lease: &LeaseInfo| end_lease(lease, Evidence::Policy);
    // Those that failed make room once enough others live, or when there is no room for another try.
    steps.extend(census.unwanted.iter().copied().map(by_policy));
    let spare = census.spare(state, enough);
    steps.extend(spare.iter().copied().map(by_policy));
    let beyond = (census.live.len() - spare.len() + census.away.len()).saturating_sub(max);
    if census.serving() >= enough {
        steps.extend(census.drained(seen));
        steps.extend(census.misplaced.iter().chain(census.away.iter().take(beyond)).copied().map(by_policy));
    } else {
        steps.extend(census.in_the_way(seen, max).map(by_policy));
    }
}

impl<'a> Census<'a> {
    /// What ends by itself goes to `steps`, and so does who is to be reminded.
    fn take(state: &'a State, seen: &'a Seen<'_>, steps: &mut Vec<Step>) -> Self {
        let mut this = Self::default();
        let is_over = state.removed().is_some() || state.policy().scale.max == 0;
        for lease in state.leases() {
            if let Some(evidence) = seen.ends(state, lease) {
                steps.push(end_lease(lease, evidence));
                continue;
            }
            if seen.is_late(state, lease) {
                steps.push(Step::Remind(lease.node));
            }
            if is_over || matches!(lease.state, InstanceState::Failed(_)) || state.is_stuck(lease) {
                this.unwanted.push(lease);
            } else if let Some(draining) = seen.drains(state, lease.node) {
                this.leaving.push((lease, draining));
            } else if state.is_misplaced(lease) {
                this.misplaced.push(lease);
            } else if state.rules() >= RULES_OF_CUT && !state.policy().is_home(lease.jurisdiction) {
                this.away.push(lease);
            } else if seen.lives(lease) {
                this.live.push(lease);
            } else {
                this.lost += 1;
            }
        }
        this
    }

    fn held(&self) -> usize {
        self.unwanted.len() + self.leaving.len() + self.misplaced.len() + self.away.len() + self.live.len() + self.lost
    }

    fn serving(&self) -> usize {
        self.live.iter().filter(|lease| lease.state == InstanceState::Running).count()
    }

    /// Whether there is one that a newcomer at home does not have to wait for.
    fn can_relieve(&self, state: &State) -> bool {
        let is_any_abroad = !self.misplaced.is_empty() || !self.away.is_empty();
        !self.leaving.is_empty() || (is_any_abroad && state.rules() >= RULES_OF_HOME_FIRST)
    }

    /// Those at home beyond `enough` that exceed the upper bound, or take the room of one beside a copy. First who does not serve yet, then the newest.
    fn spare(&self, state: &State, enough: usize) -> Vec<&'a LeaseInfo> {
        let scale = state.policy().scale;
        let lacks_one = |law| scale.min > 0 && state.leases().all(|lease| lease.jurisdiction != law);
        let awaited = state.copies().filter(|copy| lacks_one(copy.jurisdiction)).count();
        let beyond = (self.live.len() + self.away.len() + awaited).saturating_sub(scale.max as usize);
        let mut spare = self.live.clone();
        spare.sort_by_key(|lease| (lease.state == InstanceState::Running, Reverse(lease.instance.number)));
        spare.truncate(beyond.min(self.live.len().saturating_sub(enough)));
        spare
    }

    /// The ends of those on draining nodes that have let go.
    fn drained(&self, seen: &Seen<'_>) -> impl Iterator<Item = Step> {
        let has_let_go = |lease: &LeaseInfo| {
            let is_idle = lease.state != InstanceState::Running && seen.stamp > lease.renewed + LET_GO_FOR;
            is_idle || !seen.lives(lease)
        };
        let gone = self.leaving.iter().filter(move |(lease, _)| has_let_go(lease));
        gone.map(|(lease, draining)| end_lease(lease, Evidence::Drain(Box::new(draining.presence.clone()))))
    }

    /// Too few serve at home, and there is no room for another: those elsewhere go one by one, each when the last newcomer serves, and never the
    /// last that serves. One away does not go for a lost one, whose lease will soon make room.
    fn in_the_way(&self, seen: &Seen<'_>, max: usize) -> Option<&'a LeaseInfo> {
        let is_crowded = self.held() - self.lost > max;
        let mut elsewhere = self.misplaced.iter().chain(self.away.iter().filter(|_| is_crowded));
        let first = elsewhere.next()?;
        let is_served =
            self.serving() > 0 || elsewhere.any(|lease| lease.state == InstanceState::Running && seen.lives(lease));
        (is_served && self.serving() == self.live.len() && self.unwanted.is_empty()).then_some(first)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{
        cell::{
            Command, Outcome, Repair, Role, TenantAction,
            state::{RULES_MAX, fixture},
        },
        id::{NodeId, ReplicaId},
        time::Instant,
    };

    /// The host that stands away.
    const AWAY: usize = 3;

    /// A cell of FR, DE and BE that is away in NL. Its first host serves.
    struct Cell {
        hosts: Vec<fixture::Host>,
        state: State,
        unlinked: BTreeSet<NodeId>,
    }

    impl Cell {
        fn new(min: u32, max: u32) -> Self {
            let hosts = fixture::hosts(4);
            let mut founding = fixture::Founding::of(&hosts[..3]);
            founding.release.policy.away = vec![fixture::law("NL")];
            let state = State::found(&founding.genesis()).expect("three hosts found it");
            let mut this = Self { hosts, state, unlinked: BTreeSet::new() };
            for (replica, host) in (1..).zip(0..3) {
                this.apply(this.hosts[host].support(&this.state, ReplicaId(replica), RULES_MAX));
            }
            this.scale(min, max);
            this.serves(0);
            this
        }

        fn outcome(&mut self, command: Command) -> Outcome {
            let entry = fixture::entry(&self.state, command);
            self.state.apply(self.state.applied() + 1, &entry).outcome
        }

        fn apply(&mut self, command: Command) {
            assert_eq!(self.outcome(command), Outcome::Done);
        }

        fn scale(&mut self, min: u32, max: u32) {
            let op = fixture::op("t", self.state.applied());
            self.apply(fixture::Party::tenant("tess").command(&self.state, op, TenantAction::Scale { min, max }));
        }

        fn grants(&mut self, host: usize) -> bool {
            let host = &self.hosts[host];
            let (candidate, grant) = (host.candidate(), host.grant_to(&self.state, Role::Instance));
            let lease = Repair::GrantLease { candidate, grant, relieves: None };
            self.outcome(Command::Repair(Box::new(lease))) == Outcome::Done
        }

        fn serves(&mut self, host: usize) {
            self.apply(self.hosts[host].renewal(&self.state, 1, InstanceState::Running));
        }

        fn starts(&mut self, host: usize) {
            assert!(self.grants(host), "there is room for host {host}");
            self.serves(host);
        }

        /// Takes the steps that are due: whether one more is sought, and the hosts that are left.
        fn mended(&mut self) -> (bool, Vec<usize>) {
            let (now, mut steps) = (Instant::default(), Vec::new());
            let seen = Seen { now, stamp: self.state.time(), unlinked: Some(&self.unlinked), ..Seen::default() };
            mend(&self.state, &seen, &mut steps);
            for step in steps.clone() {
                if let Step::End { instance, generation, evidence } = step {
                    self.apply(Command::Repair(Box::new(Repair::EndLease { instance, generation, evidence })));
                }
            }
            let holds = |host: &usize| self.state.leases().any(|lease| lease.node == self.hosts[*host].node());
            (steps.contains(&Step::Seek(Need::instance())), (0..self.hosts.len()).filter(holds).collect())
        }
    }

    /// Both ran on for ever.
    #[test]
    fn an_upper_bound_that_leaves_room_for_home_alone_ends_the_one_away() {
        let mut cell = Cell::new(1, 2);
        cell.starts(AWAY);
        assert_eq!(cell.mended(), (false, vec![0, AWAY]));
        cell.scale(1, 1);
        assert_eq!(cell.mended(), (false, vec![0]));
        assert!(!cell.grants(AWAY), "and it finds no room again");
    }

    /// Home never got its second one.
    #[test]
    fn one_away_makes_room_for_home_once_the_newcomer_serves() {
        let mut cell = Cell::new(1, 2);
        cell.starts(AWAY);
        cell.scale(2, 2);
        assert_eq!(cell.mended(), (true, vec![0, AWAY]));
        assert!(cell.grants(1) && !cell.grants(2), "one more than the bound, and no more");
        assert_eq!(cell.mended(), (false, vec![0, 1, AWAY]));
        cell.serves(1);
        assert_eq!(cell.mended(), (false, vec![0, 1]));
    }

    #[test]
    fn one_away_does_not_go_for_a_lost_one_and_its_stand_in_goes_when_that_is_back() {
        let mut cell = Cell::new(1, 2);
        cell.starts(AWAY);
        cell.unlinked.insert(cell.hosts[0].node());
        assert_eq!(cell.mended(), (true, vec![0, AWAY]));
        cell.starts(1);
        assert_eq!(cell.mended(), (false, vec![0, 1, AWAY]));
        cell.unlinked.clear();
        assert_eq!(cell.mended(), (false, vec![0, AWAY]));
    }

    #[test]
    fn of_too_many_at_home_goes_who_does_not_serve_yet() {
        let mut cell = Cell::new(3, 3);
        assert!(cell.grants(1));
        cell.starts(2);
        cell.scale(1, 2);
        assert_eq!(cell.mended(), (false, vec![0, 2]));
    }

    #[test]
    fn a_spare_one_at_home_leaves_the_last_room_to_one_beside_a_copy() {
        let mut cell = Cell::new(1, 2);
        cell.starts(1);
        assert_eq!(cell.mended(), (false, vec![0, 1]), "there is no copy");
        let (candidate, grant) = (cell.hosts[AWAY].candidate(), cell.hosts[AWAY].grant_to(&cell.state, Role::Learn));
        let copy = Repair::AddCopy { replaces: None, evidence: Evidence::Policy, candidate, grant };
        cell.apply(Command::Repair(Box::new(copy)));
        assert_eq!(cell.mended(), (false, vec![0]));
    }

    #[test]
    fn an_upper_bound_of_none_ends_all() {
        let mut cell = Cell::new(1, 2);
        cell.starts(AWAY);
        cell.scale(0, 0);
        assert_eq!(cell.mended(), (false, vec![]));
    }
}
