//! A quiet cell sleeps: it has no tick, timer or message.
//!
//! A leader that sees everything agreed, and known to all, says so to every node that holds a replica or a lease of the cell,
//! a round trip after a heartbeat, so that none of its answers is under way: when it wakes it has heard from everybody since
//! it last counted. Who sees the same falls asleep and answers; once all have, the leader sleeps too. If one does not, the
//! next heartbeat wakes the others and it is tried again later. The answer of a voter far away comes after that heartbeat, and counts for
//! the next try: should he refuse that one, he soon asks for votes, which wakes all.
//!
//! From then on it is for pairs of nodes to know whether both live ([`vigil`](bocage_membership::vigil)): whoever loses its leader's node wakes and
//! campaigns, a leader wakes when it loses any node of the cell. Any message of raft wakes, and so does the first write or read; only
//! a late answer to a heartbeat does not. Cell time stands still meanwhile, so no lease is renewed and none runs out. One that sleeps on leaves memory (`dormant`).
//!
//! The exception is a leader whose search for a replica found nobody. No message tells it when a node could be found, so
//! it stays in memory and wakes to search again, after pauses that double.
use std::{collections::BTreeSet, time::Duration};

use bocage_base::{id::NodeId, time::Instant};
use raft::{StateRole, eraftpb::MessageType};

use super::{Replica, mend};
use crate::cell::{Message, Need, Output, State};

/// Whether this replica sleeps, and how far its cell is on the way there.
#[derive(Debug, Default)]
pub(super) struct Sleep {
    asleep: bool,
    /// An entry was applied then, or it woke.
    stirred: Instant,
    /// The last heartbeat was answered, and nothing was agreed for long enough.
    due: bool,
    bedtime: Option<Bedtime>,
    /// Nodes of the cell whose answers came after the last bedtime was over, with nothing agreed since.
    late: BTreeSet<NodeId>,
    /// How often the leader has sent `Sleep` since the last entry was applied.
    attempts: u32,
    /// When the leader quiesced, if that took several attempts.
    slowly_at: Option<Instant>,
    /// The leader quiesced slowly and was woken at once, so it halves the idle period. With distant voters, the period and the
    /// attempts can otherwise fill the time between two lease renewals, and the cell never stays quiescent.
    hurried: bool,
    /// While a quiescent leader lacks a replica: when it searches again, and the pause that ends then.
    next_search: Option<(Instant, Duration)>,
}

/// The leader has told all to sleep.
#[derive(Debug)]
struct Bedtime {
    index: u64,
    /// Who has not answered.
    awaited: BTreeSet<NodeId>,
    /// Who votes, but for the leader.
    voters: BTreeSet<NodeId>,
    said: Instant,
}

/// Once all who vote sleep, a leader waits so long for the answers of others, who may be far away, before it beats again.
const BREATH: Duration = Duration::from_secs(1);
/// A quiescent leader that lacks a replica first searches again after this.
const SEARCH_PAUSE_MIN: Duration = Duration::from_secs(10);
/// Its pauses grow up to this, so that a cell that nobody abroad accepts is awake for under a hundredth of the time.
const SEARCH_PAUSE_MAX: Duration = Duration::from_mins(10);

impl Replica {
    /// Whether it sleeps.
    #[must_use]
    pub const fn is_asleep(&self) -> bool {
        self.sleep.asleep
    }

    /// Whether all that it holds is agreed up to there, and nobody waits for anything.
    pub(super) fn rests_at(&self, index: u64) -> bool {
        self.is_settled_at(index) && self.is_idle()
    }

    /// Sleeps as before it left memory.
    pub(super) const fn sleep_on(&mut self) {
        self.sleep.asleep = true;
    }

    /// Something was applied.
    pub(super) fn stir(&mut self) {
        self.sleep.stirred = self.now.instant;
        self.sleep.bedtime = None;
        self.sleep.late.clear();
        self.sleep.attempts = 0;
    }

    /// After a tick of a leader: is it time to sleep?
    pub(super) fn tick_sleep(&mut self) {
        if !self.is_leader() {
            return;
        }
        let since_beat = self.raw.raft.heartbeat_elapsed();
        if since_beat == 0 || self.sleep.bedtime.as_ref().is_some_and(|it| self.now.instant.since(it.said) >= BREATH) {
            // Whoever sleeps already is woken by this heartbeat.
            self.sleep.bedtime = None;
        }
        let undecided = self.sleep.bedtime.is_none();
        self.sleep.due = since_beat == self.elections.timing.lead && undecided && self.was_quiet_for_long();
        if self.sleep.due && self.saves_at_checkpoints() && self.is_long_for_the_night() && self.is_quiet() {
            self.request_checkpoint();
        }
    }

    /// Whether the next heartbeat can wait: all who vote sleep already, and it would only wake them.
    pub(super) fn holds_its_breath(&self) -> bool {
        let waits = |bedtime: &Bedtime| {
            bedtime.awaited.is_disjoint(&bedtime.voters) && self.now.instant.since(bedtime.said) < BREATH
        };
        self.is_leader() && self.sleep.bedtime.as_ref().is_some_and(waits)
    }

    /// Ticks of a leader until it may be time to sleep.
    pub(super) fn ticks_to_bedtime(&self) -> Option<usize> {
        let left = self.elections.timing.lead.checked_sub(self.raw.raft.heartbeat_elapsed())?;
        (left > 0 && self.was_quiet_for_long()).then_some(left)
    }

    fn was_quiet_for_long(&self) -> bool {
        let quiet = if self.sleep.hurried { self.config.quiet / 2 } else { self.config.quiet };
        self.now.instant.since(self.sleep.stirred) >= quiet
    }

    /// Work wakes, and there is no bedtime while it waits.
    pub(super) fn wake_to_work(&mut self) {
        if self.has_queued() {
            self.sleep.bedtime = None;
        }
        if self.has_work() {
            self.wake();
        }
    }

    /// At the end of a step in which it was due, all are told to sleep.
    pub(super) fn say_good_night(&mut self) {
        if !std::mem::take(&mut self.sleep.due) || !self.is_quiet() {
            return;
        }
        let (line, term, index) = (self.line(), self.raw.raft.term, self.raw.raft.raft_log.last_index());
        self.sleep.attempts = self.sleep.attempts.saturating_add(1);
        let told = self.relied_on();
        for node in &told {
            self.send(*node, Message::Sleep { line, term, index });
        }
        let awaited = &told - &std::mem::take(&mut self.sleep.late);
        let state = self.state.as_ref().expect("a quiet leader has state");
        let voters = state.members().filter(|member| member.votes && member.node != self.me);
        let voters = voters.map(|member| member.node).collect();
        self.sleep.bedtime = Some(Bedtime { index, awaited, voters, said: self.now.instant });
        self.sleep_if_all_do();
    }

    /// Its leader says that there is nothing to do.
    pub(super) fn told_to_sleep(&mut self, from: NodeId, line: u64, term: u64, index: u64) {
        let raft = &self.raw.raft;
        let follows = raft.state == StateRole::Follower && raft.term == term && self.leader() == Some(from);
        if follows && self.line() == line && self.is_settled_at(index) && self.is_idle() {
            self.fall_asleep();
            self.send(from, Message::Slept { line, term, index });
        }
    }

    /// Somebody sleeps.
    pub(super) fn hear_asleep(&mut self, from: NodeId, line: u64, term: u64, index: u64) {
        if self.line() != line || self.raw.raft.term != term {
            return;
        }
        if let Some(bedtime) = self.sleep.bedtime.as_mut().filter(|bedtime| bedtime.index == index) {
            bedtime.awaited.remove(&from);
            self.sleep_if_all_do();
        } else if !self.sleep.asleep && self.is_settled_at(index) && self.relied_on().contains(&from) {
            self.sleep.late.insert(from);
        }
    }

    fn sleep_if_all_do(&mut self) {
        let all_do = self.sleep.bedtime.take_if(|bedtime| bedtime.awaited.is_empty()).is_some();
        if all_do && self.is_quiet() {
            self.sleep.slowly_at = (self.sleep.attempts > 1).then_some(self.now.instant);
            self.plan_next_search();
            self.fall_asleep();
        }
    }

    fn plan_next_search(&mut self) {
        let is_lacking = self.state.as_ref().is_some_and(|state| !mend::mend(state, &self.seen(state)).is_empty());
        let pause = match self.sleep.next_search {
            Some((_, last_pause)) => (last_pause * 2).min(SEARCH_PAUSE_MAX),
            None => SEARCH_PAUSE_MIN,
        };
        self.sleep.next_search = is_lacking.then(|| (self.now.instant + pause, pause));
    }

    /// When a quiescent leader wakes to search for a replica that it lacks.
    pub(super) fn next_search(&self) -> Option<Instant> {
        let (at, _) = self.sleep.next_search?;
        (self.sleep.asleep && self.is_leader()).then_some(at)
    }

    pub(super) fn wake_to_search(&mut self) {
        if self.next_search().is_some_and(|at| at <= self.now.instant) {
            self.wake();
        }
    }

    fn fall_asleep(&mut self) {
        if !std::mem::replace(&mut self.sleep.asleep, true) {
            self.outbox.push(Output::Sleeps(true));
            self.attest_news();
            if self.is_long_for_the_night() && !self.saves_at_checkpoints() {
                self.save();
            }
        }
    }

    /// Goes on where it stopped. Time did not pass for raft meanwhile.
    pub(super) fn wake(&mut self) {
        if !std::mem::take(&mut self.sleep.asleep) {
            return;
        }
        self.outbox.push(Output::Sleeps(false));
        self.note_slept();
        self.sleep.hurried = self.sleep.slowly_at.take().is_some_and(|at| self.now.instant.since(at) < BREATH);
        self.sleep.stirred = self.now.instant;
        self.next_tick = self.now.instant + self.config.tick;
        if self.is_leader() {
            self.leading.woke(self.now.instant);
        }
    }

    /// It was asked for what only a leader can do. Who leads wakes by the same command, which goes on to him; if he has lost his
    /// replica in his sleep, those who relied on him elect another.
    pub(super) fn wake_others(&mut self) {
        if !self.is_leader() {
            self.wake();
        }
    }

    /// A message of raft woke this replica. One that wants its vote says that the leader may be gone: a leader that lives is
    /// woken by the same and has one heartbeat's time to say so.
    pub(super) fn wake_for(&mut self, kind: MessageType) {
        if !self.sleep.asleep || kind == MessageType::MsgHeartbeatResponse {
            return;
        }
        self.wake();
        let wants_vote = matches!(kind, MessageType::MsgRequestVote | MessageType::MsgRequestPreVote);
        if wants_vote && !self.is_leader() {
            let wait = self.elections.timing.until_next_heartbeat();
            let elapsed = &mut self.raw.raft.election_elapsed;
            *elapsed = (*elapsed).max(wait);
        }
    }

    /// A node of the cell is lost.
    pub(super) fn wake_without(&mut self, node: NodeId) {
        if self.sleep.asleep && self.relied_on().contains(&node) {
            self.wake();
        }
    }

    /// A leader that learned something while it slept wakes if that gives it something to do.
    pub(super) fn wake_to_mend(&mut self) {
        let Some(state) = self.state.as_ref().filter(|_| self.sleep.asleep && self.is_leader()) else { return };
        // Leases stand still with the cell's time. Who was just called down is to be replaced if that lasts, and nobody says it again then.
        let now = self.now.instant + mend::STALL_MAX;
        let seen = mend::Seen { stamp: state.time(), now, ..self.seen(state) };
        if !self.is_mended(state, &seen) {
            self.wake();
        }
    }

    /// Whose loss would wake this replica: a leader relies on every node of the cell, all others on their leader's.
    pub(super) fn relied_on(&self) -> BTreeSet<NodeId> {
        if !self.is_leader() {
            return self.leader().into_iter().collect();
        }
        let Some(state) = &self.state else { return BTreeSet::new() };
        let members = state.members().map(|member| member.node);
        members.chain(state.leases().map(|lease| lease.node)).filter(|node| *node != self.me).collect()
    }

    /// Whether a leader sees that nobody in its cell has anything to do.
    fn is_quiet(&self) -> bool {
        let Some(state) = &self.state else { return false };
        let raft = &self.raw.raft;
        let last = raft.raft_log.last_index();
        let all_have_it = raft.prs().iter().all(|(id, progress)| *id == self.id.0 || progress.matched == last);
        all_have_it
            && self.leads_in_earnest()
            && self.is_settled_at(last)
            && self.is_idle()
            && !self.leading.members_due
            && !raft.has_pending_conf()
            && !self.relied_on().iter().any(|node| self.leading.lacks(*node) || self.leading.is_draining(*node))
            && !self.leading.is_draining(self.me)
            && self.is_mended(state, &self.seen(state))
    }

    /// Whether nothing is to be done, or only what was just tried: a copy that nobody grants keeps no cell awake.
    fn is_mended(&self, state: &State, seen: &mend::Seen<'_>) -> bool {
        let is_for_named =
            |need: &Need| state.members().any(|it| Some(it.replica) == need.replaces && state.is_named(it));
        let tried = |need: &Need| {
            (need.law.is_some() || is_for_named(need)) && self.leading.searches.seeks(need, self.now.instant)
        };
        mend::mend(state, seen).iter().all(|step| matches!(step, mend::Step::Seek(need) if tried(need)))
    }

    /// Its log ends at `index`, and all of it is applied.
    fn is_settled_at(&self, index: u64) -> bool {
        let log = &self.raw.raft.raft_log;
        let applied = self.state.as_ref().map(State::applied);
        log.last_index() == index && log.committed == index && applied == Some(index)
    }

    /// Nobody waits for anything here.
    fn is_idle(&self) -> bool {
        let announced = self
            .state
            .as_ref()
            .and_then(|state| state.supports(self.id))
            .is_none_or(|it| it >= super::announce::supported());
        announced
            && !self.has_work()
            && self.nobody_asks()
            && !self.writes.is_busy()
            && self.provided.is_none()
            && self.captured.is_none()
            && self.fetching.is_none()
            && self.arrived.is_none()
            && self.word_due().is_none()
            && !self.audit.is_busy()
    }

    fn has_work(&self) -> bool {
        self.has_queued() || self.raw.has_ready()
    }
}
