//! Replicas sign their running digests and compare them, which reveals forked logs and restored disks.
//!
//! A replica signs only what its disk records as committed, and no leader can truncate that. So nothing that a peer
//! sends makes it contradict itself.
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use bocage_base::id::{CellId, ContentHash};
use bocage_membership::{
    attestation::{Attestation, Attested, BRIDGE_LINKS_MAX, Fault, Log, Proof},
    identity::Signed,
};
use raft::eraftpb::HardState;

use super::{HEARTBEAT_TICKS, Replica, SILENCE_MAX, disk::Disk, message::Note, planted};
use crate::{Node, codec::corrupt};

type Claim = (Attestation, Attested);

#[derive(Default)]
pub(super) struct Digests {
    /// The hash of each recent entry and the digest after it, up to the applied one.
    recent: VecDeque<(ContentHash, ContentHash)>,
    announced: u64,
    /// The lowest index beyond the inherited log that has been signed since the replica was opened.
    signed_from: Option<u64>,
    /// For a moment after its first contact, the replica asks its peers what it has signed before.
    recall_until: Option<Duration>,
    peers: BTreeMap<Node, Claims>,
}

#[derive(Default)]
struct Claims {
    /// The last that it sent itself, and whether that differs from this log, once that is known.
    latest: Option<Claim>,
    differs: Option<bool>,
    agreeing: Option<Claim>,
    differing: Option<Claim>,
    has_forked: bool,
}

impl<D: Disk> Replica<D> {
    /// Call this after each applied entry.
    pub(super) fn note_digest(&mut self) {
        if self.digests.recent.len() == BRIDGE_LINKS_MAX {
            self.digests.recent.pop_front();
        }
        self.digests.recent.extend(self.control.integrity.as_ref().map(|it| (it.link, it.digest)));
    }

    fn place_of(&self, index: u64) -> Option<usize> {
        let age = usize::try_from(self.control.applied.checked_sub(index)?).ok()?;
        self.digests.recent.len().checked_sub(age)?.checked_sub(1)
    }

    fn digest_at(&self, index: u64) -> Option<ContentHash> {
        Some(self.digests.recent[self.place_of(index)?].1)
    }

    pub(super) fn attestation(&self, index: u64, digest: ContentHash) -> Attestation {
        let cell = CellId(self.disk().group().0);
        Attestation::new(cell, Log::Volumes, self.control.recovery, self.standing().copy, index, digest)
    }

    pub(super) fn sign(&mut self, attestation: &Attestation) -> Option<Attested> {
        let ((key, deputy), state) = (self.me.guard.as_ref()?.keys()?, self.disk().hard_state());
        if state.commit < attestation.index && !planted!(SignsBeforeSync) {
            let state = HardState { commit: self.control.applied, ..state };
            self.disk_mut().append(&[], &state).map_err(|error| self.failure = Some(error)).ok()?;
        }
        if attestation.index > self.inherited {
            self.digests.signed_from = Some(self.digests.signed_from.unwrap_or(u64::MAX).min(attestation.index));
        }
        Some(Attested::new(Signed::seal(&key, attestation), Some(deputy)))
    }

    /// The leader of `term` claims that this replica acknowledged more than its log has.
    pub(super) fn miss_entries(&mut self, term: u64) {
        if !self.control.is_guarded() || planted!(ResetsOnHeartbeat) {
            self.failure = Some(corrupt("the log has lost entries that this replica acknowledged"));
        } else if !self.is_recalling() {
            // No peer has shown a signature for them. The leader of a new term finds the end of the log again.
            self.node.raft.become_follower(term + 1, 0);
        }
    }

    fn is_recalling(&self) -> bool {
        self.digests.recall_until.is_none_or(|until| self.now < until)
    }

    pub(super) fn tick_digests(&mut self) {
        if !self.control.is_guarded() || self.peers.is_empty() {
            return;
        }
        self.digests.recall_until.get_or_insert(self.now + SILENCE_MAX);
        if self.is_recalling() {
            self.broadcast(&Note::Recall);
        } else if self.ticks.is_multiple_of(HEARTBEAT_TICKS) && self.control.applied > self.digests.announced {
            // Each append stores the commit index, so signing costs a sync only when the writes have stopped.
            let stored = self.disk().hard_state().commit.min(self.control.applied);
            let is_new = stored > self.digests.announced && self.place_of(stored).is_some();
            let index = if is_new { stored } else { self.control.applied };
            if let Some(attested) = self.digest_at(index).and_then(|it| self.sign(&self.attestation(index, it))) {
                self.digests.announced = index;
                self.broadcast(&Note::Digest(attested));
            }
        }
        let contacts = self.contacts();
        self.digests.peers.retain(|node, _| contacts.contains(node));
        for node in contacts {
            self.compare_latest(node);
        }
    }

    pub(super) fn remind(&mut self, node: Node) {
        if let Some((_, attested)) = self.digests.peers.get(&node).and_then(|claims| claims.latest.clone()) {
            self.tell(node, Note::Digest(attested));
        }
    }

    pub(super) fn take_digest(&mut self, from: Node, attested: Attested) {
        let Some(integrity) = self.control.integrity.as_ref().filter(|_| !self.is_sidelined()) else { return };
        let mut own = self.attestation(self.control.applied, integrity.digest);
        let Some((signer, claim)) = attested.verify().filter(|it| it.1.is_comparable(&own)) else { return };
        let signer = Node(signer.0);
        if signer == self.me.node {
            let is_earlier = self.digests.signed_from.is_none_or(|it| claim.index < it) || planted!(AdmitsEchoes);
            if claim.replica == own.replica && claim.index > self.inherited && is_earlier {
                own.admits = Some(Fault::RolledBack);
                if let Some(admission) = self.sign(&own) {
                    self.broadcast(&Note::Admission(admission.clone()));
                    self.accuse(&Proof::Admission(admission));
                }
                self.doubt();
            }
        } else if signer == from {
            let claims = self.digests.peers.entry(from).or_default();
            if claims.latest.as_ref().is_none_or(|(last, _)| last.replica != claim.replica || last.index <= claim.index)
            {
                (claims.latest, claims.differs) = (Some((claim, attested)), None);
                self.compare_latest(from);
            }
        } else if self.trusts(signer) {
            self.compare(signer, (claim, attested));
            self.weigh_digests();
        }
    }

    fn compare_latest(&mut self, node: Node) {
        let Some(Claims { latest: Some(claim), differs: None, .. }) = self.digests.peers.get(&node) else { return };
        let differs = self.compare(node, claim.clone());
        self.digests.peers.entry(node).or_default().differs = differs;
        if differs == Some(true) {
            // With these, the peer may be able to prove that a third replica signed both sides.
            let others = self.digests.peers.iter().filter(|(other, _)| **other != node);
            for (_, attested) in others.filter_map(|(_, claims)| claims.agreeing.clone()).collect::<Vec<_>>() {
                self.tell(node, Note::Digest(attested));
            }
            self.report_divergence();
        }
        self.weigh_digests();
    }

    /// Returns whether the claim differs from this log, if its index is a recent one.
    fn compare(&mut self, node: Node, claim: Claim) -> Option<bool> {
        let differs = self.digest_at(claim.0.index)? != claim.0.history;
        let claims = self.digests.peers.entry(node).or_default();
        *(if differs { &mut claims.differing } else { &mut claims.agreeing }) = Some(claim);
        if self.equivocation(&self.digests.peers[&node]).is_some_and(|proof| self.accuse(&proof)) {
            self.digests.peers.entry(node).or_default().has_forked = true;
        }
        Some(differs)
    }

    fn equivocation(&self, claims: &Claims) -> Option<Proof> {
        let (earlier, later) = (claims.differing.clone()?, claims.agreeing.clone()?);
        let (first, last) = (self.place_of(earlier.0.index)?, self.place_of(later.0.index)?);
        let bridge = self.digests.recent.iter().take(last + 1).skip(first + 1).map(|it| it.0).collect();
        Some(Proof::Equivocation { earlier: earlier.1, later: later.1, base: self.digests.recent[first].1, bridge })
    }

    fn weigh_digests(&mut self) {
        let against = self.digests.peers.iter().filter(|(_, it)| it.has_forked || it.differs == Some(true));
        if self.me.plan.operators_of(&against.map(|(node, _)| *node).collect::<BTreeSet<_>>()).len() > 1 {
            self.doubt();
        }
    }
}
