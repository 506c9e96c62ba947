//! What a replica of a guarded cell does so that one lying voter cannot replace or delete its state. None of it is on
//! the commit path.
//!
//! Voters send each other signed digests of their logs (`comparing`), and seal snapshots together (`checkpoints`). A
//! voter on the losing side of a conflict sets its state aside and takes the other (`adopting`). One that has lost
//! entries admits it (`rollback`), and one that is told to leave asks two operators first (`leaving`).
//! So does one that is told of a leap in time (`stamps`).

mod note;
mod trail;
mod comparing;
mod checkpoints;
mod proving;
mod adopting;
mod replaced;
mod rollback;
mod leaving;
mod stamps;

use std::{collections::BTreeMap, time::Duration};

use bocage_base::{
    codec::{self, Blob},
    id::{ContentHash, NodeId, OperatorId, ReplicaId},
    random::Seed,
    time::{Instant, Now},
};
use bocage_membership::identity::{Certified, NodeCertificate, Signed};
use bocage_store::store::SnapshotMeta;
use raft::eraftpb::Entry;

use self::{adopting::Adoption, checkpoints::Checkpoints, comparing::Peer, leaving::Leaving, trail::Trail};
use super::{Replica, letter};
use crate::cell::{
    Command, HostAction, HostReport, Member, Message, RaftMessage, State, header::Header, integrity::Named,
    state::ANCHOR_KEY,
};

pub(in crate::cell) use note::Note;
pub(super) use rollback::Reminders;

/// How often a voter attests while there are writes, and repeats what has had no effect.
const ROUND: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Audit {
    /// Random for each time that the replica is loaded or gets a snapshot.
    run: u64,
    /// The `run` in which the copy on disk began, or 0 for a founder's.
    copy: u64,
    /// `None` unless the cell is guarded.
    trail: Option<Trail>,
    /// The newest entry that is worth a signature. Renewals and reports are not, so that an idle app sends none.
    due: u64,
    /// The newest index that was attested.
    attested: u64,
    next_round: Instant,
    /// The other voters.
    peers: BTreeMap<ReplicaId, Peer>,
    checkpoints: Checkpoints,
    /// Encoded proofs that the cell has not committed yet.
    proofs: Vec<(Named, Blob)>,
    adoption: Adoption,
    replaced: Option<replaced::Replaced>,
    /// Where the log ended when `run` began.
    opened_at: u64,
    /// It has acknowledged entries up to here, and lost them.
    lost: u64,
    leaps: stamps::Leaps,
    has_voted: bool,
    leaving: Option<Leaving>,
    /// A snapshot of the state that it has just given up.
    aside: Option<Blob>,
}

impl Audit {
    pub(super) fn new(seed: Seed, now: Now) -> Self {
        Self { run: seed.split_for("run", &now.wall.0.to_be_bytes()).rng().below(u64::MAX), ..Self::default() }
    }

    /// Whether the replica must stay awake.
    pub(super) fn is_busy(&self) -> bool {
        !self.proofs.is_empty()
            || self.leaving.is_some()
            || (self.trail.is_some() && (self.adoption.is_busy() || self.replaced.is_some()))
            || self.peers.values().any(|peer| peer.rival.is_some())
    }
}

/// Binds a state's digest to the term and membership that come with it in a snapshot.
pub(super) fn root(state: &State, meta: &SnapshotMeta) -> ContentHash {
    ContentHash::of(&[&state.digest()[..], &codec::encode(meta)].concat())
}

fn certified_operator(node: NodeId, certificate: &Signed<NodeCertificate>) -> Option<OperatorId> {
    certificate.envelope().check().ok()?;
    Certified::read(certificate.clone()).ok().filter(|it| it.certificate.node == node).map(|it| it.operator)
}

impl Replica {
    /// Continues from the snapshot that holds the present state.
    pub(super) fn audit_from(&mut self, meta: &SnapshotMeta, snapshot: &Blob) {
        let Some(state) = &self.state else { return };
        let header = Header::of(snapshot);
        let history = header.as_ref().map_or_else(|| root(state, meta), |it| it.history);
        self.audit = Audit {
            run: self.audit.run,
            copy: header.map_or(0, |it| it.copy),
            trail: state.anchor().map(|anchor| Trail::new(anchor, meta.index, history)),
            proofs: std::mem::take(&mut self.audit.proofs),
            opened_at: self.raw.raft.raft_log.last_index(),
            lost: self.audit.lost,
            has_voted: meta.voters.contains(&self.id.0) || meta.voters_outgoing.contains(&self.id.0),
            aside: self.audit.aside.take(),
            adoption: self.audit.adoption.outlasting(),
            replaced: self.audit.replaced.take().filter(|it| state.anchor().map(trail::epoch) == Some(it.point.epoch)),
            ..Audit::default()
        };
        self.hold(meta, snapshot);
    }

    /// As [`Self::audit_from`], for a peer's snapshot. Returns it as this replica stores it.
    pub(super) fn audit_new_copy(&mut self, meta: &SnapshotMeta, snapshot: &Blob) -> Blob {
        let (header, state) = Header::split(snapshot).expect("the snapshot was decoded");
        self.audit.run = self.audit.run.wrapping_add(1);
        let header = Header { copy: self.audit.run, set_aside: None, ..header.unwrap_or_default() };
        let own = if self.has_headers() { header.before(state) } else { state.into() };
        self.audit_from(meta, &own);
        self.audit.due = meta.index;
        own
    }

    /// A build of older rules could not read them.
    fn has_headers(&self) -> bool {
        self.state.as_ref().is_some_and(|it| it.rules() >= crate::cell::state::RULES_OF_INTEGRITY)
    }

    /// The present state as a snapshot without a seal.
    pub(super) fn unsealed(&self, state: &State) -> Blob {
        let history = self.audit.trail.as_ref().map(Trail::history).unwrap_or_default();
        let header = Header { history, copy: self.audit.copy, ..Header::default() };
        if self.has_headers() { header.before(&state.encode()) } else { state.encode() }
    }

    pub(super) const fn is_guarded(&self) -> bool {
        self.audit.trail.is_some()
    }

    pub(super) fn audit_command(&mut self, index: u64, command: &Command) {
        if matches!(command, Command::Tenant { .. } | Command::Data(_) | Command::Group(_) | Command::Repair(_)) {
            self.audit.due = index;
        }
    }

    /// Follows an entry that was just applied.
    pub(super) fn audit_entry(&mut self, entry: &Entry) {
        let Some(state) = &self.state else { return };
        if let Some(trail) = self.audit.trail.as_mut().filter(|it| Some(it.anchor) == state.anchor()) {
            trail.push(entry);
        } else {
            self.audit.trail = state.anchor().map(|it| Trail::new(it, entry.index, root(state, &self.meta_now())));
            self.audit.peers.clear();
        }
        self.audit.has_voted = self.audit.has_voted || self.votes();
        if self.is_guarded() && state.checkpoint() == entry.index {
            self.reach_checkpoint();
        }
    }

    pub(super) fn tick_audit(&mut self) {
        self.tick_leaving();
        if !self.is_guarded() || self.stopped.is_some() || self.now.instant < self.audit.next_round {
            return;
        }
        self.audit.next_round = self.now.instant + ROUND;
        let others = self.other_voters();
        self.audit.peers.retain(|id, _| others.iter().any(|(other, _)| other == id));
        self.compare_pending();
        self.attest();
        self.tick_checkpoint();
        self.submit_proofs();
        self.tick_adoption();
        self.show_replaced();
        if let Some(anchor) = self.state.as_ref().filter(|it| it.awaits_anchor(self.id)).and_then(State::anchor) {
            self.annotate(ANCHOR_KEY, anchor.0[..].into());
        }
    }

    pub(super) fn receive_note(&mut self, from: NodeId, line: u64, message: &RaftMessage) {
        let Some(state) = self.state.as_ref().filter(|it| it.line() == line && message.to == self.id.0) else { return };
        let Ok(note) = Note::read(message) else { return };
        let sender = (ReplicaId(message.from), from);
        let is_known = state.node_of(sender.0) == Some(from);
        let is_voter = self.is_guarded() && self.other_voters().contains(&sender);
        if is_voter {
            self.audit.leaps.heard(sender.0);
        }
        match note {
            Note::AmIRemoved if is_known => self.answer_on_removal(sender),
            Note::Removal { is_removed, anchor, certificate } => {
                self.hear_on_removal(from, is_removed, anchor, &certificate);
            }
            Note::Short(last) if is_known => self.hear_of_short_log(sender, last),
            Note::Attest { attested, asks } if is_voter => self.hear_attestation(sender, attested, asks),
            Note::Vouch { voucher, asks } if is_voter => self.hear_voucher(sender, voucher, asks),
            Note::Backing(attested) if is_voter => {
                self.compare_replaced(sender, &attested);
                self.hear_backing(attested);
            }
            Note::Proof(proof) if is_voter => self.take_proof(proof),
            Note::Reminder(attested) if is_voter => self.hear_reminder(&attested),
            Note::Want { applied } if is_voter => self.hear_want(sender, applied),
            Note::Offer if is_voter => self.hear_offer(sender, message),
            _ => {}
        }
    }

    /// Whether a Raft message is dropped for what is known of its sender, or of this replica's own log.
    pub(super) fn shuns(&self, from: NodeId, message: &RaftMessage) -> bool {
        let wants_vote = letter::asks_for_vote(message);
        if self.is_split_from(ReplicaId(message.from))
            || (wants_vote && self.abstains() && message.index < self.audit.lost)
        {
            return true;
        }
        if !self.has_forked(from) {
            return false;
        }
        // It may still lead when the others cannot do without it.
        let mut others = self.other_voters();
        others.retain(|(_, node)| *node != from);
        let is_dispensable = others.len() + usize::from(self.votes()) >= 2
            && others.iter().all(|(_, node)| self.missing.is_linked(*node));
        // Its vote counts no more than its candidacy, because it could elect both others in one term.
        let votes = letter::answers_for_vote(message) && !crate::cell::data::DataBug::ForkersVote.is_planted();
        (is_dispensable && (wants_vote || votes || letter::is_of_a_leader(message)))
            || others.iter().any(|(id, _)| self.is_split_from(*id))
    }

    fn voters(&self) -> impl Iterator<Item = &Member> {
        self.state.iter().flat_map(State::members).filter(|member| member.votes)
    }

    fn votes(&self) -> bool {
        self.voters().any(|voter| voter.replica == self.id)
    }

    fn other_voters(&self) -> Vec<(ReplicaId, NodeId)> {
        self.voters().filter(|voter| voter.node != self.me).map(|voter| (voter.replica, voter.node)).collect()
    }

    fn operator_of_member(&self, node: NodeId) -> Option<OperatorId> {
        self.state.as_ref()?.members().find(|it| it.node == node).map(|it| it.operator)
    }

    /// A node's operator, if that is a member of this cell or of the mesh. The certificate may have expired since.
    fn operator_of(&self, node: NodeId, certificate: &Signed<NodeCertificate>) -> Option<OperatorId> {
        self.operator_of_member(node)
            .or_else(|| certified_operator(node, certificate).filter(|it| self.missing.counts(*it)))
    }

    fn note(&mut self, (replica, node): (ReplicaId, NodeId), note: &Note) {
        self.send(node, Message::Raft { line: self.line(), message: note.addressed(self.id, replica) });
    }

    fn annotate(&mut self, key: &str, value: Blob) {
        self.report(HostAction::Annotate { key: key.into(), expected: 0, value });
    }

    fn report(&mut self, action: HostAction) {
        let Some(leader) = self.leader() else { return };
        let report = HostReport { cell: self.cell, line: self.line(), action };
        self.tell_leader(leader, Command::Report(self.identity.seal(&report)));
    }
}
