//! A member that left is told so, and its replica ends. raft sends nothing to whom it removed, not even the commit of the very
//! entry that removed him; so the leader says it once when it applies that entry, and to whoever still asks for votes. So does
//! every other member that knows it, for whoever was away may know none that leads: to him, what is committed is all that
//! counts. Where no entries lead from his log to here, the whole state is shown instead.
//!
//! Who was away while his cell chose others may know none who leads, and listens to no stranger. Whoever hears no leader for long
//! asks those that he knows, and is told in the same way: by a member, or by the node of one that has left since (`cells/former`).
//! That one may know only whom it left behind: he asks those too then, and listens to them.
//!
//! Who stayed may not know that the last step of a swap was agreed, and go on asking who left for his vote. That one's node says so.
use std::time::Duration;

use bocage_base::{
    codec::Blob,
    id::{NodeId, ReplicaId},
    planted::{self, Planted},
    refusal::Code,
};
use raft::{
    GetEntriesContext,
    eraftpb::{Message, MessageType},
};

use super::{CONTACTS_MAX, Replica, letter};
use crate::cell::{Description, Message as CellMessage, Output, RaftMessage, State};

/// Of entries that one is told at once.
const TOLD_BYTES_MAX: u64 = 256 << 10;
/// Names a question for votes that is none: no voter lets it in.
const AM_I_A_MEMBER: &[u8] = b"am I a member?";
/// Marks entries and states that come from who does not lead: raft takes every other sender of them for the leader.
const AS_MEMBER: &[u8] = b"as a member";
/// Whoever hears no leader for so long, or for two election timeouts if that is more, asks, and again after as long.
const ASK_AFTER: Duration = Duration::from_secs(5);

/// A newcomer that has no state yet knows nobody to ask, and nobody tells it that another came instead: it ends when it has heard no leader
/// for so long. It has promised nothing.
const NEWCOMER_SILENCE_MAX: Duration = Duration::from_secs(45);

/// Whether a message asks who leads, and whether the sender still belongs.
pub fn asks_who_leads(message: &RaftMessage) -> bool {
    message.kind == letter::REQUEST_PRE_VOTE && message.context.0 == AM_I_A_MEMBER
}

/// For a replica that has left, knowing that the entry with this index and term was agreed: its no to a candidate who holds some of that and
/// does not know it. raft takes a commit from any voter's answer, and of nobody else; so this has no more say than the vote had.
pub fn declined(asked: &RaftMessage, (index, term): (u64, u64)) -> Option<RaftMessage> {
    // Of one term a shorter log is the beginning of the longer one.
    let commit = index.min(asked.index);
    let is_news = asked.kind == letter::REQUEST_PRE_VOTE && asked.log_term >= term && asked.commit < commit;
    is_news.then(|| RaftMessage {
        kind: letter::PRE_VOTE_ANSWER,
        to: asked.from,
        from: asked.to,
        // He asks for the term after his own.
        term: asked.term.saturating_sub(1),
        commit,
        commit_term: term,
        reject: true,
        ..RaftMessage::default()
    })
}

/// Whether entries or a state come from a member that does not lead.
pub(super) fn is_told(message: &Message) -> bool {
    let tells = matches!(message.get_msg_type(), MessageType::MsgAppend | MessageType::MsgSnapshot);
    tells && &message.context[..] == AS_MEMBER
}

/// For who was away.
impl Replica {
    /// One tick of a replica that may hear no leader.
    pub(super) fn tick_farewell(&mut self) {
        let heard = self.contact.led().max(Some(self.asked_who_leads));
        let silence = heard.map_or(Duration::ZERO, |heard| self.now.instant.since(heard));
        if self.is_leader() || self.fetching.is_some() || self.stopped.is_some() {
            return;
        }
        match self.state {
            Some(_) if silence >= self.ask_after() => self.ask_who_leads(),
            None if silence >= NEWCOMER_SILENCE_MAX => self.end(),
            Some(_) | None => {}
        }
    }

    /// Whether a leader has spoken to it, and it has no state yet.
    pub const fn is_being_brought_in(&self) -> bool {
        self.state.is_none() && self.contact.led().is_some()
    }

    fn ask_after(&self) -> Duration {
        ASK_AFTER.max(self.election_timeout() * 2)
    }

    /// Asks for votes in a way that gives none: whoever knows more than this replica tells it, all others drop its words.
    pub(super) fn ask_who_leads(&mut self) {
        self.asked_who_leads = self.now.instant;
        let raft = &self.raw.raft;
        let (term, index, log_term) = (raft.term, raft.raft_log.last_index(), raft.raft_log.last_term());
        let (line, from, kind) = (self.line(), self.id.0, letter::REQUEST_PRE_VOTE);
        let (commit, commit_term) = self.last_agreed().filter(|_| self.is_guarded()).unwrap_or_default();
        for (to, node) in self.who_may_know() {
            let context = Blob::from(AM_I_A_MEMBER);
            let message = RaftMessage {
                kind,
                to,
                from,
                term,
                log_term,
                index,
                commit,
                commit_term,
                context,
                ..RaftMessage::default()
            };
            self.send(node, CellMessage::Raft { line, message });
        }
    }

    /// The other voters, who was joining (he may be the only one of them that is left), and their heirs.
    pub(super) fn who_may_know(&self) -> Vec<(u64, NodeId)> {
        let voters = self.state.iter().flat_map(|state| {
            let learner = state.joining().map(|(learner, _)| learner);
            state.members().filter(move |it| it.votes || Some(it.replica) == learner)
        });
        let others = voters.filter(|it| it.replica != self.id).map(|member| (member.replica.0, member.node));
        others.chain(self.contacts.iter().map(|(replica, node)| (*replica, *node))).collect()
    }

    /// To start is to ask, too (`returning`).
    fn has_asked(&self) -> bool {
        !self.is_leader() && self.now.instant.since(self.asked_who_leads) < self.ask_after()
    }

    /// One who was asked has left, and names the voters that he left behind. That gives him no more say than he had: this replica took
    /// him for a member, and would have believed his entries. He may have come back and left again, as a later replica.
    pub(super) fn told_of_heirs(&mut self, from: NodeId, line: u64, replica: ReplicaId, heirs: &[(ReplicaId, NodeId)]) {
        let Some(state) = self.state.as_ref().filter(|state| state.line() == line) else { return };
        let was_asked = self.who_may_know().iter().any(|(known, node)| *node == from && *known <= replica.0);
        if !self.has_asked() || !was_asked || planted::has(Planted::UnheededHeirs) {
            return;
        }
        // Ids are given in rising order: whom it does not know came after it, and the latest know most.
        let is_new =
            |(heir, node): &&(ReplicaId, NodeId)| *heir > self.id && *node != self.me && state.node_of(*heir).is_none();
        self.contacts.extend(heirs.iter().take(CONTACTS_MAX).filter(is_new).map(|(heir, node)| (heir.0, *node)));
        while self.contacts.len() > CONTACTS_MAX {
            self.contacts.pop_first();
        }
    }

    /// A node that was a member says that this replica has left. It is believed as a member is that shows its state. Of an ended app it
    /// says so once its own clock is past the grace: who knows of the end keeps what is left for as long as his says.
    pub(super) fn told_that_it_left(&mut self, from: NodeId, line: u64, replica: ReplicaId) {
        let is_meant = |state: &&State| state.line() == line && replica == self.id && state.removed().is_none();
        let Some(state) = self.state.as_ref().filter(is_meant) else { return };
        let was_member = state.members().any(|it| it.node == from) || state.left().any(|(_, node)| node == from);
        let is_heir = self.contacts.values().any(|node| *node == from);
        if self.has_asked() && (was_member || is_heir) && from != self.me {
            self.leave_if_confirmed(Some(from), None);
        }
    }
}

/// For those who know more.
impl Replica {
    /// Whether a replica that is no member any more asks for a vote, or one that knows less than this one who leads.
    pub(super) fn is_asked_by_who_was_away(&self, message: &RaftMessage) -> bool {
        if !letter::asks_for_vote(message) {
            return false;
        }
        let raft = &self.raw.raft;
        if raft.prs().get(message.from).is_none() {
            return self.is_leader() || self.state.as_ref().is_some_and(|state| has_left(state, message.from));
        }
        // A leader tells its members by itself. What was never agreed may make a log longer than all that was.
        let log = &raft.raft_log;
        let lacks = message.index < log.committed || log.term(log.committed).is_ok_and(|term| message.log_term < term);
        !self.is_leader() && asks_who_leads(message) && lacks
    }

    /// An earlier replica of this node is asked who leads. To the asker this one is a stranger, until it is named as an heir.
    pub(super) fn answer_for_predecessor(&mut self, from: NodeId, message: &RaftMessage) {
        let is_for_it = asks_who_leads(message) && message.to < self.id.0 && message.to != message.from;
        let Some(state) = self.state.as_ref().filter(|_| is_for_it) else { return };
        let heirs = Some(state.heirs());
        self.send(from, CellMessage::Left { line: state.line(), replica: ReplicaId(message.to), heirs });
    }

    /// A sealed snapshot can be older than the asker's state, so its committed entries are tried as well as its last.
    pub(super) fn answer_who_was_away(&mut self, asked: &RaftMessage) {
        if self.is_guarded() && !self.has_entry(asked.index, asked.log_term) {
            return self.tell_what_was_agreed(asked.from, asked.commit, asked.commit_term);
        }
        self.tell_what_was_agreed(asked.from, asked.index, asked.log_term);
    }

    fn has_entry(&self, index: u64, term: u64) -> bool {
        let log = &self.raw.raft.raft_log;
        (log.first_index() - 1..=log.last_index()).contains(&index) && log.term(index).ok() == Some(term)
    }

    /// Sends what is committed after `index`, if that is an entry of this log; else the whole state says it.
    pub(super) fn tell_what_was_agreed(&mut self, to: u64, index: u64, log_term: u64) {
        let log = &self.raw.raft.raft_log;
        if !self.has_entry(index, log_term) {
            return self.show_state(to);
        }
        let context = GetEntriesContext::empty(false);
        let Ok(entries) = log.slice(index + 1, log.committed.max(index) + 1, TOLD_BYTES_MAX, context) else {
            return;
        };
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgAppend);
        (message.from, message.to, message.term) = (self.id.0, to, self.raw.raft.term);
        (message.index, message.log_term, message.commit) = (index, log_term, log.committed);
        message.set_entries(entries.into());
        message.context = self.told_as().0;
        self.post(vec![message]);
    }

    fn told_as(&self) -> Blob {
        if self.is_leader() { Blob::default() } else { AS_MEMBER.into() }
    }

    /// Offers the state to a replica from whose log no entries lead to here: it was away for too long, or ends with what was never
    /// agreed.
    fn show_state(&mut self, to: u64) {
        if self.state.as_ref().is_none_or(|state| state.node_of(ReplicaId(to)).is_none()) {
            return;
        }
        if self.is_guarded() && self.raw.raft.prs().get(to).is_some() {
            self.wake();
            if !self.provide_sealed(to) {
                return;
            }
        } else if self.provided.is_none() {
            // What is offered is withdrawn by ticks.
            self.wake();
            self.provide();
        }
        let (Some(offer), Some(node)) = (self.provided.as_ref().map(|it| it.offer.clone()), self.node_of(to)) else {
            return;
        };
        let (line, term, from) = (self.line(), self.raw.raft.term, self.id.0);
        let message = RaftMessage {
            kind: letter::SNAPSHOT,
            to,
            from,
            term,
            snapshot: Some(Box::new(offer)),
            context: self.told_as(),
            ..RaftMessage::default()
        };
        self.send(node, CellMessage::Raft { line, message });
    }

    /// A member shows a state of which this replica is no member: it is true once it says so itself.
    pub(super) fn is_shown_out(&self, state: &State) -> bool {
        has_left(state, self.id.0) && self.state.as_ref().is_some_and(|own| own.applied() < state.applied())
    }

    /// Those that an entry removed hear that it is committed. Where nothing of the cell was held, nobody is left to hear it, and whoever
    /// rejoins there would take himself for the one who left.
    pub(super) fn dismiss(&mut self, before: &[(u64, u64)]) {
        if !self.is_leader() {
            return;
        }
        for (id, matched) in before {
            let log = &self.raw.raft.raft_log;
            if self.raw.raft.prs().get(*id).is_some() || self.wiped.has(ReplicaId(*id)) {
                continue;
            }
            let Ok(log_term) = log.term(*matched) else { continue };
            self.tell_what_was_agreed(*id, *matched, log_term);
        }
    }

    /// How far each peer's log is known to match.
    pub(super) fn matched(&self) -> Vec<(u64, u64)> {
        let mut matched: Vec<_> = self.raw.raft.prs().iter().map(|(id, peer)| (*id, peer.matched)).collect();
        matched.retain(|(id, _)| *id != self.id.0);
        matched.sort_unstable();
        matched
    }

    /// Ends for good once the cell has agreed that it left, and raft's group goes on without it: nobody will ask it for
    /// anything that was not asked already.
    pub(super) fn end_if_it_left(&mut self) {
        if self.has_applied_own_removal() {
            self.leave_if_confirmed(None, None);
        }
    }

    pub(super) fn has_applied_own_removal(&self) -> bool {
        let is_out = |state: &State| has_left(state, self.id.0) && state.node_of(self.id) == Some(self.me);
        self.state.as_ref().is_some_and(is_out) && self.raw.raft.prs().get(self.id.0).is_none()
    }

    /// Entries that it does not know to be agreed may be the last copy of some that were.
    pub(super) fn end_if_empty(&mut self) {
        if self.state.is_some() && self.raw.raft.raft_log.last_index() == Description::GENESIS {
            self.end();
        }
    }

    /// Index and term of the last entry that it knows to be agreed.
    pub fn last_agreed(&self) -> Option<(u64, u64)> {
        let log = &self.raw.raft.raft_log;
        Some((log.committed, log.term(log.committed).ok()?))
    }

    /// Nobody needs this replica any more.
    pub fn end(&mut self) {
        self.describe();
        self.stop(Code::NotFound, "it was removed from its cell".to_owned());
        self.outbox.push(Output::Left);
    }
}

/// Whether a replica was a member, and is none any more. Ids are given once, so this stays true.
fn has_left(state: &State, replica: u64) -> bool {
    let replica = ReplicaId(replica);
    state.node_of(replica).is_some() && state.members().all(|member| member.replica != replica)
}
