//! What a leader does so that as many instances run at home as `scale.min` and the autoscaler want, and no more than
//! `scale.max` in all.
//!
//! A lost instance gets a stand-in at once; its own lease ends only when it has run out, and takes room until then. What stands on a draining
//! node is replaced likewise, but goes on until the stand-in serves. So does what stands under a law that a new release has left, and what
//! stands [away](super::abroad) and takes the room that home needs. For so long there may be one more than `scale.max`.
//!
//! Once enough serve, all others at home go, the lost before their stand-ins. One that may have requests is retired first, and ends when it has had
//! time for them.
use std::{cmp::Reverse, time::Duration};

use super::mend::{Draining, Seen, Step, end_lease, let_go, retire};
use crate::cell::{
    Evidence, InstanceState, LeaseInfo, Need, State,
    state::{RULES_OF_CUT, RULES_OF_HOME_FIRST, RULES_OF_RETIREMENT},
};

/// An instance that is retired, or on a draining node, has taken nothing new for so long before its lease ends: less than between two
/// renewals, and long enough for most requests that it had begun.
pub(super) const LET_GO_FOR: Duration = Duration::from_secs(2);
/// A retired instance that still has requests keeps its lease this long.
const DRAIN_MAX: Duration = Duration::from_mins(1);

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
    /// At home, and requests can go there. First who would be missed least: he does not serve yet, or an earlier release; or he is the newest.
    live: Vec<&'a LeaseInfo>,
    /// At home, and none can: they run out, or come back.
    lost: Vec<&'a LeaseInfo>,
    /// So many are retired, and take room for a moment.
    retired: usize,
}

/// What is to be done about leases.
pub(super) fn mend(state: &State, seen: &Seen<'_>, steps: &mut Vec<Step>) {
    let census = Census::take(state, seen, steps);
    let max = state.policy().scale.max as usize;
    // An app that served from where it must go goes on serving, whatever its lower bound.
    let is_going = !census.leaving.is_empty() || !census.misplaced.is_empty();
    let enough = if state.removed().is_some() { 0 } else { state.instances_min().max(usize::from(is_going)) };
    if census.live.len() < enough && census.held() < max + usize::from(census.can_relieve(state)) {
        let home = state.returns_to().filter(|_| census.misplaced.iter().any(|lease| seen.lives(lease)));
        let need = home.map_or(Need::instance(), |home| Need::beside(home.jurisdiction, home.node));
        return steps.push(Step::Seek(need));
    }
    // No node may have room for what the load needs, so nothing else waits for it.
    let desired = enough.max(state.instances_desired());
    if census.live.len() < desired && census.held() < max {
        steps.push(Step::Seek(Need::instance()));
    }
    if state.is_scaling() && !census.live.is_empty() {
        steps.push(Step::StayAwake);
    }
    // Those that failed make room once enough others live, or when there is no room for another try.
    steps.extend(census.unwanted.iter().map(|lease| let_go(state, lease)));
    let left = census.thin_out(state, seen, desired, steps);
    let beyond = (left + census.away.len()).saturating_sub(max);
    if census.serving() >= enough {
        steps.extend(census.drained(seen));
        let elsewhere = census.misplaced.iter().chain(census.away.iter().take(beyond));
        steps.extend(elsewhere.map(|lease| let_go(state, lease)));
    } else {
        steps.extend(census.in_the_way(seen, max).map(|lease| let_go(state, lease)));
    }
}

/// Its host has started it, and says that it takes nothing: that node is about to stop.
fn has_stopped_serving(lease: &LeaseInfo) -> bool {
    lease.state == InstanceState::Starting && lease.served.is_some()
}

impl<'a> Census<'a> {
    /// What ends by itself goes to `steps`, and so does who is to be reminded.
    fn take(state: &'a State, seen: &'a Seen<'_>, steps: &mut Vec<Step>) -> Self {
        let mut this = Self::default();
        for lease in state.leases() {
            if let Some(evidence) = seen.ends(state, lease) {
                steps.push(end_lease(lease, evidence));
                continue;
            }
            if seen.is_late(state, lease) {
                steps.push(Step::Remind(lease.node));
            }
            if state.removed().is_some() || matches!(lease.state, InstanceState::Failed(_)) {
                this.unwanted.push(lease);
            } else if let Some(retired) = lease.retired {
                this.retired += 1;
                let drain = if lease.concurrency_milli() > 0 { DRAIN_MAX } else { LET_GO_FOR };
                let has_had_its_time = lease.renewed > retired + drain;
                steps.push(if has_had_its_time { end_lease(lease, Evidence::Policy) } else { Step::StayAwake });
            } else if state.policy().scale.max == 0 || state.is_stuck(lease) {
                this.unwanted.push(lease);
            } else if let Some(draining) = seen.drains(state, lease.node) {
                this.leaving.push((lease, draining));
            } else if state.is_misplaced(lease) {
                this.misplaced.push(lease);
            } else if state.rules() >= RULES_OF_CUT && !state.policy().is_home(lease.jurisdiction) {
                this.away.push(lease);
            } else if seen.lives(lease) && !has_stopped_serving(lease) {
                this.live.push(lease);
            } else {
                this.lost.push(lease);
            }
        }
        this.live.sort_by_key(|lease| {
            let release = lease.served.as_ref().map(|served| served.release);
            (lease.state == InstanceState::Running, release, !lease.is_parked(), Reverse(lease.instance.number))
        });
        this
    }

    fn held(&self) -> usize {
        self.staying() + self.lost.len() + self.retired
    }

    /// How many take room that time alone does not give back.
    fn staying(&self) -> usize {
        self.unwanted.len() + self.leaving.len() + self.misplaced.len() + self.away.len() + self.live.len()
    }

    fn serving(&self) -> usize {
        self.live.iter().filter(|lease| lease.state == InstanceState::Running).count()
    }

    /// Whether there is one that a newcomer at home does not have to wait for.
    fn can_relieve(&self, state: &State) -> bool {
        let is_any_abroad = !self.misplaced.is_empty() || !self.away.is_empty();
        !self.leaving.is_empty()
            || (state.replaces_early() && !self.lost.is_empty())
            || (is_any_abroad && state.rules() >= RULES_OF_HOME_FIRST)
    }

    /// Lets go of those at home beyond `enough`: all, once so many are known to serve, and else those in excess. How many of the living are left.
    fn thin_out(&self, state: &State, seen: &Seen<'_>, enough: usize, steps: &mut Vec<Step>) -> usize {
        let retires = state.rules() >= RULES_OF_RETIREMENT;
        // The last lease stays, because only its host can start an instance for a request.
        let kept = enough.max(usize::from(retires));
        let (spare, best) = self.live.split_at(self.live.len().saturating_sub(kept));
        let is_served = retires && self.serving() >= kept;
        let is_sure = is_served && best.iter().all(|lease| lease.renewed + seen.calm_for >= seen.stamp);
        let going = if is_sure { spare.len() } else { spare.len().min(self.excess(state)) };
        steps.extend(spare.iter().take(going).map(|lease| let_go(state, lease)));
        if is_sure {
            steps.extend(self.lost.iter().copied().map(retire));
        } else if is_served && going < spare.len() + self.lost.len() {
            steps.push(Step::StayAwake);
        }
        self.live.len() - going
    }

    /// By how many those that live exceed the upper bound, or take the room of one beside a copy.
    fn excess(&self, state: &State) -> usize {
        let scale = state.policy().scale;
        let lacks_one = |law| scale.min > 0 && state.leases().all(|lease| lease.jurisdiction != law);
        let awaited = state.copies().filter(|copy| lacks_one(copy.jurisdiction)).count();
        (self.live.len() + self.away.len() + awaited).saturating_sub(scale.max as usize)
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
        let is_crowded = self.staying() > max;
        let mut elsewhere = self.misplaced.iter().chain(self.away.iter().filter(|_| is_crowded));
        let first = elsewhere.next()?;
        let is_served =
            self.serving() > 0 || elsewhere.any(|lease| lease.state == InstanceState::Running && seen.lives(lease));
        let is_room_coming = !self.unwanted.is_empty() || self.retired > 0;
        (is_served && self.serving() == self.live.len() && !is_room_coming).then_some(first)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bocage_base::{
        id::{NodeId, ReplicaId},
        time::Instant,
    };
    use bocage_membership::identity::Signed;
    use bocage_scheduling::placement::Policy;

    use super::*;
    use crate::cell::{
        Command, GrowthLimit, InstanceLoad, Outcome, Renewal, Repair, Role, TenantAction,
        state::{RULES_MAX, RULES_OF_RETIRING_ALL, RULES_OF_USAGE, fixture},
    };

    /// The host that stands away.
    const AWAY: usize = 3;

    /// A cell of FR, DE and BE that is away in NL. Its first host serves.
    struct Cell {
        hosts: Vec<fixture::Host>,
        state: State,
        unlinked: BTreeSet<NodeId>,
        calm_for: Duration,
    }

    impl Cell {
        fn new(min: u32, max: u32) -> Self {
            Self::on(RULES_MAX, min, max)
        }

        fn on(rules: u32, min: u32, max: u32) -> Self {
            let hosts = fixture::hosts(4);
            let mut founding = fixture::Founding::of(&hosts[..3]);
            founding.release.policy.away = vec![fixture::law("NL")];
            let state = State::found(&founding.genesis()).expect("three hosts found it");
            let mut this = Self { hosts, state, unlinked: BTreeSet::new(), calm_for: Duration::from_mins(1) };
            for (replica, host) in (1..).zip(0..3) {
                this.apply(this.hosts[host].support(&this.state, ReplicaId(replica), rules));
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

        fn releases(&mut self, change: impl FnOnce(&mut Policy)) {
            let mut policy = self.state.policy().clone();
            change(&mut policy);
            let outcome = self.outcome(fixture::releasing(&self.state, &self.hosts[..3], policy));
            assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        }

        /// How many leases there are, with those that are retired.
        fn held(&self) -> usize {
            self.state.leases().count()
        }

        fn grants(&mut self, host: usize) -> bool {
            let host = &self.hosts[host];
            let (candidate, grant) = (host.candidate(), host.grant_to(&self.state, Role::Instance));
            let lease = Repair::GrantLease { candidate, grant, relieves: None };
            self.outcome(Command::Repair(Box::new(lease))) == Outcome::Done
        }

        fn serves(&mut self, host: usize) {
            self.renews(host, Duration::ZERO);
        }

        /// So long after the last entry its host says that it runs.
        fn renews(&mut self, host: usize, after: Duration) {
            let index = self.state.applied() + 1;
            let mut entry =
                fixture::entry(&self.state, self.hosts[host].renewal(&self.state, index, InstanceState::Running));
            entry.stamp = entry.stamp + after;
            assert_eq!(self.state.apply(index, &entry).outcome, Outcome::Done);
        }

        fn carries(&mut self, host: usize, requests: u32, after_s: u64) {
            let (host, index) = (&self.hosts[host], self.state.applied() + 1);
            let Command::Renew(plain) = host.renewal(&self.state, index, InstanceState::Running) else {
                unreachable!()
            };
            let load = Some(InstanceLoad { concurrency_milli: requests * 1_000, parked: false });
            let renewal = Signed::seal(&host.keys, &Renewal { load, ..plain.open().unwrap() });
            let mut entry = fixture::entry(&self.state, Command::Renew(renewal));
            entry.stamp = entry.stamp + Duration::from_secs(after_s);
            assert_eq!(self.state.apply(index, &entry).outcome, Outcome::Done);
        }

        fn limit(&self) -> Option<GrowthLimit> {
            self.state.description().scaling?.limit
        }

        fn starts(&mut self, host: usize) {
            assert!(self.grants(host), "there is room for host {host}");
            self.serves(host);
        }

        /// A retired one is heard from, and again when it has had its time.
        fn winds_up(&mut self, host: usize) {
            self.renews(host, Duration::ZERO);
            self.renews(host, LET_GO_FOR * 2);
        }

        /// Takes the steps that are due: whether one more is sought, and the hosts that are left, and not retired.
        fn mended(&mut self) -> (bool, Vec<usize>) {
            let (now, mut steps) = (Instant::default(), Vec::new());
            let (stamp, calm_for) = (self.state.time(), self.calm_for);
            let seen = Seen { now, stamp, calm_for, unlinked: Some(&self.unlinked), ..Seen::default() };
            mend(&self.state, &seen, &mut steps);
            for step in steps.clone() {
                if let Step::End { instance, generation, evidence } = step {
                    self.apply(Command::Repair(Box::new(Repair::EndLease { instance, generation, evidence })));
                } else if let Step::Retire { instance, generation } = step {
                    self.apply(Command::Repair(Box::new(Repair::RetireLease { instance, generation })));
                }
            }
            let stay = || self.state.leases().filter(|lease| lease.retired.is_none());
            let holds = |host: &usize| stay().any(|lease| lease.node == self.hosts[*host].node());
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
        cell.winds_up(AWAY);
        cell.mended();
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
    fn one_away_does_not_go_for_a_lost_one_and_on_earlier_rules_its_stand_in_goes_when_that_is_back() {
        let mut cell = Cell::on(RULES_OF_RETIREMENT - 1, 1, 2);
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
        cell.scale(2, 2);
        assert_eq!(cell.mended(), (false, vec![0, 2]));
    }

    /// They ran on, and were paid for.
    #[test]
    fn a_lower_bound_that_falls_retires_the_newest_and_they_end_when_they_have_had_their_time() {
        let mut cell = Cell::new(3, 9);
        for host in [1, 2, AWAY] {
            cell.starts(host);
        }
        assert_eq!(cell.mended(), (false, vec![0, 1, 2, AWAY]));
        cell.scale(0, 9);
        assert_eq!(cell.mended(), (false, vec![0, AWAY]), "nothing would start another");
        cell.serves(1);
        cell.renews(1, LET_GO_FOR / 2);
        cell.winds_up(2);
        cell.mended();
        let left = |host: usize| cell.state.leases().find(|lease| lease.node == cell.hosts[host].node());
        assert_eq!(left(1).map(|lease| &lease.state), Some(&InstanceState::Starting), "whatever its host says");
        assert_eq!(left(2), None);
    }

    /// Each short fault left one more, up to the upper bound.
    #[test]
    fn a_lost_one_is_retired_once_its_stand_in_serves_and_a_stand_in_that_comes_too_late_ends() {
        let mut cell = Cell::new(1, 9);
        cell.unlinked.insert(cell.hosts[0].node());
        assert!(cell.grants(1));
        assert_eq!(cell.mended(), (false, vec![0, 1]));
        cell.unlinked.clear();
        assert_eq!((cell.mended(), cell.held()), ((false, vec![0]), 1));

        cell.unlinked.insert(cell.hosts[0].node());
        cell.starts(1);
        assert_eq!(cell.mended(), (false, vec![1]));
        cell.renews(1, LET_GO_FOR * 2);
        assert_eq!((cell.mended(), cell.held()), ((false, vec![1]), 2), "it may believe in its lease");
        cell.unlinked.clear();
        cell.serves(0);
        assert_eq!((cell.mended(), cell.held()), ((false, vec![1]), 2), "its time begins now");
        cell.renews(0, LET_GO_FOR * 2);
        assert_eq!((cell.mended(), cell.held()), ((false, vec![1]), 1));
    }

    /// A leader that has just come may not know that the first is dead, and one that is back may not have started again.
    #[test]
    fn none_goes_for_one_that_has_not_said_since_that_it_serves() {
        let mut cell = Cell::new(1, 9);
        assert!(cell.grants(1));
        cell.renews(1, LET_GO_FOR);
        cell.calm_for = LET_GO_FOR / 2;
        assert_eq!(cell.mended(), (false, vec![0, 1]));
        cell.serves(0);
        assert_eq!(cell.mended(), (false, vec![0]));
    }

    #[test]
    fn who_serves_the_later_release_stays_though_he_is_newer() {
        let mut cell = Cell::new(1, 9);
        assert!(cell.grants(1));
        for (host, release) in [(0, 1), (1, 2)] {
            cell.apply(cell.hosts[host].serving(&cell.state, 99, release, None));
        }
        assert_eq!(cell.mended(), (false, vec![1]));
    }

    /// Its clients waited for the second that a node takes to stop, and only then was another sought.
    #[test]
    fn one_whose_node_is_about_to_stop_gets_a_stand_in_at_once() {
        let mut cell = Cell::new(1, 9);
        let Command::Renew(serves) = cell.hosts[0].serving(&cell.state, 99, 1, None) else { panic!("no renewal") };
        let lets_go = Renewal { state: InstanceState::Starting, ..serves.open().expect("it was just made") };
        cell.apply(Command::Renew(Signed::seal(&cell.hosts[0].keys, &lets_go)));
        assert_eq!(cell.mended(), (true, vec![0]));
        cell.starts(1);
        assert_eq!(cell.mended(), (false, vec![1]));
    }

    /// Its host may be the only one there is.
    #[test]
    fn a_retired_one_ends_also_while_another_is_sought() {
        let mut cell = Cell::new(1, 9);
        cell.starts(1);
        assert_eq!(cell.mended(), (false, vec![0]));
        cell.scale(2, 9);
        cell.winds_up(1);
        assert_eq!(cell.mended(), (true, vec![0]));
        assert!(cell.grants(1));
    }

    #[test]
    fn no_leader_retires_or_ends_what_the_lower_bound_wants() {
        let repair = |cell: &mut Cell, host: usize, ends: bool| {
            let LeaseInfo { instance, generation, .. } = *cell.hosts[host].lease(&cell.state);
            let retire = Repair::RetireLease { instance, generation };
            let end = Repair::EndLease { instance, generation, evidence: Evidence::Policy };
            cell.outcome(Command::Repair(Box::new(if ends { end } else { retire }))) == Outcome::Done
        };
        let mut cell = Cell::new(1, 9);
        cell.starts(1);
        assert!(repair(&mut cell, 0, false));
        assert!(!repair(&mut cell, 1, false) && !repair(&mut cell, 1, true), "a retired one counts for nothing");
        for min in [0, 1] {
            let mut cell = Cell::new(min, 9);
            cell.starts(1);
            cell.starts(AWAY);
            assert!(repair(&mut cell, 0, false) && !repair(&mut cell, 1, false), "the last at home, of at least {min}");
        }
        let mut earlier = Cell::on(RULES_OF_RETIREMENT - 1, 1, 9);
        earlier.starts(1);
        assert!(!repair(&mut earlier, 0, false));
    }

    #[test]
    fn on_earlier_rules_a_spare_one_at_home_stays_but_leaves_the_last_room_to_one_beside_a_copy() {
        let mut cell = Cell::on(RULES_OF_RETIREMENT - 1, 1, 2);
        cell.starts(1);
        assert_eq!(cell.mended(), (false, vec![0, 1]), "there is no copy");
        let (candidate, grant) = (cell.hosts[AWAY].candidate(), cell.hosts[AWAY].grant_to(&cell.state, Role::Learn));
        let copy = Repair::AddCopy { replaces: None, evidence: Evidence::Policy, candidate, grant };
        cell.apply(Command::Repair(Box::new(copy)));
        assert_eq!(cell.mended(), (false, vec![0]));
    }

    #[test]
    fn the_last_one_stays_at_home_also_where_none_is_wanted() {
        let mut cell = Cell::new(1, 2);
        cell.starts(AWAY);
        cell.scale(0, 1);
        assert_eq!(cell.mended(), (false, vec![0]));
    }

    #[test]
    fn load_adds_instances_up_to_the_limit_and_they_drain_before_they_end() {
        let mut cell = Cell::new(1, 3);
        cell.starts(AWAY);
        cell.carries(0, 500, 0);
        assert_eq!((cell.mended().0, cell.limit()), (true, Some(GrowthLimit::Capacity)));
        cell.starts(1);
        assert_eq!((cell.mended(), cell.limit()), ((false, vec![0, 1, AWAY]), Some(GrowthLimit::Max)));
        cell.carries(0, 1, 1);
        cell.carries(0, 1, 29);
        assert_eq!((cell.mended(), cell.limit()), ((false, vec![0, 1, AWAY]), None));
        for (requests, held) in [(1, 3), (1, 3), (1, 3), (0, 2)] {
            cell.carries(1, requests, 5);
            assert_eq!((cell.mended(), cell.held()), ((false, vec![0, AWAY]), held));
        }
    }

    #[test]
    fn max_price_limits_growth_and_older_rules_ignore_load() {
        let mut cell = Cell::new(1, 9);
        cell.releases(|policy| {
            policy.max_price = crate::quantity::monthly_price("0.01 EUR/month")
                .ok()
                .map(|it| bocage_base::resources::Money { minor: 0, ..it });
        });
        cell.carries(0, 500, 0);
        assert_eq!((cell.limit(), cell.grants(1)), (Some(GrowthLimit::Price), false));

        let mut older = Cell::on(RULES_OF_USAGE - 1, 1, 9);
        older.carries(0, 500, 0);
        assert_eq!((older.mended(), older.state.description().scaling), ((false, vec![0]), None));
    }

    #[test]
    fn an_upper_bound_of_none_ends_all() {
        let mut cell = Cell::new(1, 2);
        cell.starts(AWAY);
        cell.scale(0, 0);
        assert_eq!((cell.mended(), cell.held()), ((false, vec![]), 2), "they may have requests");
        assert_eq!((cell.mended(), cell.held()), ((false, vec![]), 2));
        for host in [0, AWAY] {
            cell.winds_up(host);
        }
        assert_eq!((cell.mended(), cell.held()), ((false, vec![]), 0));
    }

    #[test]
    fn on_earlier_rules_the_last_one_ends_at_once() {
        let mut cell = Cell::on(RULES_OF_RETIRING_ALL - 1, 1, 2);
        cell.scale(0, 0);
        assert_eq!((cell.mended(), cell.held()), ((false, vec![]), 0));
    }

    #[test]
    fn one_that_is_stuck_on_an_earlier_release_has_its_time_before_it_makes_room() {
        let mut cell = Cell::new(2, 2);
        cell.starts(1);
        cell.releases(|_| {});
        let stuck = |cell: &Cell| cell.hosts[1].serving(&cell.state, cell.state.applied() + 1, 1, Some("it traps"));
        cell.apply(stuck(&cell));
        assert_eq!(cell.mended(), (false, vec![0, 1]), "nobody serves the new one");
        cell.apply(cell.hosts[0].serving(&cell.state, 99, 2, None));
        assert_eq!((cell.mended(), cell.held()), ((false, vec![0]), 2));
        cell.apply(stuck(&cell));
        assert_eq!((cell.mended(), cell.held()), ((false, vec![0]), 2));
        cell.renews(1, LET_GO_FOR * 2);
        cell.mended();
        assert_eq!((cell.mended(), cell.held()), ((true, vec![0]), 1));
    }

    /// They ended at once, and the writes of their requests were fenced.
    #[test]
    fn those_in_the_way_of_a_move_are_retired_one_by_one() {
        let mut cell = Cell::new(2, 2);
        cell.starts(1);
        cell.releases(|policy| (policy.home, policy.away) = (vec![fixture::law("BE"), fixture::law("NL")], Vec::new()));
        assert_eq!(cell.mended(), (true, vec![0, 1]));
        cell.starts(2);
        for _ in 0..2 {
            assert_eq!((cell.mended(), cell.held()), ((false, vec![1, 2]), 3));
        }
        cell.winds_up(0);
        assert_eq!((cell.mended(), cell.held()), ((false, vec![1, 2]), 2));
        assert_eq!(cell.mended(), (true, vec![1, 2]));
    }
}
