//! Voters sign their running digests, and compare the others' with their own.

use std::collections::VecDeque;

use bocage_base::{
    id::{NodeId, ReplicaId},
    time::Instant,
};
use bocage_membership::attestation::{Attestation, Attested, Log};

use super::{Note, Replica, trail};
use crate::cell::{data::DataBug, header::Voucher};

/// A voter's matching attestations that are kept, to prove it wrong if it has signed another history too.
const AGREED_MAX: usize = 32;

/// An attestation with its statement decoded.
#[derive(Clone, Debug)]
pub(super) struct Heard {
    pub(super) signed: Attested,
    pub(super) says: Attestation,
}

#[derive(Debug, Default)]
pub(super) struct Peer {
    pub(super) newest: Option<Heard>,
    /// Of an index that this replica has not reached.
    pending: Option<Heard>,
    /// By rising index.
    pub(super) agreed: VecDeque<Heard>,
    /// Its attestation that conflicts with this replica, and when that arrived. Only a new copy ends a conflict.
    pub(super) rival: Option<(Attestation, Instant)>,
    pub(super) voucher: Option<(Voucher, Attestation)>,
}

impl Peer {
    pub(super) fn agreed_index(&self) -> u64 {
        self.agreed.back().map_or(0, |it| it.says.index)
    }
}

impl Replica {
    /// What this replica can sign of a recent index. `None` unless it votes.
    pub(in crate::cell::replica) fn attestation(&self, index: u64) -> Option<Attestation> {
        let trail = self.audit.trail.as_ref().filter(|_| self.votes())?;
        let epoch = trail::epoch(trail.anchor);
        let mut own = Attestation::new(self.cell, Log::Cell, epoch, self.audit.copy, index, trail.at(index)?);
        own.run = self.audit.run;
        Some(own)
    }

    pub(in crate::cell::replica) fn sign(&self, attestation: &Attestation) -> Attested {
        Attested::new(self.identity.seal(attestation), None)
    }

    pub(super) fn send_attestation(&mut self, to: &[(ReplicaId, NodeId)], index: u64, asks: bool) {
        let Some(own) = self.attestation(index).filter(|_| !to.is_empty()) else { return };
        let note = Note::Attest { attested: self.sign(&own), asks };
        for peer in to {
            self.note(*peer, &note);
        }
    }

    pub(super) fn audited_index(&self) -> u64 {
        self.audit.trail.as_ref().map_or(0, trail::Trail::index)
    }

    /// Attests the entries since the last round, if any is worth it.
    pub(in crate::cell::replica) fn attest_news(&mut self) -> bool {
        let has_news = self.is_guarded() && self.audit.attested < self.audit.due;
        if has_news {
            self.audit.attested = self.audited_index();
            self.send_attestation(&self.other_voters(), self.audit.attested, false);
        }
        has_news
    }

    pub(super) fn attest(&mut self) {
        if !self.attest_news() {
            let mut silent = self.other_voters();
            silent.retain(|(id, node)| {
                self.missing.is_linked(*node) && self.audit.peers.get(id).map_or(0, Peer::agreed_index) < self.audit.due
            });
            self.send_attestation(&silent, self.audited_index(), true);
        }
        for (rival, conflict, _) in self.rivals() {
            // At an index that both have, so that the rival sees the conflict too.
            let index = self.attestation(conflict.index).map_or(self.audited_index(), |it| it.index);
            self.send_attestation(&[rival], index, true);
            self.send_voucher(rival, false);
            self.show_backing(rival, conflict.index);
        }
    }

    pub(super) fn hear_attestation(&mut self, from: (ReplicaId, NodeId), signed: Attested, asks: bool) {
        let Some((_, heard)) = self.open_attested(signed).filter(|(node, _)| *node == from.1) else { return };
        self.keep_replaced_if_forked(&heard.says);
        let newest = self.audit.peers.get(&from.0).and_then(|it| it.newest.as_ref());
        let is_new_copy = newest.is_some_and(|it| it.says.replica != heard.says.replica);
        if is_new_copy {
            // The last chance to show that its former copy was rolled back.
            self.remind(from.1);
        }
        let peer = self.audit.peers.entry(from.0).or_default();
        if is_new_copy {
            self.head_changed |= std::mem::take(peer).rival.is_some();
        }
        if peer.newest.as_ref().is_none_or(|it| it.says.index <= heard.says.index) {
            peer.newest = Some(heard.clone());
        }
        self.compare_pending();
        self.compare(from.0, heard);
        if asks {
            self.send_attestation(&[from], self.audited_index(), false);
        }
    }

    /// Reads an attestation of this cell's log.
    pub(super) fn open_attested(&self, signed: Attested) -> Option<(NodeId, Heard)> {
        let (node, says) = signed.open()?;
        ((says.cell, says.log, says.admits) == (self.cell, Log::Cell, None)).then_some((node, Heard { signed, says }))
    }

    pub(super) fn compare_pending(&mut self) {
        let peers = self.audit.peers.iter_mut();
        for (id, heard) in peers.filter_map(|(id, it)| Some((*id, it.pending.take()?))).collect::<Vec<_>>() {
            self.compare(id, heard);
        }
    }

    fn compare(&mut self, id: ReplicaId, heard: Heard) {
        let (Some(trail), Some(peer)) = (&self.audit.trail, self.audit.peers.get_mut(&id)) else { return };
        if heard.says.index > trail.index() {
            peer.pending.get_or_insert(heard);
            return;
        }
        let Some(own) = trail.at(heard.says.index) else { return };
        if (trail::epoch(trail.anchor), own) != (heard.says.epoch, heard.says.history) {
            self.note_conflict(id, heard.says);
            self.hear_backing(heard.signed);
        } else if heard.says.index > peer.agreed_index() {
            peer.agreed.push_back(heard);
            peer.agreed.drain(..peer.agreed.len().saturating_sub(AGREED_MAX));
        }
    }

    pub(super) fn note_conflict(&mut self, with: ReplicaId, theirs: Attestation) {
        let peer = self.audit.peers.entry(with).or_default();
        if peer.rival.is_none() && !DataBug::UnnoticedConflict.is_planted() {
            peer.rival = Some((theirs, self.now.instant));
            self.head_changed = true;
            self.wake();
        }
    }

    pub(super) fn rivals(&self) -> Vec<((ReplicaId, NodeId), Attestation, Instant)> {
        let rival = |voter: (ReplicaId, NodeId)| self.audit.peers.get(&voter.0)?.rival.map(|it| (voter, it.0, it.1));
        self.other_voters().into_iter().filter_map(rival).collect()
    }

    pub(in crate::cell::replica) fn conflicts(&self) -> Vec<NodeId> {
        self.rivals().into_iter().map(|((_, node), ..)| node).collect()
    }

    /// Whether a voter has left this replica's history. One with another anchor differed before the cell was guarded,
    /// and Raft goes on with it as it did then.
    pub(super) fn is_split_from(&self, id: ReplicaId) -> bool {
        let rival = self.audit.peers.get(&id).and_then(|it| it.rival);
        rival.zip(self.audit.trail.as_ref()).is_some_and(|((theirs, _), own)| theirs.epoch == trail::epoch(own.anchor))
    }

    /// Whether it is in a conflict, and no quorum has signed its side. The tenant may then recover the cell.
    pub(in crate::cell::replica) fn is_deadlocked(&self) -> bool {
        self.rivals().iter().any(|(_, conflict, _)| {
            let peers = self.audit.peers.values();
            let index = conflict.index.min(self.audit.due);
            peers.filter(|it| it.rival.is_none() && it.agreed_index() >= index).count() < self.voters().count() / 2
        })
    }
}
