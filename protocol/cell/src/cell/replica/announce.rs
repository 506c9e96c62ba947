//! A member says which rules it can apply by: once all voters support newer ones, they come into force. Each says so now and
//! then until the cell has heard it, to itself if it leads, else to the leader.
use std::time::Duration;

use bocage_base::{
    context::Context,
    id::{NodeId, ReplicaId, RequestId},
    time::Instant,
};

use super::Replica;
use crate::cell::{Command, Message, State, Support, state::RULES_MAX};

/// A word that was not heard is said again after this; the first one comes so long after the start, for a cell has better
/// things to do in its first seconds.
const AGAIN: Duration = Duration::from_secs(15);
/// For an announcement that a learner's promotion or the cell's upgrade waits for.
const AGAIN_LEARNING: Duration = Duration::from_secs(1);
/// Nobody waits for the answer.
const PATIENCE: Duration = Duration::from_secs(5);

#[cfg(test)]
thread_local! {
    /// Lets a test keep its cells on an older version.
    pub(super) static SUPPORTED: std::cell::Cell<u32> = const { std::cell::Cell::new(RULES_MAX) };
}

/// The state machine version that this replica announces.
pub(super) fn supported() -> u32 {
    #[cfg(test)]
    return SUPPORTED.get();
    #[cfg(not(test))]
    RULES_MAX
}

/// How often a member announces the version `supported`. `None`: it has nothing to say now.
fn interval(state: &State, me: ReplicaId, supported: u32) -> Option<Duration> {
    let announced = state.supports(me)?;
    let voters = || state.members().filter(|member| member.votes).map(|voter| voter.replica);
    let is_voter = voters().any(|voter| voter == me);
    // The cell counts only voters, so it would leave a learner on an earlier release behind.
    let learner = state.joining().and_then(|(learner, _)| state.supports(learner));
    if is_voter && learner.is_some_and(|version| version < supported) {
        return None;
    }
    // Only an announcement changes the version. If none followed the replacement of the last old voter, that of the
    // next learner would, even if it cannot apply the new version.
    let is_overdue = is_voter && voters().all(|voter| state.supports(voter) > Some(state.rules()));
    if is_overdue || announced < supported.min(state.rules()) {
        return Some(AGAIN_LEARNING);
    }
    (announced < supported).then_some(AGAIN)
}

/// When it last spoke, or started.
#[derive(Clone, Copy, Debug)]
pub(super) struct Announcement {
    pub(super) last: Instant,
}

impl Replica {
    pub(super) fn tick_announcement(&mut self) {
        let now = self.now.instant;
        let Some(state) = &self.state else { return };
        if interval(state, self.id, supported()).is_none_or(|interval| now < self.announcement.last + interval) {
            return;
        }
        let Some(leader) = self.leader() else { return };
        self.announcement.last = now;
        let founded = self.config.founded;
        let support = Support { cell: self.cell, replica: self.id, rules: supported(), founded };
        self.tell_leader(leader, Command::Support(self.identity.seal(&support)));
    }

    /// A member's word goes into the log: by itself if it leads, else by who does.
    pub(super) fn tell_leader(&mut self, leader: NodeId, word: Command) {
        if self.is_leader() {
            return self.proposals.push_own(word);
        }
        let context = Context::until(RequestId::default(), self.now.instant + PATIENCE).to_wire(self.now);
        self.send(leader, Message::Propose { context, command: Box::new(word) });
    }
}

#[cfg(test)]
mod tests {
    use bocage_membership::membership::Liveness;

    use super::*;
    use crate::cell::{Evidence, Outcome, Repair, Role, state::fixture};

    const OLD: u32 = RULES_MAX - 1;
    const FIRST: ReplicaId = ReplicaId(1);
    const THIRD: ReplicaId = ReplicaId(3);
    const LEARNER: ReplicaId = ReplicaId(4);

    struct Cell {
        hosts: Vec<fixture::Host>,
        state: State,
    }

    impl Cell {
        /// Its voters have announced these versions.
        fn new(versions: [u32; 3]) -> Self {
            let hosts = fixture::hosts(6);
            let state = State::found(&fixture::genesis(&hosts[..3])).unwrap();
            let mut cell = Self { hosts, state };
            for (replica, version) in (1..).zip(versions) {
                cell.announce(ReplicaId(replica), version);
            }
            cell
        }

        fn apply(&mut self, command: Command) {
            let entry = fixture::entry(&self.state, command);
            let outcome = self.state.apply(self.state.applied() + 1, &entry).outcome;
            assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        }

        fn announce(&mut self, replica: ReplicaId, version: u32) {
            let host = &self.hosts[usize::try_from(replica.0).unwrap() - 1];
            self.apply(host.support(&self.state, replica, version));
        }

        /// It comes for the third voter.
        fn add_learner(&mut self, version: u32) {
            let verdicts = self.hosts[4..].iter().map(|host| host.verdict(self.hosts[2].node(), Liveness::Down));
            let evidence = Evidence::Down(verdicts.collect());
            let (candidate, grant) = (self.hosts[3].candidate(), self.hosts[3].grant_to(&self.state, Role::Learn));
            let repair = Repair::AddLearner { replaces: Some(THIRD), evidence, candidate, grant };
            self.apply(Command::Repair(Box::new(repair)));
            assert_eq!(interval(&self.state, LEARNER, version), Some(AGAIN_LEARNING));
            self.announce(LEARNER, version);
        }
    }

    #[test]
    fn a_cell_upgrades_once_its_last_old_voter_is_replaced() {
        let mut cell = Cell::new([RULES_MAX, RULES_MAX, OLD]);
        cell.add_learner(RULES_MAX);
        assert_eq!(interval(&cell.state, FIRST, RULES_MAX), None);
        cell.apply(cell.hosts[3].anchor(&cell.state));
        cell.apply(Command::Repair(Box::new(Repair::Promote { learner: LEARNER, leaves: Some(THIRD) })));
        assert_eq!((cell.state.rules(), interval(&cell.state, FIRST, RULES_MAX)), (OLD, Some(AGAIN_LEARNING)));
        cell.announce(FIRST, RULES_MAX);
        assert_eq!((cell.state.rules(), interval(&cell.state, FIRST, RULES_MAX)), (RULES_MAX, None));
    }

    #[test]
    fn the_last_upgraded_voter_waits_for_an_old_learner() {
        for (of_learner, expected) in [(OLD, None), (RULES_MAX, Some(AGAIN))] {
            let mut cell = Cell::new([OLD, RULES_MAX, RULES_MAX]);
            assert_eq!(interval(&cell.state, FIRST, RULES_MAX), Some(AGAIN));
            cell.add_learner(of_learner);
            assert_eq!(interval(&cell.state, FIRST, RULES_MAX), expected, "{of_learner}");
        }
    }
}
