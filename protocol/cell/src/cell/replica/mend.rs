//! What a leader does to keep its cell whole, decided by a pure function of the agreed state and of what it sees: its `votes`, its
//! copies `abroad`, and its `instances`. A leader that is to go hands over first.
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_base::{
    id::{InstanceId, NodeId, OperatorId, ReplicaId},
    time::{Instant, Timestamp},
};
use bocage_membership::{
    identity::{FOR_EVER, Lineage, Ruled, Signed},
    record::{Keyring, RecordBody},
};

use super::{abroad, data::Copies, instances, votes::Votes, writer};
use crate::cell::{
    Evidence, InstanceState, LeaseInfo, Member, Need, State,
    state::{RULES_OF_DRAIN, RULES_OF_KEYS},
};

/// A learner so close behind the commit has caught up: it is within what a few appends carry.
pub(super) const CAUGHT_UP_WITHIN: u64 = 64;

/// A member whose node was called down so lately keeps its place: a machine that merely stood still for ten seconds is back by then, and
/// none of its data has moved.
pub(super) const STALL_MAX: Duration = Duration::from_secs(10);

/// A lease that was not renewed for this share of its time is late: holders renew it three times in it.
const LATE_SHARE: u32 = 2;

/// What the leader sees beside the agreed state.
#[derive(Debug, Default)]
pub(super) struct Seen<'a> {
    /// Nodes that a quorum of observers calls down.
    pub(super) down: Option<&'a BTreeMap<NodeId, Down>>,
    /// Nodes that say that they drain.
    pub(super) draining: Option<&'a BTreeMap<NodeId, Draining>>,
    /// This node.
    pub(super) leader: Option<NodeId>,
    /// This node, if it is about to stop, drains, is paused or has a wrong clock: another should lead.
    pub(super) departs: Option<NodeId>,
    /// Voters that lately did not take the lead over.
    pub(super) unwilling: BTreeSet<ReplicaId>,
    /// Nodes that this node has lost its link to.
    pub(super) unlinked: Option<&'a BTreeSet<NodeId>>,
    /// Members that most voters miss, and this one too; but no copy away that may be behind a cut.
    pub(super) missed: BTreeSet<ReplicaId>,
    /// Members whose nodes are away. Observers call them down for as long as their presence holds, for minutes, and no longer.
    pub(super) away: BTreeSet<ReplicaId>,
    /// Members whose nodes are there and hold nothing of the cell.
    pub(super) wiped: Option<&'a BTreeSet<ReplicaId>>,
    /// What this node knows of keys.
    pub(super) keyring: Option<&'a Keyring>,
    /// What is known of the members' logs.
    pub(super) logs: BTreeMap<ReplicaId, Known>,
    /// The commit.
    pub(super) committed: u64,
    /// The index by which the joining learner was a member, as far as this leader knows.
    pub(super) joined_by: u64,
    /// The time, by this node's steady clock.
    pub(super) now: Instant,
    /// The stamp that an entry proposed now would carry, at least.
    pub(super) stamp: Timestamp,
    /// So long it has led: before that, renewals had nobody to go to.
    pub(super) led_for: Duration,
    /// And so long no node that was lost has come back: what a host said before may be the word of a process that is no more.
    pub(super) calm_for: Duration,
    /// The time since a lost node of the cell last came back, if one has.
    pub(super) since_return: Option<Duration>,
    /// How long an app with volumes has needed a new writer.
    pub(super) writer_needed_for: Duration,
    /// How long this node has had no link to each of the others.
    pub(super) unlinked_for: BTreeMap<NodeId, Duration>,
}

/// What this leader knows of a member's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Known {
    pub(super) matched: u64,
    pub(super) committed: u64,
    /// It answered a moment ago: what is known of it is so now.
    pub(super) answers: bool,
}

/// A node that is called down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Down {
    /// When this node learnt it.
    pub(super) since: Instant,
    pub(super) verdicts: Vec<Signed<RecordBody>>,
}

/// A node's word that it drains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Draining {
    /// Its presence, as signed.
    pub(super) presence: Signed<RecordBody>,
    /// No evidence any more from then on.
    pub(super) expires: Timestamp,
}

/// One thing to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Another voter leads better than this one. All else waits until it does.
    HandOver { to: ReplicaId },
    /// Ask placement for somebody.
    Seek(Need),
    /// The learner has caught up.
    Promote { learner: ReplicaId, leaves: Option<ReplicaId> },
    /// A copy away is no more, or nobody needs who joins.
    EndCopy { replica: ReplicaId, evidence: Evidence },
    /// The learner is to take over this vote instead.
    Redirect { to: ReplicaId },
    /// An instance gets no new requests.
    Retire { instance: InstanceId, generation: u64 },
    /// A lease ends for good.
    End { instance: InstanceId, generation: u64, evidence: Evidence },
    /// Something is due with a renewal, and there are none while the cell sleeps.
    StayAwake,
    /// A host that holds no replica may believe that the cell still sleeps: its lease is late.
    Remind(NodeId),
    /// The tenant has another key.
    Succeed(Box<Lineage>),
}

/// What is to be done now. Repeated until the state shows that it was; the caller sees to it that nothing is asked twice
/// at once.
pub(super) fn mend(state: &State, seen: &Seen<'_>) -> Vec<Step> {
    if let Some(to) = seen.heir(state) {
        return vec![Step::HandOver { to }];
    }
    let mut steps = Vec::new();
    steps.extend(seen.succession(state).map(Step::Succeed));
    if state.removed().is_none() {
        let votes = Votes { state, seen };
        if let Some(step) = votes.mend() {
            steps.push(step);
        } else if state.joining().is_none() {
            // There may be nobody to move to, for long: copies do not wait for that.
            steps.extend(votes.bring_home().or_else(|| votes.grow()));
            abroad::mend(state, seen, &mut steps);
        }
        steps.extend(Copies { state, seen }.is_unsettled().then_some(Step::StayAwake));
    }
    if state.policy().has_volumes() {
        let step = writer::mend(state, seen);
        // The voters take turns only while the cell is awake.
        steps.extend(step.into_iter().flat_map(|step| [step, Step::StayAwake]));
    } else {
        instances::mend(state, seen, &mut steps);
    }
    steps
}

pub(super) fn end_lease(lease: &LeaseInfo, evidence: Evidence) -> Step {
    Step::End { instance: lease.instance, generation: lease.generation, evidence }
}

pub(super) const fn retire(lease: &LeaseInfo) -> Step {
    Step::Retire { instance: lease.instance, generation: lease.generation }
}

/// How an instance goes that the policy does not want. One that may have requests is retired first, where the cell's rules allow.
pub(super) fn let_go(state: &State, lease: &LeaseInfo) -> Step {
    let may_have_requests = lease.state == InstanceState::Running && state.removed().is_none();
    if may_have_requests && state.may_retire(lease) { retire(lease) } else { end_lease(lease, Evidence::Policy) }
}

impl Seen<'_> {
    /// The proof that an operator has revoked its node for ever, where the cell's rules know such a thing.
    pub(super) fn revoked(&self, state: &State, operator: OperatorId, node: NodeId) -> Option<Box<Ruled>> {
        let (ruling, ruled) = self.keyring?.ruling(operator, node)?;
        (ruling.below == FOR_EVER && state.rules() >= RULES_OF_KEYS).then(|| Box::new(ruled.clone()))
    }

    /// The word of a node that it drains, where the cell's rules know such a thing.
    pub(super) fn drains(&self, state: &State, node: NodeId) -> Option<&Draining> {
        let draining = self.draining?.get(&node)?;
        (state.rules() >= RULES_OF_DRAIN && draining.expires > self.stamp).then_some(draining)
    }

    /// Who should lead instead of a node that departs, or for whose vote a successor at home has come: a voter that can be reached, stays and has caught up;
    /// the one that knows most.
    fn heir(&self, state: &State) -> Option<ReplicaId> {
        let is_astray = |member: &Member| member.votes && state.should_bring_home(member);
        let relieved = state.joining().and_then(|(_, vote)| vote);
        let moves = state.members().find(|member| Some(member.replica) == relieved && is_astray(member));
        let moves = moves.map(|member| member.node).filter(|node| Some(*node) == self.leader);
        let answers = |member: &Member| self.logs.get(&member.replica).is_some_and(|known| known.answers);
        let me = self.departs.or(moves).filter(|_| state.rules() >= RULES_OF_DRAIN)?;
        let fit = |member: &&Member| {
            member.votes
                && member.node != me
                && (self.departs.is_some() || (answers(member) && !is_astray(member)))
                && !self.is_down(member.node)
                && !self.is_unlinked(member.node)
                && self.drains(state, member.node).is_none()
                && !state.is_pausing(member.node)
                && !self.unwilling.contains(&member.replica)
                && !self.is_wiped(member)
        };
        let known = |member: &Member| Some((self.logs.get(&member.replica)?.matched, Reverse(member.replica)));
        let best = state.members().filter(fit).filter_map(known).max()?;
        (best.0 + CAUGHT_UP_WITHIN >= self.committed).then_some(best.1.0)
    }

    /// The tenant's lineage, if it names another key than the cell knows.
    fn succession(&self, state: &State) -> Option<Box<Lineage>> {
        let lineage = self.keyring?.lineage(state.tenant_id().into())?;
        state.is_superseded_by(lineage).then(|| Box::new(lineage.clone()))
    }

    pub(super) fn is_down(&self, node: NodeId) -> bool {
        self.down.is_some_and(|down| down.contains_key(&node))
    }

    /// Whether it is rather lost than standing still.
    pub(super) fn is_down_for_long(&self, node: NodeId) -> bool {
        let down = self.down.and_then(|down| down.get(&node));
        down.is_some_and(|down| self.now.since(down.since) >= STALL_MAX)
    }

    pub(super) fn is_unlinked(&self, node: NodeId) -> bool {
        self.unlinked.is_some_and(|unlinked| unlinked.contains(&node))
    }

    pub(super) fn is_wiped(&self, member: &Member) -> bool {
        self.wiped.is_some_and(|wiped| wiped.contains(&member.replica))
    }

    /// Why a lease may end for good now, if it may.
    pub(super) fn ends(&self, state: &State, lease: &LeaseInfo) -> Option<Evidence> {
        if let Some(ruled) = self.revoked(state, lease.operator, lease.node) {
            return Some(Evidence::Revoked(ruled));
        }
        let runs_out = lease.renewed + lease.duration;
        let silent = self.stamp > runs_out + state.patience_with(lease) && self.led_for > lease.duration;
        silent.then_some(Evidence::Silent)
    }

    /// Whether a host without a replica, which does not hear when the cell wakes, should have renewed its lease by now.
    pub(super) fn is_late(&self, state: &State, lease: &LeaseInfo) -> bool {
        self.stamp > lease.renewed + lease.duration / LATE_SHARE && state.replica_of(lease.node).is_none()
    }

    /// Whether requests can go to it: its host has not said that it failed, and nobody says that its host is lost.
    pub(super) fn lives(&self, lease: &LeaseInfo) -> bool {
        let failed = matches!(lease.state, InstanceState::Failed(_));
        !failed && !self.is_down(lease.node) && !self.is_unlinked(lease.node)
    }
}

#[cfg(test)]
mod tests {
    use bocage_membership::membership::Liveness;

    use super::*;
    use crate::cell::{
        Command, Outcome, Repair, Role, Seeking, TenantAction,
        state::{RULES_MAX, RULES_OF_HOME_FIRST, RULES_OF_SERVED, fixture},
    };

    const LED: Duration = Duration::from_mins(1);

    fn cell() -> (Vec<fixture::Host>, State) {
        let hosts = fixture::hosts(6);
        let mut founding = fixture::Founding::of(&hosts[..3]);
        founding.release.policy.scale.max = 3;
        (hosts, State::found(&founding.genesis()).unwrap())
    }

    fn apply(state: &mut State, command: Command) {
        let entry = fixture::entry(state, command);
        let outcome = state.apply(state.applied() + 1, &entry).outcome;
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }

    fn repair(state: &mut State, repair: Repair) {
        apply(state, Command::Repair(Box::new(repair)));
    }

    fn seen(state: &State) -> Seen<'static> {
        let now = Instant::default() + LED;
        Seen { now, stamp: state.time() + Duration::from_secs(1), led_for: LED, ..Seen::default() }
    }

    fn verdicts(hosts: &[fixture::Host], about: usize) -> BTreeMap<NodeId, Down> {
        let node = hosts[about].node();
        let verdicts = vec![hosts[4].verdict(node, Liveness::Down), hosts[5].verdict(node, Liveness::Down)];
        [(node, Down { since: Instant::default(), verdicts })].into()
    }

    /// A cell whose members all know these rules.
    fn cell_on(rules: u32) -> (Vec<fixture::Host>, State) {
        let (hosts, mut state) = cell();
        for (replica, host) in (1..).zip(&hosts[..3]) {
            let command = host.support(&state, ReplicaId(replica), rules);
            apply(&mut state, command);
        }
        (hosts, state)
    }

    fn draining(hosts: &[fixture::Host], which: &[usize]) -> BTreeMap<NodeId, Draining> {
        let word = |at: &usize| {
            let presence = hosts[*at].presence(Some(fixture::FOUNDED));
            (hosts[*at].node(), Draining { presence, expires: fixture::FOUNDED + fixture::VALID })
        };
        which.iter().map(word).collect()
    }

    fn seek(role: Seeking, replaces: Option<u64>) -> Step {
        let replaces = replaces.map(ReplicaId);
        Step::Seek(if role == Seeking::Replica { Need::vote(replaces) } else { Need::instance() })
    }

    #[test]
    fn a_whole_cell_is_left_alone() {
        let (_, state) = cell();
        assert_eq!(mend(&state, &seen(&state)), []);
    }

    #[test]
    fn a_voter_that_is_called_down_is_replaced_and_a_mere_lost_link_replaces_none() {
        let (hosts, state) = cell();
        let (down, unlinked) = (verdicts(&hosts, 1), BTreeSet::from([hosts[2].node()]));
        let seen = Seen { down: Some(&down), unlinked: Some(&unlinked), ..seen(&state) };
        assert_eq!(mend(&state, &seen), [seek(Seeking::Replica, Some(2))]);
    }

    #[test]
    fn a_voter_whose_machine_may_merely_stand_still_keeps_its_vote_and_no_instance() {
        let (hosts, state) = cell();
        let down = verdicts(&hosts, 0);
        let after =
            |patience| mend(&state, &Seen { down: Some(&down), now: Instant::default() + patience, ..seen(&state) });
        let instance = seek(Seeking::Instance, None);
        assert_eq!(after(STALL_MAX.saturating_sub(Duration::from_millis(1))), std::slice::from_ref(&instance));
        assert_eq!(after(STALL_MAX), [seek(Seeking::Replica, Some(1)), instance]);
    }

    #[test]
    fn the_vote_of_a_draining_node_is_replaced_after_that_of_a_lost_one() {
        let (hosts, state) = cell_on(RULES_OF_DRAIN);
        let (word, down) = (draining(&hosts, &[1]), verdicts(&hosts, 2));
        let drains = Seen { draining: Some(&word), ..seen(&state) };
        assert_eq!(mend(&state, &drains), [seek(Seeking::Replica, Some(2))]);
        let both = Seen { draining: Some(&word), down: Some(&down), ..seen(&state) };
        assert_eq!(mend(&state, &both), [seek(Seeking::Replica, Some(3))]);
        let late = Seen { draining: Some(&word), stamp: fixture::FOUNDED + fixture::VALID, ..seen(&state) };
        assert!(!mend(&state, &late).contains(&seek(Seeking::Replica, Some(2))), "its word has expired");
        let (_, old) = cell();
        assert_eq!(mend(&old, &Seen { draining: Some(&word), ..seen(&old) }), [], "its rules know no draining");
    }

    #[test]
    fn a_leader_that_departs_first_hands_over_to_the_voter_that_knows_most() {
        let (hosts, state) = cell_on(RULES_OF_DRAIN);
        let me = hosts[0].node();
        let word = draining(&hosts, &[0]);
        let known = |two, three| {
            let known = |matched| Known { matched, committed: 0, answers: true };
            BTreeMap::from([(ReplicaId(1), known(500)), (ReplicaId(2), known(two)), (ReplicaId(3), known(three))])
        };
        let look = |logs, unlinked: &[usize], unwilling: &[u64], departs| {
            let unlinked = unlinked.iter().map(|at| hosts[*at].node()).collect();
            let unwilling = unwilling.iter().map(|id| ReplicaId(*id)).collect();
            let draining = Some(&word);
            let seen = Seen { draining, unlinked: Some(&unlinked), unwilling, logs, departs, ..seen(&state) };
            mend(&state, &Seen { committed: 500, ..seen })
        };
        let to = |replica| vec![Step::HandOver { to: ReplicaId(replica) }];
        assert_eq!(look(known(499, 500), &[], &[], Some(me)), to(3));
        assert_eq!(look(known(500, 500), &[], &[], Some(me)), to(2), "of two that know as much the first");
        assert_eq!(look(known(500, 499), &[1], &[], Some(me)), to(3), "not to whom it has no link");
        assert_eq!(look(known(500, 499), &[], &[2], Some(me)), to(3), "not to who lately did not take it");
        assert_ne!(look(known(9, 9), &[], &[], Some(me)), to(3), "not to who is far behind");
        assert!(!look(known(500, 500), &[], &[], None).contains(&to(2)[0]));
    }

    #[test]
    fn an_instance_on_a_draining_node_is_kept_until_its_stand_in_serves() {
        let (hosts, mut state) = cell_on(RULES_OF_DRAIN);
        let word = draining(&hosts, &[0]);
        let look = |state: &State| mend(state, &Seen { draining: Some(&word), ..seen(state) });
        let instances = |steps: Vec<Step>| -> Vec<Step> {
            steps.into_iter().filter(|step| *step != seek(Seeking::Replica, Some(1))).collect()
        };
        assert_eq!(instances(look(&state)), [seek(Seeking::Instance, None)]);
        let (candidate, grant) = (hosts[1].candidate(), hosts[1].grant_to(&state, Role::Instance));
        repair(&mut state, Repair::GrantLease { candidate, grant, relieves: None });
        assert_eq!(instances(look(&state)), [], "it starts");
        let running = hosts[1].renewal(&state, 1, InstanceState::Running);
        apply(&mut state, running);
        assert_eq!(instances(look(&state)), [], "it has not let go yet");
        let lets_go = hosts[0].renewal(&state, 1, InstanceState::Starting);
        apply(&mut state, lets_go);
        assert_eq!(instances(look(&state)), [], "it ends what it has begun");
        let later = Seen { draining: Some(&word), ..seen(&state) };
        let later = Seen { stamp: state.time() + instances::LET_GO_FOR + Duration::from_millis(1), ..later };
        let lease = hosts[0].lease(&state);
        let evidence = Evidence::Drain(Box::new(word[&hosts[0].node()].presence.clone()));
        let ends = Step::End { instance: lease.instance, generation: lease.generation, evidence };
        assert_eq!(instances(mend(&state, &later)), [ends]);
    }

    #[test]
    fn a_learner_is_promoted_only_when_it_caught_up_and_all_who_stay_know_it() {
        let (hosts, mut state) = cell();
        let down = verdicts(&hosts, 1);
        let evidence = Evidence::Down(down[&hosts[1].node()].verdicts.clone());
        let (candidate, grant) = (hosts[3].candidate(), hosts[3].grant_to(&state, Role::Learn));
        repair(&mut state, Repair::AddLearner { replaces: Some(ReplicaId(2)), evidence, candidate, grant });
        let logs = |learner: u64, stays: u64| {
            let known = |matched, committed| Known { matched, committed, answers: true };
            BTreeMap::from([
                (ReplicaId(1), known(500, 500)),
                (ReplicaId(3), known(500, stays)),
                (ReplicaId(4), known(learner, 0)),
            ])
        };
        let look = |state: &State, learner, stays| {
            let logs = logs(learner, stays);
            mend(state, &Seen { down: Some(&down), logs, committed: 500, joined_by: 40, ..seen(state) })
        };
        assert_eq!(look(&state, 0, 500), [], "it has nothing yet");
        assert_eq!(look(&state, 400, 500), [], "it is far behind");
        assert_eq!(look(&state, 490, 39), [], "replica 3 would not listen to it");
        let promote = Step::Promote { learner: ReplicaId(4), leaves: Some(ReplicaId(2)) };
        let away = BTreeSet::from([ReplicaId(3)]);
        let without = Seen { logs: logs(490, 39), committed: 500, joined_by: 40, away, ..seen(&state) };
        assert_eq!(mend(&state, &without), std::slice::from_ref(&promote), "it is told when it is back");
        assert_eq!(look(&state, 490, 40), std::slice::from_ref(&promote));
        let mut entry = fixture::entry(&state, hosts[0].support(&state, ReplicaId(1), RULES_MAX));
        entry.stamp = state.time() + crate::cell::state::JOIN_MAX + Duration::from_secs(1);
        state.apply(state.applied() + 1, &entry);
        let votes = |steps: Vec<Step>| {
            let of_votes =
                |step: &Step| matches!(step, Step::Promote { .. } | Step::Seek(Need { role: Seeking::Replica, .. }));
            steps.into_iter().filter(of_votes).collect::<Vec<_>>()
        };
        assert_eq!(votes(look(&state, 400, 500)), [seek(Seeking::Replica, Some(4))], "it had its time");
        assert_eq!(votes(look(&state, 490, 40)), [promote], "it came through after all");
    }

    #[test]
    fn who_joins_is_sent_away_when_the_voter_is_back_first_and_who_does_not_answer_counts_for_nothing() {
        let (hosts, mut state) = cell_on(RULES_MAX);
        let evidence = Evidence::Down(verdicts(&hosts, 1)[&hosts[1].node()].verdicts.clone());
        let (candidate, grant) = (hosts[3].candidate(), hosts[3].grant_to(&state, Role::Learn));
        repair(&mut state, Repair::AddLearner { replaces: Some(ReplicaId(2)), evidence, candidate, grant });
        let command = hosts[3].support(&state, ReplicaId(4), RULES_MAX);
        apply(&mut state, command);
        let command = hosts[3].anchor(&state);
        apply(&mut state, command);
        let look = |learner: (u64, bool), voter: (u64, bool)| {
            let known = |(matched, answers)| Known { matched, committed: 500, answers };
            let logs = [(1, (500, true)), (2, voter), (3, (500, true)), (4, learner)];
            let logs = logs.into_iter().map(|(replica, it)| (ReplicaId(replica), known(it))).collect();
            mend(&state, &Seen { logs, committed: 500, joined_by: 40, ..seen(&state) })
        };
        let promote = Step::Promote { learner: ReplicaId(4), leaves: Some(ReplicaId(2)) };
        let dismiss = Step::EndCopy { replica: ReplicaId(4), evidence: Evidence::Policy };
        assert_eq!(look((500, true), (500, true)), [promote], "it is ready");
        assert_eq!(look((0, true), (500, true)), std::slice::from_ref(&dismiss));
        assert_eq!(look((500, false), (500, true)), [dismiss], "it was ready, and is silent");
        assert_eq!(look((0, true), (500, false)), [], "the voter held all when it was last heard");
        assert_eq!(look((0, true), (9, true)), [], "the voter is far behind itself");
    }

    #[test]
    fn who_joins_and_is_away_makes_room_for_another_as_long_as_his_voter_must_go() {
        let (hosts, mut state) = cell_on(RULES_MAX);
        let (voter, none) = (verdicts(&hosts, 1), BTreeMap::new());
        let evidence = Evidence::Down(voter[&hosts[1].node()].verdicts.clone());
        let (candidate, grant) = (hosts[3].candidate(), hosts[3].grant_to(&state, Role::Learn));
        repair(&mut state, Repair::AddLearner { replaces: Some(ReplicaId(2)), evidence, candidate, grant });
        let both = voter.clone().into_iter().chain(verdicts(&hosts, 3)).collect();
        let look = |down| mend(&state, &Seen { down: Some(down), away: [ReplicaId(4)].into(), ..seen(&state) });
        assert_eq!(look(&voter), [Step::EndCopy { replica: ReplicaId(4), evidence: Evidence::Policy }]);
        assert_eq!(look(&both), [seek(Seeking::Replica, Some(4))], "there is evidence against him");
        assert_eq!(look(&none), [], "nothing would speak against the voter any more");
    }

    #[test]
    fn an_instance_whose_host_is_lost_gets_a_stand_in_at_once_and_loses_its_lease_when_it_ran_out() {
        let (hosts, state) = cell();
        let unlinked = BTreeSet::from([hosts[0].node()]);
        let lost = Seen { unlinked: Some(&unlinked), ..seen(&state) };
        assert_eq!(mend(&state, &lost), [seek(Seeking::Instance, None)]);
        let lease = hosts[0].lease(&state);
        let ends = Step::End { instance: lease.instance, generation: lease.generation, evidence: Evidence::Silent };
        let late = state.time() + Duration::from_secs(13);
        assert_eq!(mend(&state, &Seen { stamp: late, ..seen(&state) }), [ends, seek(Seeking::Instance, None)]);
    }

    #[test]
    fn a_leader_that_has_just_come_ends_no_lease_for_a_silence_that_was_the_cells_own() {
        let (_, state) = cell();
        let late = state.time() + Duration::from_mins(1);
        let new = Seen { stamp: late, led_for: Duration::from_secs(2), ..seen(&state) };
        assert_eq!(mend(&state, &new), []);
    }

    #[test]
    fn a_voter_that_lost_its_disk_is_sought_on_its_own_node_unless_that_drains() {
        let (hosts, state) = cell_on(RULES_OF_DRAIN);
        let wiped = BTreeSet::from([ReplicaId(2)]);
        let again = Step::Seek(Need::rejoin(ReplicaId(2), hosts[1].node()));
        let seen = |down, drains| Seen { wiped: Some(&wiped), down, draining: drains, ..seen(&state) };
        assert_eq!(mend(&state, &seen(None, None)), [again]);
        // Where another is lost for good, that comes first: one swap at a time.
        let down = verdicts(&hosts, 2);
        assert!(mend(&state, &seen(Some(&down), None)).contains(&seek(Seeking::Replica, Some(3))));
        let drains = draining(&hosts, &[1]);
        assert!(mend(&state, &seen(None, Some(&drains))).contains(&seek(Seeking::Replica, Some(2))));
    }

    /// Two instances; the tenant deploys what neither can start, so both go on with the first release.
    #[test]
    fn a_release_that_nobody_can_start_ends_no_instance_and_one_that_others_serve_ends_those_that_cannot() {
        let (hosts, mut state) = cell_on(RULES_OF_SERVED);
        let (candidate, grant) = (hosts[1].candidate(), hosts[1].grant_to(&state, Role::Instance));
        repair(&mut state, Repair::GrantLease { candidate, grant, relieves: None });
        let release = fixture::release("guestbook", b"bad", state.policy().clone());
        let receipts = hosts[..3].iter().map(|host| host.receipt(&release.workload)).collect();
        let action = TenantAction::Release(Box::new(release));
        let signed = fixture::Party::tenant("tess").sign(Some(state.cell()), fixture::op("t", 1), state.time(), action);
        apply(&mut state, Command::Tenant { signed, receipts });
        for host in &hosts[..2] {
            let command = host.serving(&state, 1, 1, Some("it traps"));
            apply(&mut state, command);
        }
        assert_eq!(mend(&state, &seen(&state)), []);

        let command = hosts[1].serving(&state, 2, 2, None);
        apply(&mut state, command);
        let lease = hosts[0].lease(&state);
        let ends = Step::End { instance: lease.instance, generation: lease.generation, evidence: Evidence::Policy };
        assert_eq!(mend(&state, &seen(&state)), [ends]);
    }

    /// A release whose home is everywhere but where the first host stands.
    fn leave_the_first_law(hosts: &[fixture::Host], state: &mut State, instances_max: u32) {
        let left = hosts[0].lease(state).jurisdiction;
        let laws = hosts.iter().map(|host| host.identity().certificate().jurisdiction);
        let home: BTreeSet<_> = laws.filter(|law| *law != left).collect();
        let mut policy =
            bocage_scheduling::placement::Policy { home: home.into_iter().collect(), ..state.policy().clone() };
        policy.scale.max = instances_max;
        apply(state, fixture::releasing(state, &hosts[..3], policy));
    }

    #[test]
    fn on_earlier_rules_the_only_instance_that_an_app_may_have_is_not_ended_for_a_move() {
        let (hosts, mut state) = cell_on(RULES_OF_HOME_FIRST - 1);
        leave_the_first_law(&hosts, &mut state, 1);
        assert_eq!(mend(&state, &seen(&state)), [seek(Seeking::Replica, Some(1))]);
    }

    /// Such a release was taken, and votes, data and instances stayed where they were.
    #[test]
    fn what_stands_under_a_law_that_a_release_has_left_moves() {
        let (hosts, mut state) = cell_on(RULES_MAX);
        leave_the_first_law(&hosts, &mut state, 1);
        let vote = seek(Seeking::Replica, Some(1));
        assert_eq!(mend(&state, &seen(&state)), [vote.clone(), seek(Seeking::Instance, None)]);

        let (candidate, grant) = (hosts[1].candidate(), hosts[1].grant_to(&state, Role::Instance));
        repair(&mut state, Repair::GrantLease { candidate, grant, relieves: None });
        assert_eq!(mend(&state, &seen(&state)), std::slice::from_ref(&vote), "it serves until the other does");
        let running = hosts[1].renewal(&state, 1, InstanceState::Running);
        apply(&mut state, running);
        assert_eq!(mend(&state, &seen(&state)), [vote, end_lease(hosts[0].lease(&state), Evidence::Policy)]);
    }

    /// It came back a voter that knew none of the others, and listened to no leader ever after (hunts, busy seed 1377).
    #[test]
    fn no_vote_moves_while_a_voter_that_stays_is_not_there() {
        let (hosts, mut state) = cell_on(RULES_MAX);
        leave_the_first_law(&hosts, &mut state, 1);
        let unlinked = BTreeSet::from([hosts[1].node()]);
        assert_eq!(mend(&state, &Seen { unlinked: Some(&unlinked), ..seen(&state) }), [seek(Seeking::Instance, None)]);
    }

    /// It took its own vote, and nobody led until the others had noticed.
    #[test]
    fn a_leader_under_a_law_that_a_release_has_left_hands_over_first() {
        let (hosts, mut state) = cell_on(RULES_MAX);
        leave_the_first_law(&hosts, &mut state, 1);
        let known = Known { matched: 9, committed: 9, answers: true };
        let logs: BTreeMap<_, _> = (1..=3).map(|replica| (ReplicaId(replica), known)).collect();
        let led_by_the_first =
            |state: &State| Seen { leader: Some(hosts[0].node()), logs: logs.clone(), ..seen(state) };
        assert_eq!(
            mend(&state, &led_by_the_first(&state)),
            [seek(Seeking::Replica, Some(1)), seek(Seeking::Instance, None)],
            "there may be no successor"
        );
        let (candidate, grant) = (hosts[3].candidate(), hosts[3].grant_to(&state, Role::Learn));
        let join = Repair::AddLearner { replaces: Some(ReplicaId(1)), evidence: Evidence::Policy, candidate, grant };
        repair(&mut state, join);
        assert_eq!(mend(&state, &led_by_the_first(&state)), [Step::HandOver { to: ReplicaId(2) }]);
    }

    #[test]
    fn a_failed_instance_is_replaced_first_and_then_ended() {
        let (hosts, mut state) = cell();
        let failed = hosts[0].renewal(&state, 1, InstanceState::Failed("trap".to_owned()));
        apply(&mut state, failed);
        assert_eq!(mend(&state, &seen(&state)), [seek(Seeking::Instance, None)]);
        let (candidate, grant) = (hosts[1].candidate(), hosts[1].grant_to(&state, Role::Instance));
        repair(&mut state, Repair::GrantLease { candidate, grant, relieves: None });
        let lease = hosts[0].lease(&state);
        let ends = Step::End { instance: lease.instance, generation: lease.generation, evidence: Evidence::Policy };
        assert_eq!(mend(&state, &seen(&state)), [ends]);
    }
}
