//! A replica that starts from an old disk has lost entries that it acknowledged. Its peers show it its own signature.

use bocage_base::{
    codec,
    id::{NodeId, ReplicaId},
};
use bocage_membership::attestation::{Attested, Fault, Proof};

use super::{Note, Replica};
use crate::cell::data::DataBug;

/// The other voters' newest attestations, while the replica is unloaded.
pub(in crate::cell::replica) type Reminders = Box<[(ReplicaId, Attested)]>;

impl Replica {
    pub(in crate::cell::replica) fn reminders(&self) -> Reminders {
        self.audit.peers.iter().filter_map(|(id, peer)| Some((*id, peer.newest.as_ref()?.signed.clone()))).collect()
    }

    /// After a reload, whose entries were attested before.
    pub(in crate::cell::replica) fn resume_audit(&mut self, reminders: &Reminders) {
        self.audit.due = 0;
        for (id, signed) in reminders {
            if let Some(node) = self.node_of(id.0) {
                self.hear_attestation((*id, node), signed.clone(), false);
            }
        }
    }

    pub(in crate::cell::replica) fn remind(&mut self, node: NodeId) {
        for (id, signed) in self.reminders() {
            if self.node_of(id.0) == Some(node) {
                self.note((id, node), &Note::Reminder(signed));
            }
        }
    }

    pub(super) fn hear_reminder(&mut self, signed: &Attested) {
        let Some((node, heard)) = self.open_attested(signed.clone()) else { return };
        let (audit, mut own) = (&self.audit, heard.says);
        let is_own =
            node == self.me && audit.trail.as_ref().is_some_and(|it| super::trail::epoch(it.anchor) == own.epoch);
        let former = audit.replaced.iter().map(|it| (it.point.replica, it.point.run, it.opened_at));
        let mut copies = former.chain([(audit.copy, audit.run, audit.opened_at)]);
        let is_lost =
            copies.any(|(copy, run, opened_at)| own.replica == copy && own.run != run && own.index > opened_at);
        if is_own && is_lost && !DataBug::UnnoticedRollback.is_planted() {
            self.audit.lost = audit.lost.max(own.index);
            own.admits = Some(Fault::RolledBack);
            self.take_proof(codec::encode(&Proof::Admission(self.sign(&own))));
        }
    }

    /// Until it has the lost entries again, it must help to elect no leader that lacks them.
    pub(in crate::cell::replica) fn abstains(&self) -> bool {
        self.raw.raft.raft_log.last_index() < self.audit.lost
    }

    /// A recovery gives the lost entries up.
    pub(in crate::cell::replica) const fn stop_abstaining(&mut self) {
        self.audit.lost = 0;
    }

    /// Raft never resends what a follower has acknowledged.
    pub(in crate::cell::replica) fn tell_of_short_log(&mut self, leader: (ReplicaId, NodeId)) {
        if self.is_guarded() {
            self.note(leader, &Note::Short(self.raw.raft.raft_log.last_index()));
        }
    }

    pub(super) fn hear_of_short_log(&mut self, from: (ReplicaId, NodeId), last: u64) {
        self.remind(from.1);
        let leads = self.is_leader() && from.0 != self.id;
        if let Some(progress) = self.raw.raft.mut_prs().get_mut(from.0.0).filter(|it| leads && it.matched > last) {
            (progress.matched, progress.committed_index) = (0, 0);
            progress.become_probe();
            progress.next_idx = last + 1;
            self.wake();
        }
    }
}
