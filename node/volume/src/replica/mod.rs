//! One replica of a group, as a deterministic state machine: replication, fencing, leases and membership.
//!
//! It has no clock, randomness or I/O of its own. After a batch of inputs the driver calls [`Replica::advance`], and
//! handles every returned [`Event`] before the next input.
pub(crate) mod command;
pub(crate) mod control;
mod retention;
pub(crate) mod timeline;
pub(crate) mod trash;
pub(crate) mod version;
pub(crate) mod disk;
pub(crate) mod message;
mod proposals;
mod writer;
mod silence;
mod progress;
mod room;
mod membership;
mod joining;
pub(crate) mod integrity;
mod motion;
mod approvals;
pub(crate) mod vault;
mod digests;
mod cuts;
pub(crate) mod standing;
pub(crate) mod memory;
mod sample;
#[cfg(test)]
mod simulation;

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    io,
    time::Duration,
};

use minicbor::{Decode, Encode};
use raft::{
    RaftState, RawNode, SnapshotStatus, StateRole,
    eraftpb::{ConfState, Entry, Message, MessageType},
};

use self::{
    command::Plan,
    control::{Control, Lease},
    disk::{Applied, CHANGE, Disk, Log},
    message::{Body, Envelope, Position, RaftMessage, Report, Room, Shortage},
    proposals::{Outbox, Request},
    silence::Support,
    standing::Standing,
    writer::Claim,
};
use crate::{Guard, MEMBERS_MAX, Node, Notice, Result, codec::corrupt};

/// Whether the simulation has planted this bug.
macro_rules! planted {
    ($bug:ident) => {{
        #[cfg(test)]
        let is_planted = crate::replica::simulation::Bug::$bug.is_planted();
        #[cfg(not(test))]
        let is_planted = false;
        is_planted
    }};
}
use planted;

pub(crate) const TICK: Duration = Duration::from_millis(250);
const HEARTBEAT_TICKS: usize = 4;
const ELECTION_TICKS: usize = 10;
/// Between the election timeouts of two voters.
const SLOT_TICKS: usize = 2;
const VAULT_TICKS: usize = 240;
/// A peer that is silent for longer counts as unreachable.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// What a replica knows apart from its log.
#[derive(Clone, Debug, Encode, Decode)]
pub(crate) struct Identity {
    #[n(0)]
    pub node: Node,
    /// The Raft id. A replica that loses its state takes a new one.
    #[n(1)]
    pub id: u64,
    /// This founder has never had a replica.
    #[n(2)]
    pub may_found: bool,
    /// The newest plan that the daemon has sent.
    #[n(3)]
    pub plan: Plan,
    #[n(4)]
    pub guard: Option<Guard>,
    #[n(5)]
    pub standing: Option<Standing>,
}

#[derive(Debug)]
pub(crate) enum Event {
    /// The writer may serve until this time. The first one completes an attach.
    Leased {
        stream: u64,
        until: Duration,
    },
    /// The stream's batches up to `sequence` are durable on a quorum and applied here.
    Committed {
        stream: u64,
        sequence: u64,
    },
    /// The stream was fenced, or its epoch refused.
    Closed {
        stream: u64,
    },
    Done {
        request: u64,
        result: Result<u64>,
    },
    /// The log cannot bring this replica up to date. It needs an image from that leader or one of its followers.
    Fetch(Node),
    /// The replica must be opened again from its disk.
    Reopen,
    /// The group no longer needs this replica's data.
    Removed,
    /// To be stored in the identity.
    Standing(Standing),
    Notice(Notice),
}

struct Peer {
    id: u64,
    heard: Duration,
    position: Option<Position>,
    supports: u64,
    shortage: Option<Shortage>,
    room: Option<Room>,
    /// See [`Replica::last_support`].
    supported: Option<(u64, Duration)>,
}

#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub(crate) struct Replica<D: Disk> {
    me: Identity,
    /// The newest log version that it announces.
    supports: u64,
    /// The driver sets it, and peers learn it from each message.
    pub shortage: Option<Shortage>,
    /// The driver sets it, and peers learn it from each message.
    pub room: Option<Room>,
    ledger: room::Ledger,
    /// Unix milliseconds. The driver sets it. It stamps entries, and dates orders and snapshots.
    pub wall_clock: fn() -> u64,
    /// The trees that have been in the trash for long enough. The driver sets it.
    pub expired_trees: Vec<u64>,
    /// The vault may have changed. The driver resets it.
    pub has_reviewed_vault: bool,
    vault: vault::Vault,
    approvals: approvals::Approvals,
    digests: digests::Digests,
    cuts: cuts::Cuts,
    /// The last copy of each node that the daemon was given a proof against.
    accused: BTreeMap<Node, u64>,
    has_diverged: bool,
    /// A peer's log has version 4.
    knows_guarded: bool,
    /// The peers that have confirmed this replica's removal under its current plan.
    dismissals: BTreeSet<Node>,
    /// When a quorum was last in step.
    quorate_at: Duration,
    control: Control,
    node: RawNode<Log<D>>,
    now: Duration,
    ticks: usize,
    peers: BTreeMap<Node, Peer>,
    /// Members according to a peer, which this replica's own state may not show yet.
    introduced: BTreeSet<Node>,
    /// The latest report, and when it was made or received.
    report: Option<(Report, Duration)>,
    /// The commit index at the last two heartbeats. A member that has the older one is keeping up.
    marks: [u64; 2],
    leading_since: Option<Duration>,
    /// On the leader: the members that are not in step.
    lagging: BTreeMap<u64, progress::Lag>,
    /// The followers that the leader last named as able to seed this replica.
    sources: Vec<Node>,
    /// The end of the log when the replica was opened.
    inherited: u64,
    claim: Option<Claim>,
    /// A lease, and the time from which it is known that it cannot be renewed.
    lapsing: Option<(Lease, Duration)>,
    support: Support,
    outboxes: BTreeMap<u64, Outbox>,
    requests: BTreeMap<u64, Request>,
    /// The term, leader and log version for which pending proposals were sent.
    route: (u64, u64, u64),
    /// Something other than file data has changed, so the plan and the members need a look.
    review: bool,
    /// Its log holds a new genesis or its copy is doubted, and it awaits reopening.
    halted: bool,
    failure: Option<io::Error>,
    outgoing: Vec<(Node, Body)>,
    events: Vec<Event>,
}

impl<D: Disk> Replica<D> {
    /// Starts from the last checkpoint, `control`, and replays the committed entries after it.
    pub(crate) fn open(me: Identity, mut disk: D, mut control: Control, now: Duration) -> io::Result<Self> {
        if disk.term(control.applied) != Some(control.term) {
            return Err(corrupt(format!("the log does not reach the checkpoint at index {}", control.applied)));
        }
        joining::found(&me, &mut disk)?;
        disk.changed(&control);
        let mut hard_state = disk.hard_state();
        hard_state.commit = hard_state.commit.max(control.applied);
        for index in control.applied + 1..=hard_state.commit {
            let entry = disk.entry(index)?;
            disk::apply(&mut disk, &mut control, &entry)?;
        }
        let learners = control.members.iter().filter(|(_, member)| !member.voter).map(|(id, _)| *id);
        let initial = RaftState { hard_state, conf_state: ConfState::from((control.voters(), learners)) };
        let config = raft::Config {
            id: me.id,
            applied: control.applied,
            heartbeat_tick: HEARTBEAT_TICKS,
            election_tick: ELECTION_TICKS,
            max_election_tick: ELECTION_TICKS + SLOT_TICKS * (MEMBERS_MAX + 1),
            check_quorum: true,
            pre_vote: true,
            skip_bcast_commit: true,
            max_size_per_msg: 256 << 10,
            max_inflight_msgs: 32,
            max_uncommitted_size: 32 << 20,
            max_committed_size_per_ready: 4 << 20,
            ..raft::Config::default()
        };
        let log = Log { disk, initial, failure: Cell::new(None) };
        let node =
            RawNode::new(&config, log, &slog::Logger::root(slog::Discard, slog::o!())).map_err(io::Error::other)?;
        let mut replica = Self {
            supports: me.supports(),
            me,
            expired_trees: Vec::new(),
            has_reviewed_vault: false,
            vault: vault::Vault::default(),
            approvals: approvals::Approvals::default(),
            digests: digests::Digests::default(),
            cuts: cuts::Cuts::default(),
            accused: BTreeMap::new(),
            has_diverged: false,
            knows_guarded: false,
            dismissals: BTreeSet::new(),
            quorate_at: now,
            shortage: None,
            room: None,
            ledger: room::Ledger::default(),
            wall_clock: || 0,
            leading_since: None,
            lagging: BTreeMap::new(),
            sources: Vec::new(),
            inherited: node.raft.raft_log.last_index(),
            marks: [control.applied; 2],
            control,
            node,
            now,
            ticks: 0,
            peers: BTreeMap::new(),
            introduced: BTreeSet::new(),
            report: None,
            claim: None,
            lapsing: None,
            support: Support::new(now),
            outboxes: BTreeMap::new(),
            requests: BTreeMap::new(),
            route: (0, 0, 0),
            review: true,
            halted: false,
            failure: None,
            outgoing: Vec::new(),
            events: Vec::new(),
        };
        replica.note_digest();
        Ok(replica)
    }

    /// Takes a newer plan of the same recovery epoch. For a new epoch, open the replica again.
    pub(crate) fn configure(&mut self, plan: Plan, guard: Option<Guard>) {
        assert_eq!(plan.recovery, self.me.plan.recovery, "a recovery epoch starts with a fresh replica");
        self.dismissals.retain(|_| plan.is_like(&self.me.plan));
        let was_guarded = self.me.guard.is_some();
        (self.me.plan, self.me.guard) = (plan, guard);
        self.supports = self.me.supports();
        if !was_guarded {
            self.review_vault(false);
        }
        self.reconsider();
        self.review = true;
    }

    pub(crate) fn tick(&mut self, now: Duration) {
        self.now = now;
        self.greet();
        self.ticks += 1;
        if self.ticks.is_multiple_of(VAULT_TICKS) {
            self.review_vault(false);
        }
        if self.is_dormant() {
            self.recover();
        }
        if self.is_sidelined() {
            return;
        }
        if self.is_quorate() {
            self.quorate_at = now;
        }
        let (voters, place) = (self.control.voters().count(), self.control.voters().position(|id| id == self.me.id));
        let raft = &mut self.node.raft;
        // Replaces Raft's random timeout. Voters take turns, so that they rarely split the vote.
        let slot = (place.unwrap_or(0) + (raft.term % 1024) as usize) % voters;
        raft.set_randomized_election_timeout(ELECTION_TICKS + 1 + SLOT_TICKS * slot);
        raft.tick();
        // After a start there may be no leader to wait for. If there is one, pre-vote leaves it undisturbed.
        if place == Some(0)
            && raft.leader_id == 0
            && raft.term == raft.store().initial.hard_state.term
            && self.ticks < ELECTION_TICKS
        {
            let _ = self.node.campaign();
        }
        if self.ticks.is_multiple_of(HEARTBEAT_TICKS) {
            self.marks = [self.marks[1], self.control.applied];
            self.review = true;
            self.close_abandoned();
            self.forget_polls();
            self.repeat_measures();
        }
        self.tick_claim();
        self.tick_digests();
    }

    /// `sender` is authenticated. Whether it belongs to the group is checked here.
    pub(crate) fn receive(&mut self, now: Duration, sender: Node, envelope: Envelope) {
        self.now = now;
        let Envelope { recovery, lineage, from, body, supports, shortage, silence, room } = envelope;
        let is_foreign = !self.is_dormant()
            && (lineage.is_some_and(|lineage| lineage != self.control.lineage)
                || self.control.node_of(from).is_some_and(|node| node != sender));
        if self.halted || recovery != self.me.plan.recovery || is_foreign || from == 0 || from == self.me.id {
            return;
        }
        if let Body::Hello(position) = body {
            self.answer_hello(sender, position);
        }
        if !self.trusts(sender) {
            return;
        }
        let position = if let Body::Hello(position) = body { Some(position) } else { None };
        let supports = supports.unwrap_or(version::FIRST);
        let supported = silence.map(|(term, age)| (term, now.saturating_sub(age)));
        let peer = Peer { id: from, heard: now, position, supports, shortage, room, supported };
        let before = self.peers.insert(sender, peer);
        self.review |= before.is_none_or(|peer| peer.id != from);
        match body {
            Body::Raft(message, report) | Body::Raised(message, report) if message.to == self.me.id => {
                self.step(sender, from, message, report);
            }
            Body::Propose(command) if self.control.members.contains_key(&from) => {
                self.accept_forwarded(from, command.0);
            }
            Body::Claim(epoch) => self.yield_to(sender, from, epoch),
            Body::Members(nodes) if nodes.len() <= MEMBERS_MAX => self.introduced = nodes,
            Body::Removed { revision, applied } => self.consider_removal(sender, revision, applied),
            Body::Note(note) => self.take_note(sender, *note),
            Body::Hello(_) | Body::Raft(..) | Body::Raised(..) | Body::Propose(_) | Body::Members(_) => {}
        }
    }

    fn step(&mut self, sender: Node, from: u64, message: RaftMessage, report: Option<Report>) {
        if let Some(report) = &report {
            self.sources = report.sources.iter().flatten().copied().take(MEMBERS_MAX).collect();
        }
        if self.is_sidelined() {
            self.events.extend(report.map(|_| Event::Fetch(sender)));
            return;
        }
        let (raft, log) = (&self.node.raft, &self.node.raft.raft_log);
        let receiver = bocage_raft::Receiver::new(self.me.id, raft.term, log.last_index(), raft.leader_id);
        let Some(mut message) = message.admit(from, receiver) else { return };
        if message.msg_type == MessageType::MsgSnapshot {
            if message.index > log.committed && !log.match_term(message.index, message.log_term) {
                self.events.push(Event::Fetch(sender));
                return;
            }
            message.msg_type = MessageType::MsgAppend;
        }
        if message.msg_type == MessageType::MsgHeartbeat && message.term >= raft.term {
            if message.commit > log.last_index() {
                return self.miss_entries(message.term);
            }
            self.report = report.map(|report| (report, self.now));
            self.support.note(message.term, self.now);
            if self.control.members.contains_key(&from) {
                self.introduced.clear();
            }
        }
        self.review |= self.is_leader() && !self.is_in_step(from);
        let _ = self.node.step(message);
    }

    /// Persists, sends and applies all that is ready. After an error the replica must be dropped.
    pub(crate) fn advance(&mut self, now: Duration, send: &mut impl FnMut(Node, Envelope)) -> io::Result<Vec<Event>> {
        self.now = now;
        loop {
            if let Some(error) = self.failure.take().or_else(|| self.node.store().failure.take()) {
                return Err(error);
            }
            if !self.is_sidelined() {
                self.track_proposals();
                self.pursue_claim();
                self.send_proposals();
                self.review_members();
            }
            if self.is_sidelined() || !self.node.has_ready() {
                self.post(Vec::new(), send);
                return Ok(std::mem::take(&mut self.events));
            }
            self.handle_ready(send)?;
        }
    }

    fn handle_ready(&mut self, send: &mut impl FnMut(Node, Envelope)) -> io::Result<()> {
        let mut ready = self.node.ready();
        let (committed, reads) = (ready.take_committed_entries(), ready.take_read_states());
        let (mut before, mut after) = (ready.take_messages(), ready.take_persisted_messages());
        let state = self.node.raft.hard_state();
        // A leader sends while it syncs, unless its term is not durable yet.
        if state.term != self.disk().hard_state().term {
            after.append(&mut before);
        }
        self.post(before, send);
        // A restart must not take the replica back to an earlier membership.
        if ready.must_sync() || committed.iter().any(|entry| entry.entry_type == CHANGE) {
            self.disk_mut().append(ready.entries(), &state)?;
        }
        let number = ready.number();
        self.node.advance_append_async(ready);
        self.node.on_persist_ready(number);
        self.post(after, send);
        self.apply(&committed)?;
        for read in reads {
            self.extend_lease(&read.request_ctx);
        }
        Ok(())
    }

    fn apply(&mut self, entries: &[Entry]) -> io::Result<()> {
        let mut announce = false;
        for entry in entries {
            let applied = disk::apply(&mut self.node.mut_store().disk, &mut self.control, entry)?;
            if let Applied::Change(change) = applied {
                self.reconfigure(change)?;
                self.support.members_changed = self.now;
            }
            self.note_digest();
            if !matches!(applied, Applied::Write(_)) {
                self.review = true;
                self.review_vault(true);
                self.note_cut();
            }
            // No follower is waiting for the leader's own writes, so their commit travels with the next message.
            announce |= !matches!(applied, Applied::Write(stream) if self.outboxes.contains_key(&stream));
        }
        self.node.advance_apply_to(self.control.applied);
        if announce && self.is_leader() {
            self.node.raft.bcast_append();
        }
        Ok(())
    }

    fn post(&mut self, messages: Vec<Message>, send: &mut impl FnMut(Node, Envelope)) {
        for message in messages {
            if message.msg_type == MessageType::MsgSnapshot {
                // Keeps the leader probing until the follower has fetched an image.
                self.node.report_snapshot(message.to, SnapshotStatus::Failure);
            }
            let report = (message.msg_type == MessageType::MsgHeartbeat).then(|| self.make_report());
            let is_raised = self.control.version() > version::FIRST
                || message.entries.iter().any(|entry| version::raised_by(entry).is_some());
            let body = if is_raised { Body::Raised } else { Body::Raft };
            self.send(message.to, body(RaftMessage::of(message), report));
        }
        let lineage = (!self.is_dormant()).then_some(self.control.lineage);
        let (term, supported) = self.last_support();
        let silence = lineage.map(|_| (term, self.now.saturating_sub(supported)));
        for (node, body) in self.outgoing.drain(..) {
            send(
                node,
                Envelope {
                    recovery: self.me.plan.recovery,
                    lineage,
                    from: self.me.id,
                    body,
                    supports: Some(self.supports),
                    shortage: self.shortage,
                    silence,
                    room: self.room,
                },
            );
        }
    }

    fn send(&mut self, to: u64, body: Body) {
        let heard = || self.peers.iter().find(|(_, peer)| peer.id == to).map(|(node, _)| *node);
        if let Some(node) = self.control.node_of(to).or_else(heard) {
            self.outgoing.push((node, body));
        }
    }

    /// It has no state of the current recovery epoch, and takes no part in Raft.
    pub(crate) fn is_dormant(&self) -> bool {
        self.control.applied == 0 || self.control.recovery != self.me.plan.recovery
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    /// It leads, and has applied everything that earlier leaders committed.
    fn is_established(&self) -> bool {
        self.is_leader() && self.control.term == self.node.raft.term
    }

    pub(crate) fn leader(&self) -> Option<Node> {
        self.control.node_of(self.node.raft.leader_id)
    }

    pub(crate) fn control(&self) -> &Control {
        &self.control
    }

    pub(crate) fn disk(&self) -> &D {
        &self.node.store().disk
    }

    pub(crate) fn disk_and_control(&mut self) -> (&mut D, &Control) {
        (&mut self.node.mut_store().disk, &self.control)
    }

    pub(crate) fn disk_mut(&mut self) -> &mut D {
        &mut self.node.mut_store().disk
    }
}
