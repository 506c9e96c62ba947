//! What a leader does beside leading: raft's membership follows the agreed one, lost members and instances are replaced, and
//! those of draining nodes.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bocage_base::{
    id::{InstanceId, NodeId, ReplicaId},
    time::Instant,
};
use bocage_membership::{
    identity::Signed,
    record::{Keyring, RecordBody},
};

use super::{
    Replica, membership,
    mend::{self, Down, Draining, Known, Seen, Step},
    searches::Searches,
    wiped::Wiped,
};
use crate::cell::{
    Brief, Candidate, Command, Evidence, Grant, InstanceState, LeaseInfo, Message, Need, Output, Relief, Repair,
    Seeking, State, pause::Stage,
};

/// The leader looks at its cell so often, and whenever something stirred.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A repair that did not show in the state is proposed again after so long.
const REPAIR_AGAIN: Duration = Duration::from_secs(5);
/// A leader whose clock is off hands over once it has led for so long: if all voters' are, the lead does not go round all the time.
const OFF_LEADS_MAX: Duration = Duration::from_secs(15);
/// Links and verdicts remembered, of members and hosts; the cell has far fewer.
const NODES_MAX: usize = 256;
/// Verdicts kept as evidence.
const EVIDENCE_MAX: usize = crate::cell::state::VERDICTS_MAX;

/// What the replica saw of other nodes, and what it asked for because of it.
#[derive(Debug, Default)]
pub(super) struct Leading {
    /// It leads in this term, since then.
    pub(super) since: Option<(u64, Instant)>,
    /// Something changed that a leader may have to act upon.
    pub(super) stirred: bool,
    /// Raft's membership may not be the agreed one.
    pub(super) members_due: bool,
    looked: Instant,
    down: BTreeMap<NodeId, Down>,
    draining: BTreeMap<NodeId, Draining>,
    /// This node is about to stop: it hands over whatever it leads.
    departs: bool,
    /// Voters that did not take the lead over: not asked again before then.
    unwilling: BTreeMap<ReplicaId, Instant>,
    unlinked: BTreeSet<NodeId>,
    /// A node that was lost came back then.
    returned: Instant,
    keyring: Arc<Keyring>,
    pub(super) searches: Searches,
    /// Repairs proposed: not before then again.
    proposed: BTreeMap<Proposed, Instant>,
    /// The joining learner, and an index by which it was a member.
    joined_by: Option<(ReplicaId, u64)>,
    /// Since when an app with volumes needs a new writer.
    writer_needed: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Proposed {
    Promotion(ReplicaId),
    EndCopy(ReplicaId),
    Retirement(InstanceId),
    End(InstanceId, u64),
    Succession,
}

impl Leading {
    pub(super) fn link(&mut self, now: Instant, node: NodeId, up: bool) {
        if up {
            if self.unlinked.remove(&node) {
                self.returned = now;
            }
        } else if self.unlinked.len() < NODES_MAX {
            self.unlinked.insert(node);
        }
        self.stirred = true;
    }

    /// Whether a node is lost, as seen here or by its observers.
    pub(super) fn lacks(&self, node: NodeId) -> bool {
        self.unlinked.contains(&node) || self.down.contains_key(&node)
    }

    /// Whether a node says that it drains: then its cells are awake, for leases move by their time.
    pub(super) fn is_draining(&self, node: NodeId) -> bool {
        self.draining.contains_key(&node)
    }

    /// It leads anew: what was silent while the cell slept was silent for its sake.
    pub(super) fn woke(&mut self, now: Instant) {
        self.since = self.since.map(|(term, _)| (term, now));
        self.stirred = true;
    }

    /// The verdicts on a node that is down; `None`: it is back.
    pub(super) fn verdict(&mut self, now: Instant, node: NodeId, verdicts: Option<Vec<Signed<RecordBody>>>) {
        match verdicts {
            None => {
                if self.down.remove(&node).is_some() {
                    self.returned = now;
                }
            }
            Some(mut verdicts) if self.down.len() < NODES_MAX || self.down.contains_key(&node) => {
                verdicts.truncate(EVIDENCE_MAX);
                let since = self.down.get(&node).map_or(now, |down| down.since);
                self.down.insert(node, Down { since, verdicts });
            }
            Some(_) => {}
        }
        self.stirred = true;
    }

    /// A node's presence that says that it drains; `None`: it does not, any more.
    pub(super) fn drain(&mut self, node: NodeId, presence: Option<Signed<RecordBody>>) {
        let draining =
            presence.and_then(|presence| Some(Draining { expires: presence.open().ok()?.expires, presence }));
        match draining {
            None => {
                self.draining.remove(&node);
            }
            Some(draining) if self.draining.len() < NODES_MAX || self.draining.contains_key(&node) => {
                self.draining.insert(node, draining);
            }
            Some(_) => {}
        }
        self.stirred = true;
    }

    /// This node stops soon.
    pub(super) fn depart(&mut self) {
        self.departs = true;
        self.stirred = true;
    }

    /// A voter did not take the lead over in time.
    pub(super) fn refused_lead(&mut self, replica: ReplicaId, until: Instant) {
        self.unwilling.insert(replica, until);
        self.stirred = true;
    }

    /// What is known of keys.
    pub(super) fn keys(&mut self, keyring: Arc<Keyring>) {
        self.keyring = keyring;
        self.stirred = true;
    }

    /// What is known of keys.
    pub(super) fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// Whether it is time for this repair, which then counts as proposed for a while.
    fn may_propose(&mut self, key: Proposed, now: Instant) -> bool {
        self.proposed.retain(|_, until| *until > now);
        if self.proposed.contains_key(&key) {
            return false;
        }
        self.proposed.insert(key, now + REPAIR_AGAIN);
        true
    }

    /// Before each look at the cell.
    fn look_at(&mut self, state: &State, now: Instant) {
        (self.looked, self.stirred) = (now, false);
        self.unwilling.retain(|_, until| *until > now);
        self.searches.look_at(state, |node| self.unlinked.contains(&node) || self.down.contains_key(&node), now);
    }
}

impl Replica {
    /// It does not lead (any more, in this term).
    pub(super) fn stop_leading(&mut self) {
        if self.leading.since.take().is_none() {
            return;
        }
        self.give_up_leading();
        self.withdraw();
        self.leading.searches.abandon();
        self.leading.proposed.clear();
        self.leading.joined_by = None;
        self.leading.writer_needed = None;
        self.wiped = Wiped::default();
    }

    /// One tick of what a leader does now and then.
    pub(super) fn tick_leading(&mut self) {
        if !self.is_leader() {
            return;
        }
        self.repeat_round();
        self.ask_the_silent();
        self.mend();
    }

    /// Proposes the change of raft's membership that is due.
    pub(super) fn propose_membership(&mut self) {
        if !self.leading.members_due || !self.leads_in_earnest() || self.raw.raft.has_pending_conf() {
            return;
        }
        let Some(state) = &self.state else { return };
        let Some(change) = membership::due(&self.conf(), &state.target_membership()) else {
            self.leading.members_due = false;
            return;
        };
        // Refused only where raft has no room: the next step tries again.
        let _ = self.raw.propose_conf_change(Vec::new(), change);
    }

    /// Looks at the cell and mends it.
    pub(super) fn mend(&mut self) {
        let now = self.now.instant;
        if !self.leads_in_earnest() || (!self.leading.stirred && now.since(self.leading.looked) < LOOK_EVERY) {
            return;
        }
        let Some(state) = &self.state else { return };
        self.leading.look_at(state, now);
        self.leading.joined_by = self.joined_by(state);
        self.leading.writer_needed = self.writer_needed(state);
        for step in mend::mend(state, &self.seen(state)) {
            self.take_step(step);
        }
    }

    /// The turns go on through a writer that fails to start, or the same voter would be asked first every time.
    fn writer_needed(&self, state: &State) -> Option<Instant> {
        let is_starting = state.leases().any(|lease| lease.served.is_none());
        let is_needed = state.policy().has_volumes() && super::writer::is_needed(state, &self.seen(state));
        self.leading.writer_needed.filter(|_| is_needed || is_starting).or(is_needed.then_some(self.now.instant))
    }

    fn joined_by(&self, state: &State) -> Option<(ReplicaId, u64)> {
        let (learner, _) = state.joining()?;
        let known = self.leading.joined_by.filter(|(known, _)| *known == learner);
        Some(known.unwrap_or((learner, state.applied())))
    }

    pub(super) fn seen(&self, state: &State) -> Seen<'_> {
        let raft = &self.raw.raft;
        let committed = raft.raft_log.committed;
        let known = |member: ReplicaId| {
            if member == self.id {
                return Some((member, Known { matched: raft.raft_log.persisted, committed, answers: true }));
            }
            let progress = raft.prs().get(member.0)?;
            let answered = self.contact.answered(member);
            let answers = answered.is_some_and(|at| self.now.instant.since(at) <= self.election_timeout());
            Some((member, Known { matched: progress.matched, committed: progress.committed_index, answers }))
        };
        let led_for = self.leading.since.map_or(Duration::ZERO, |(_, since)| self.now.instant.since(since));
        let is_unfit = self.clocks.off && led_for > OFF_LEADS_MAX;
        let is_absent = state.pause_of(self.me).is_some_and(|claim| claim.stage == Stage::Absent);
        let is_leaving = self.leading.departs || is_absent || self.leading.is_draining(self.me);
        Seen {
            down: Some(&self.leading.down),
            draining: Some(&self.leading.draining),
            leader: Some(self.me),
            departs: (is_leaving || is_unfit).then_some(self.me),
            unwilling: self.leading.unwilling.keys().copied().collect(),
            unlinked: Some(&self.leading.unlinked),
            missed: self.missed(state),
            away: self.away(state),
            wiped: Some(self.wiped.all()),
            keyring: Some(&self.leading.keyring),
            logs: state.members().filter_map(|member| known(member.replica)).collect(),
            committed,
            joined_by: self.leading.joined_by.map_or(u64::MAX, |(_, index)| index),
            now: self.now.instant,
            stamp: self.stamp().max(state.time()),
            led_for,
            calm_for: led_for.min(self.now.instant.since(self.leading.returned)),
            since_return: (self.leading.returned != Instant::default())
                .then(|| self.now.instant.since(self.leading.returned)),
            writer_needed_for: self.leading.writer_needed.map_or(Duration::ZERO, |since| self.now.instant.since(since)),
            unlinked_for: self.missing.unlinked_for(self.me, self.now.instant),
        }
    }

    fn take_step(&mut self, step: Step) {
        let now = self.now.instant;
        match step {
            Step::HandOver { to } => self.hand_over(to),
            Step::Seek(need) => {
                if self.leading.searches.begin(&need, now) {
                    let brief = self.brief(&need);
                    self.outbox.push(Output::Seek(need, Box::new(brief)));
                }
            }
            Step::Promote { learner, leaves } => {
                let key = Proposed::Promotion(learner);
                self.repair(key, Repair::Promote { learner, leaves });
            }
            Step::EndCopy { replica, evidence } => {
                self.repair(Proposed::EndCopy(replica), Repair::EndCopy { replica, evidence });
            }
            Step::Redirect { to: replica } => {
                if let Some(evidence) = self.evidence(Some(replica)) {
                    self.repair(Proposed::EndCopy(replica), Repair::EndCopy { replica, evidence });
                }
            }
            Step::Retire { instance, generation } => self.retire(instance, generation),
            Step::End { instance, generation, evidence } => {
                let key = Proposed::End(instance, generation);
                self.repair(key, Repair::EndLease { instance, generation, evidence });
            }
            Step::StayAwake => {}
            Step::Remind(host) => {
                let line = self.line();
                self.send(host, Message::Wake { line });
            }
            Step::Succeed(lineage) => {
                if self.leading.may_propose(Proposed::Succession, now) {
                    self.proposals.push_own(Command::Succeed(lineage));
                }
            }
        }
    }

    fn retire(&mut self, instance: InstanceId, generation: u64) {
        let lease = self.state.iter().flat_map(State::leases).find(|lease| lease.instance == instance);
        let serves = |lease: &&LeaseInfo| {
            let is_stuck = lease.served.as_ref().is_some_and(|served| served.stuck.is_some());
            lease.state == InstanceState::Running && !is_stuck && !self.leading.lacks(lease.node)
        };
        if let Some(lease) = lease.filter(serves) {
            self.leading.searches.was_of_use(lease.node);
        }
        self.repair(Proposed::Retirement(instance), Repair::RetireLease { instance, generation });
    }

    fn brief(&self, need: &Need) -> Brief {
        let Some(state) = &self.state else { return Brief::default() };
        let displaced = || state.displaced().filter(|_| *need == Need::instance());
        let relieved = self.relief().filter(|_| need.role == Seeking::Instance).map(|relief| relief.instance);
        let relieved = relieved.or_else(displaced).map(|instance| instance.number);
        let mut tried = self.leading.searches.tried(need, self.now.instant);
        // Otherwise two cheap nodes with broken disks replace each other for ever.
        tried.extend(state.former_learners().filter(|_| need.replaces.is_some_and(|it| state.lacks_data(it))));
        let replaced = state.members().filter(|member| Some(member.replica) == need.replaces).map(|member| member.node);
        Brief {
            replica_prices: state.replica_prices().collect(),
            instance_prices: state.instance_prices().filter(|(number, _)| Some(*number) != relieved).collect(),
            came_for: state.joining().filter(|(learner, _)| Some(*learner) == need.replaces).and_then(|(_, vote)| vote),
            tried: tried.into_iter().chain(replaced).collect(),
            unlinked: self.leading.unlinked.clone(),
        }
    }

    fn repair(&mut self, key: Proposed, repair: Repair) {
        if self.leading.may_propose(key, self.now.instant) {
            self.proposals.push_own(Command::Repair(Box::new(repair)));
        }
    }

    /// Placement found somebody, or nobody.
    pub(super) fn found_candidate(&mut self, need: &Need, found: Option<Box<(Candidate, Signed<Grant>)>>) {
        let now = self.now.instant;
        if !self.is_leader() {
            return;
        }
        let found = found.filter(|found| !self.replaces_its_broken_self(need, NodeId(found.1.key().0)));
        self.leading.searches.end(need, found.as_ref().map(|found| NodeId(found.1.key().0)), now);
        if found.is_none() && need.role == Seeking::Instance && self.leading.writer_needed.is_some() {
            self.leading.searches.hurry(need, now);
        }
        // A reinstalled node may have no runner, or may not want the app back.
        let is_refused = found.is_none() && need.role == Seeking::Replica && self.rejoins(need).is_some();
        if is_refused && self.state.as_ref().is_some_and(State::keeps_data) {
            return self.take_step(Step::Seek(Need::vote(need.replaces)));
        }
        let (Some((mut candidate, grant)), Some(state)) = (found.map(|found| *found), &self.state) else { return };
        candidate.credentials = state.unshown(candidate.credentials);
        let repair = match need.role {
            // An earlier search may have succeeded meanwhile.
            Seeking::Instance
                if state.policy().has_volumes() && !super::writer::is_needed(state, &self.seen(state)) =>
            {
                return;
            }
            Seeking::Instance => Repair::GrantLease { candidate, grant, relieves: self.relief() },
            Seeking::Replica => {
                let Some(evidence) = self.rejoins(need).or_else(|| self.evidence(need.replaces)) else { return };
                Repair::AddLearner { replaces: need.replaces, evidence, candidate, grant }
            }
            Seeking::Copy => {
                let Some(evidence) = self.rejoins(need).or_else(|| self.evidence(need.replaces)) else { return };
                Repair::AddCopy { replaces: need.replaces, evidence, candidate, grant }
            }
        };
        self.proposals.push_own(Command::Repair(Box::new(repair)));
    }

    /// A learner with a bad disk gains nothing from a new seat. It keeps its own until another node is found.
    fn replaces_its_broken_self(&self, need: &Need, found: NodeId) -> bool {
        let (Some(state), Some(replica)) = (&self.state, need.replaces) else { return false };
        state.replica_of(found) == Some(replica)
            && !self.wiped.has(replica)
            && state.reported(replica).is_some_and(|it| it.report.state.is_broken())
    }

    /// Whether the newcomer is the member itself, whose node has nothing of the cell any more.
    fn rejoins(&self, need: &Need) -> Option<Evidence> {
        need.replaces.filter(|replica| self.wiped.has(*replica)).and(need.node).map(Evidence::Wiped)
    }

    /// Why a member is replaced; `None` when there is no reason any more.
    fn evidence(&self, replaces: Option<ReplicaId>) -> Option<Evidence> {
        let Some(replica) = replaces else { return Some(Evidence::Policy) };
        let state = self.state.as_ref()?;
        let member = state.members().find(|member| member.replica == replica)?;
        if let Some(ruled) = self.seen(state).revoked(state, member.operator, member.node) {
            return Some(Evidence::Revoked(ruled));
        }
        if let Some(down) = self.leading.down.get(&member.node) {
            return Some(Evidence::Down(down.verdicts.clone()));
        }
        if let Some(draining) = self.leading.draining.get(&member.node) {
            return Some(Evidence::Drain(Box::new(draining.presence.clone())));
        }
        if self.missed(state).contains(&replica) {
            return Some(Evidence::Missed);
        }
        if self.wiped.has(replica) && state.keeps_data() {
            return Some(Evidence::Wiped(member.node));
        }
        let late = state.is_joining_for_long() && state.joining().is_some_and(|(learner, _)| learner == replica);
        (late || state.should_bring_home(member) || state.lacks_data(replica)).then_some(Evidence::Policy)
    }

    /// The lease on a draining node that a newcomer relieves, where the policy has room for no other.
    fn relief(&self) -> Option<Relief> {
        let state = self.state.as_ref()?;
        if state.leases().count() < state.policy().scale.max as usize {
            return None;
        }
        let seen = self.seen(state);
        let drained = |lease: &LeaseInfo| Some((lease.instance, seen.drains(state, lease.node)?.presence.clone()));
        let (instance, presence) = state.leases().find_map(drained)?;
        Some(Relief { instance, presence })
    }
}
