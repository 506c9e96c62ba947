//! Ends a conflict: one voter sets its state aside and takes its rival's. The side that a quorum seals wins. If the
//! third of three voters has provably signed both sides, the longer one wins.

use std::{cmp::Reverse, collections::BTreeSet, time::Duration};

use bocage_base::{
    codec::Blob,
    id::{ContentHash, NodeId, ReplicaId},
    time::Instant,
};
use bocage_store::store::StoreOp;
use raft::eraftpb::HardState;

use super::{Note, Replica, letter, root};
use crate::cell::{
    Message, Output, RaftMessage, SnapshotOffer, State, data::DataBug, header::Header, history::Incident,
};

/// The time for a proof to arrive. Each voter waits this much longer than the one before, so that two do not swap.
const TURN: Duration = Duration::from_secs(3);
/// How often a rival is asked for its state.
const WANT_EVERY: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Adoption {
    next_want: Instant,
    /// Voters that have asked for the next sealed snapshot.
    wanting: BTreeSet<(ReplicaId, NodeId)>,
    /// At most one for each rival.
    fetching: Vec<((ReplicaId, NodeId), SnapshotOffer)>,
    /// The event that tells the tenant, until it is in the timeline.
    untold: Option<Incident>,
}

impl Adoption {
    /// What stays when another snapshot replaces the state. An adopter is often far enough behind to need one.
    pub(super) fn outlasting(&mut self) -> Self {
        Self { untold: self.untold.take(), ..Self::default() }
    }

    pub(super) const fn is_busy(&self) -> bool {
        self.untold.is_some()
    }
}

impl Replica {
    pub(super) fn tick_adoption(&mut self) {
        let Some(state) = &self.state else { return };
        self.audit.adoption.untold.take_if(|it| state.is_erased() || state.has_recorded(it));
        if let Some(incident) = &self.audit.adoption.untold {
            self.report(incident.report());
        }
        let now = self.now.instant;
        let wait: Duration = self.voters().filter(|it| it.replica >= self.id).map(|_| TURN).sum();
        if now >= self.audit.adoption.next_want {
            for (rival, ..) in self.rivals().into_iter().filter(|(.., since)| now.since(*since) >= wait) {
                self.audit.adoption.next_want = now + WANT_EVERY;
                self.note(rival, &Note::Want { applied: self.audited_index() });
            }
        }
    }

    /// Whether the only voter besides this one and `other` has provably forked the log.
    fn was_forked_from(&self, other: NodeId) -> bool {
        let voters = self.other_voters();
        voters.len() == 2 && voters.iter().all(|(_, node)| self.has_forked(*node) == (*node != other))
    }

    fn outranks(&self, other: ReplicaId, applied: u64) -> bool {
        (self.audited_index(), Reverse(self.id)) > (applied, Reverse(other))
    }

    pub(super) fn hear_want(&mut self, from: (ReplicaId, NodeId), applied: u64) {
        self.wake();
        if !self.was_forked_from(from.1) {
            self.audit.adoption.wanting.insert(from);
            self.request_checkpoint();
        } else if self.outranks(from.0, applied) {
            self.provide();
            self.send_offer(from);
        }
    }

    pub(super) fn offer_to_rivals(&mut self) {
        for rival in std::mem::take(&mut self.audit.adoption.wanting) {
            if self.provide_sealed(rival.0.0) {
                self.send_offer(rival);
            }
        }
    }

    fn send_offer(&mut self, to: (ReplicaId, NodeId)) {
        if let Some(provided) = &self.provided {
            let snapshot = Some(Box::new(provided.offer.clone()));
            let message = RaftMessage { snapshot, ..Note::Offer.addressed(self.id, to.0) };
            self.send(to.1, Message::Raft { line: self.line(), message });
        }
    }

    pub(super) fn hear_offer(&mut self, from: (ReplicaId, NodeId), message: &RaftMessage) {
        let Some(offer) = message.snapshot.as_deref().cloned() else { return };
        let is_fetching = self.audit.adoption.fetching.iter().any(|(rival, _)| *rival == from);
        if self.conflicts().contains(&from.1) && !is_fetching && self.may_fetch(&offer) {
            self.outbox.push(Output::Fetch { from: from.1, content: offer.content, size_bytes: offer.size_bytes });
            // Another request would withdraw this offer.
            self.audit.adoption.next_want = self.now.instant + WANT_EVERY + offer.fetch_time();
            self.audit.adoption.fetching.push((from, offer));
        }
    }

    pub(in crate::cell::replica) fn fetched_from_rival(&mut self, content: ContentHash, bytes: Option<&Blob>) {
        let fetched = self.audit.adoption.fetching.extract_if(.., |(_, offer)| offer.content == content).last();
        let Some(((from, offer), bytes)) = fetched.zip(bytes) else { return };
        let Some(mut state) = self.read_offered(&offer, bytes) else { return };
        if letter::check_meta(&offer.meta, self.id.0).is_ok() && self.yields(from, &offer, &mut state, bytes) {
            self.adopt(from.0, offer, state, bytes);
        }
    }

    fn yields(&self, to: (ReplicaId, NodeId), offer: &SnapshotOffer, state: &mut State, bytes: &[u8]) -> bool {
        let (Some(trail), Some(header), meta) = (&self.audit.trail, Header::of(bytes), &offer.meta) else {
            return false;
        };
        if !self.conflicts().contains(&to.1) {
            return false;
        }
        if self.was_forked_from(to.1) {
            return state.anchor() == Some(trail.anchor) && !self.outranks(to.0, meta.index);
        }
        let sealers = self.sealers(meta, state, bytes).unwrap_or_default();
        let counts = |(_, node): &&(ReplicaId, NodeId)| sealers.contains(node) && !self.has_forked(*node);
        let has_quorum = self.other_voters().iter().filter(counts).count() > self.voters().count() / 2;
        // An earlier state of its own side would only lose entries.
        let own = self.audit.checkpoints.own.filter(|it| it.index == meta.index);
        let is_other_side = trail.at(meta.index).is_some_and(|own| own != header.history)
            || own.is_some_and(|own| own.content != Some(root(state, meta)));
        has_quorum && (is_other_side || meta.index > self.raw.raft.raft_log.last_index())
    }

    /// Keeps its id, term and vote, so the cell needs no change of membership.
    fn adopt(&mut self, from: ReplicaId, SnapshotOffer { meta, .. }: SnapshotOffer, state: State, bytes: &Blob) {
        // The proof of the fork may have been committed on this side only.
        let proofs: Vec<_> = self.forkers().map(|(_, proof)| proof.clone()).collect();
        let raft = &self.raw.raft;
        let vote = if raft.term < meta.term { 0 } else { raft.vote };
        let hard_state = HardState { term: raft.term.max(meta.term), vote, commit: meta.index, ..HardState::default() };
        self.audit.lost = if self.is_split_from(from) { 0 } else { raft.raft_log.last_index() };
        self.give_up_side();
        self.restart_from(self.id, hard_state, &meta, state);
        let state = self.audit_new_copy(&meta, bytes);
        self.replace_on_disk(StoreOp::Snapshot { cell: self.cell, meta, state });

        for proof in proofs {
            self.take_proof(proof);
        }
    }

    pub(super) fn give_up_side(&mut self) {
        self.set_aside();
        self.tell_of_aside(self.audited_index());
    }

    pub(super) fn tell_of_aside(&mut self, index: u64) {
        let incident = Incident::SetAside { epoch: self.line(), index };
        // The node keeps the first state that is set aside.
        self.audit.adoption.untold.get_or_insert(incident);
    }

    pub(super) fn set_aside(&mut self) {
        self.audit.aside = self.state.as_ref().and_then(|state| self.aside(state));
    }

    pub(super) fn aside(&self, state: &State) -> Option<Blob> {
        let header = Header { set_aside: Some(self.now.wall), ..Header::default() };
        (!state.is_erased() && !DataBug::DiscardedSide.is_planted()).then(|| header.before(&state.encode()))
    }

    /// A snapshot of the state that the last step gave up, for [`crate::cell::Kept`]. Persist it before that step's writes.
    pub const fn take_aside(&mut self) -> Option<Blob> {
        self.audit.aside.take()
    }
}
