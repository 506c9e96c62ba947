//! Builds proofs from conflicting attestations, and sees that the cell commits them.

use bocage_base::{
    codec::{self, Blob},
    id::{NodeId, ReplicaId},
};
use bocage_membership::attestation::{Attestation, Attested, BRIDGE_LINKS_MAX, Fault, Log, Proof};

use super::{Note, Replica, comparing::Heard};
use crate::cell::{State, header::Voucher};

impl Replica {
    /// Sends a rival what the other voters have signed of this side, near the conflict, and any proof of the fork.
    pub(super) fn show_backing(&mut self, rival: (ReplicaId, NodeId), index: u64) {
        let mut notes: Vec<_> = self.forkers().map(|(_, proof)| Note::Proof(proof.clone())).collect();
        for (_, peer) in self.audit.peers.iter().filter(|(id, _)| **id != rival.0) {
            let near = peer.agreed.iter().rev().filter(|it| it.says.index <= index).take(2);
            notes.extend(near.chain(peer.agreed.back()).map(|it| Note::Backing(it.signed.clone())));
        }
        for note in notes {
            self.note(rival, &note);
        }
    }

    /// A voter has signed a history, which is an equivocation if this replica has its signature on another.
    pub(super) fn hear_backing(&mut self, signed: Attested) {
        if let Some(proof) = self.open_attested(signed).and_then(|(node, heard)| self.equivocation(node, heard)) {
            self.take_proof(codec::encode(&proof));
        }
    }

    fn equivocation(&self, node: NodeId, earlier: Heard) -> Option<Proof> {
        let (trail, index) = (self.audit.trail.as_ref()?, earlier.says.index);
        let base = trail.at(index).filter(|own| *own != earlier.says.history)?;
        let peer = self.audit.peers.get(&self.voters().find(|it| it.node == node)?.replica)?;
        let later = peer.agreed.iter().find(|it| (index..=index + BRIDGE_LINKS_MAX as u64).contains(&it.says.index))?;
        let bridge = trail.bridge(index, later.says.index)?;
        Some(Proof::Equivocation { earlier: earlier.signed, later: later.signed.clone(), base, bridge })
    }

    /// `vouchers` are all of one point.
    pub(super) fn prove_outvoted(&mut self, vouchers: &[(Voucher, Attestation)]) {
        let like = |of: &Attestation| -> Vec<_> {
            vouchers.iter().filter(|it| it.1.content == of.content).map(|it| it.0.attested.clone()).collect()
        };
        let half = self.voters().count() / 2;
        let Some((_, right)) = vouchers.iter().find(|it| like(&it.1).len() > half) else { return };
        for (odd, _) in vouchers.iter().filter(|it| it.1.content != right.content) {
            self.take_proof(codec::encode(&Proof::Outvoted { odd: odd.attested.clone(), others: like(right) }));
        }
    }

    pub(super) fn take_proof(&mut self, proof: Blob) {
        let Some(Ok(Some(new))) = self.state.as_ref().map(|state| state.newly_named(&proof)) else { return };
        if self.audit.proofs.iter().all(|(it, _)| (it.at.node, it.log, it.fault) != (new.at.node, new.log, new.fault)) {
            self.audit.proofs.push((new, proof));
            self.wake();
        }
    }

    /// The other voters get each proof too, because the leader may be the one that it names.
    pub(super) fn submit_proofs(&mut self) {
        let Some(state) = &self.state else { return };
        self.audit.proofs.retain(|(_, proof)| matches!(state.newly_named(proof), Ok(Some(_))));
        for (_, proof) in self.audit.proofs.clone() {
            for voter in self.other_voters() {
                self.note(voter, &Note::Proof(proof.clone()));
            }
            self.annotate(Proof::KEY, proof);
        }
    }

    pub(super) fn forkers(&self) -> impl Iterator<Item = (NodeId, &Blob)> {
        let new = self.audit.proofs.iter().filter(|(it, _)| (it.log, it.fault) == (Log::Cell, Fault::Forked));
        new.map(|(it, proof)| (it.at.node, proof)).chain(self.state.iter().flat_map(State::forkers))
    }

    pub(super) fn has_forked(&self, node: NodeId) -> bool {
        self.forkers().any(|(forker, _)| forker == node)
    }
}
