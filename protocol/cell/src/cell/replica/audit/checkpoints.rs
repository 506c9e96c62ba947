//! At a checkpoint entry each voter signs the hash of its own state, and a quorum's signatures *seal* that snapshot.
//! A voter shortens its log only up to a sealed snapshot, so that it can later bring a peer up to date on its own.

use std::{collections::BTreeSet, time::Duration};

use bocage_base::{
    codec::Blob,
    id::{ContentHash, NodeId, ReplicaId},
    time::Instant,
};
use bocage_membership::attestation::{Attestation, Log};
use bocage_store::store::SnapshotMeta;

use super::{Note, Replica, root, trail};
use crate::cell::{
    State,
    data::DataBug,
    header::{Header, Voucher},
    state::CHECKPOINT_KEY,
};

/// How long a checkpoint has to gain its seal before another is requested.
const SEAL_WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    /// What this replica found at the newest one.
    pub(super) own: Option<Attestation>,
    /// Its snapshot there, until that is sealed.
    candidate: Option<(SnapshotMeta, Blob)>,
    /// The bytes of log between the saved snapshot and the newest checkpoint.
    covered_bytes: u64,
    /// The saved snapshot, while a member may need it and would accept it.
    pub(super) held: Option<(SnapshotMeta, Blob)>,
    /// Members that wait for the next sealed snapshot.
    waiting: BTreeSet<u64>,
    next_request: Instant,
}

impl Replica {
    pub(in crate::cell::replica) fn request_checkpoint(&mut self) {
        if self.is_guarded() && self.now.instant >= self.audit.checkpoints.next_request && self.leader().is_some() {
            self.audit.checkpoints.next_request = self.now.instant + SEAL_WAIT;
            self.annotate(CHECKPOINT_KEY, Blob::default());
        }
    }

    /// Whether it waits for seals before it shortens its log. A read replica never serves another.
    pub(in crate::cell::replica) fn saves_at_checkpoints(&self) -> bool {
        self.is_guarded() && self.state.as_ref().is_some_and(|state| state.copies().all(|it| it.replica != self.id))
    }

    /// The entries and bytes of log since the newest checkpoint or saved snapshot.
    pub(in crate::cell::replica) fn unchecked(&self) -> (u64, u64) {
        let Checkpoints { own, covered_bytes, .. } = &self.audit.checkpoints;
        let since = own.map_or(0, |it| it.index).max(self.saved.index);
        (self.state.as_ref().map_or(since, State::applied) - since, self.saved.bytes_since - covered_bytes)
    }

    pub(super) fn reach_checkpoint(&mut self) {
        let state = self.state.as_ref().filter(|_| self.saves_at_checkpoints());
        let (Some(state), Some(trail)) = (state, &self.audit.trail) else { return };
        let (meta, epoch) = (self.meta_now(), trail::epoch(trail.anchor));
        let mut own = Attestation::new(self.cell, Log::Cell, epoch, self.audit.copy, meta.index, trail.history());
        (own.content, own.run) = (Some(root(state, &meta)), self.audit.run);
        let learner = state.joining().and_then(|(id, _)| Some((id, state.node_of(id)?)));
        let checkpoints = &mut self.audit.checkpoints;
        (checkpoints.own, checkpoints.candidate) = (Some(own), Some((meta, state.encode())));
        (checkpoints.covered_bytes, checkpoints.next_request) = (self.saved.bytes_since, self.now.instant + SEAL_WAIT);
        for member in self.other_voters().into_iter().chain(learner) {
            self.send_voucher(member, false);
        }
    }

    pub(in crate::cell::replica) fn own_voucher(&self) -> Option<(Voucher, Attestation)> {
        let own = self.audit.checkpoints.own.filter(|_| self.votes())?;
        Some((Voucher { attested: self.sign(&own), certificate: self.identity.signed_certificate().clone() }, own))
    }

    pub(super) fn send_voucher(&mut self, to: (ReplicaId, NodeId), asks: bool) {
        if let Some((voucher, _)) = self.own_voucher() {
            self.note(to, &Note::Vouch { voucher, asks });
        }
    }

    pub(super) fn hear_voucher(&mut self, from: (ReplicaId, NodeId), voucher: Voucher, asks: bool) {
        let heard = self.open_attested(voucher.attested.clone());
        let Some((_, heard)) = heard.filter(|(node, it)| *node == from.1 && it.says.content.is_some()) else { return };
        self.hear_attestation(from, heard.signed, false);
        // A seal with a useless certificate would convince no newcomer.
        if super::certified_operator(from.1, &voucher.certificate) == self.operator_of_member(from.1) {
            self.audit.peers.entry(from.0).or_default().voucher = Some((voucher, heard.says));
            self.count_vouchers();
        }
        if asks {
            self.send_voucher(from, false);
        }
    }

    /// After entries were applied: the vouchers for a checkpoint among them may be here already.
    pub(in crate::cell::replica) fn seal_if_vouched(&mut self) {
        if self.audit.checkpoints.candidate.is_some() {
            self.count_vouchers();
        }
    }

    fn count_vouchers(&mut self) {
        let Some(own) = self.audit.checkpoints.own else { return };
        let mut vouchers = Vec::new();
        for (id, _) in self.other_voters() {
            let voucher = self.audit.peers.get(&id).and_then(|it| it.voucher.as_ref());
            let Some(theirs) = voucher.filter(|it| it.1.is_of_same_point(&own)).cloned() else { continue };
            if theirs.1.content != own.content {
                self.note_conflict(id, theirs.1);
            }
            vouchers.push(theirs);
        }
        if vouchers.is_empty() {
            return;
        }
        vouchers.extend(self.own_voucher());
        self.prove_outvoted(&vouchers);
        let seal: Vec<_> = vouchers.into_iter().filter(|it| it.1.content == own.content).map(|it| it.0).collect();
        let is_sealed = |(meta, _): &mut (SnapshotMeta, Blob)| seal.len() > meta.voters.len() / 2;
        let Some((meta, state)) = self.audit.checkpoints.candidate.take_if(is_sealed) else { return };
        let header = Header { history: own.history, copy: self.audit.copy, seal, set_aside: None };
        self.keep_snapshot(meta, header.before(&state), self.unchecked().1);
        self.audit.checkpoints.next_request = self.now.instant;
        let waiting = std::mem::take(&mut self.audit.checkpoints.waiting);
        self.serve_sealed(&waiting);
        self.offer_to_rivals();
    }

    /// Notes the snapshot that is now on disk.
    pub(in crate::cell::replica) fn hold(&mut self, meta: &SnapshotMeta, snapshot: &Blob) {
        let is_acceptable = !self.is_guarded() || Header::of(snapshot).is_some_and(|it| !it.seal.is_empty());
        let has_peers = self.state.as_ref().is_some_and(|state| state.members().count() > 1);
        let checkpoints = &mut self.audit.checkpoints;
        (checkpoints.candidate, checkpoints.covered_bytes) = (None, 0);
        checkpoints.held = (is_acceptable && has_peers).then(|| (meta.clone(), snapshot.clone()));
    }

    pub(super) fn tick_checkpoint(&mut self) {
        if self.audit.checkpoints.candidate.is_some() {
            for voter in self.other_voters() {
                self.send_voucher(voter, true);
            }
        }
        let is_copy = |id: &ReplicaId| self.state.iter().flat_map(State::copies).any(|it| it.replica == *id);
        let peers = self.peers().into_iter().map(ReplicaId).filter(|id| !is_copy(id));
        let slowest = peers.map(|id| self.audit.peers.get(&id).map_or(0, super::Peer::agreed_index)).min();
        self.audit.checkpoints.held.take_if(|(meta, _)| slowest >= Some(meta.index));
    }

    /// Offers the held snapshot if it has this member, and otherwise asks for a newer one.
    pub(in crate::cell::replica) fn provide_sealed(&mut self, to: u64) -> bool {
        let names = |meta: &SnapshotMeta| {
            [&meta.voters, &meta.learners, &meta.voters_outgoing].iter().any(|ids| ids.contains(&to))
        };
        let Some((meta, bytes)) = self.audit.checkpoints.held.clone().filter(|(meta, _)| names(meta)) else {
            self.audit.checkpoints.waiting.insert(to);
            self.request_checkpoint();
            return false;
        };
        self.provide_snapshot(&meta, bytes, true);
        true
    }

    pub(in crate::cell::replica) fn serve_sealed(&mut self, peers: &BTreeSet<u64>) {
        for peer in peers {
            if self.is_leader() && self.raw.raft.prs().get(*peer).is_some() && self.provide_sealed(*peer) {
                self.raw.raft.send_append(*peer);
            }
        }
    }

    /// Whether a peer's snapshot may replace this replica's state, as the continuation of it.
    pub(in crate::cell::replica) fn accepts(&self, meta: &SnapshotMeta, state: &mut State, bytes: &[u8]) -> bool {
        let is_same_cell = self.audit.trail.as_ref().is_none_or(|own| Some(own.anchor) == state.anchor());
        DataBug::UnsealedSnapshot.is_planted()
            || (is_same_cell && (state.anchor().is_none() || self.sealers(meta, state, bytes).is_some()))
    }

    /// The nodes that have sealed a snapshot, if they are a quorum and belong to several operators.
    pub(super) fn sealers(&self, meta: &SnapshotMeta, state: &mut State, bytes: &[u8]) -> Option<BTreeSet<NodeId>> {
        let header = Header::of(bytes).filter(|it| it.seal.len() <= super::letter::MEMBERS_MAX)?;
        // The seal must cover these very bytes, because they are stored.
        let claimed = ContentHash(state.digest());
        if state.rehash() != claimed || state.encode()[..] != *Header::split(bytes).ok()?.1 {
            return None;
        }
        let point =
            Attestation::new(self.cell, Log::Cell, trail::epoch(state.anchor()?), 0, meta.index, header.history);
        let content = Some(root(state, meta));
        let signer = |voucher: &Voucher| {
            let (node, says) = voucher.attested.verify()?;
            let fits = says.is_of_same_point(&point) && says.content == content && state.replica_of(node).is_some();
            Some(node).filter(|_| fits).zip(self.operator_of(node, &voucher.certificate))
        };
        let (nodes, operators): (BTreeSet<_>, BTreeSet<_>) = header.seal.iter().filter_map(signer).unzip();
        (nodes.len() > meta.voters.len() / 2 && operators.len() >= 2).then_some(nodes)
    }
}
