//! Applies checkpoints and proofs of faults.

use std::collections::BTreeSet;

use bocage_base::{
    codec::{self, Blob},
    id::{ContentHash, NodeId, ReplicaId},
    refusal::Code,
};
use bocage_membership::attestation::{Fault, Log, Proof};
use minicbor::{Decode, Encode};

use super::{Effects, RULES_OF_INTEGRITY, Refusal, State, no};
use crate::cell::{
    LeaseInfo, Member, Outcome, Versioned,
    history::{Incident, Location},
    integrity::{AVOIDED_FOR, Integrity, Named},
};

/// A member asks every replica to hash its state at this entry.
pub(in crate::cell) const CHECKPOINT_KEY: &str = "checkpoint/1";
/// A learner reports the anchor of the state that it was given.
pub(in crate::cell) const ANCHOR_KEY: &str = "anchor/1";
/// Proofs that a cell keeps; the oldest is dropped.
const PROOFS_MAX: usize = 8;
/// The encoding of one.
const PROOF_BYTES_MAX: usize = 80 << 10;

#[derive(Clone, Debug, Default, Encode, Decode)]
pub(super) struct Guard {
    /// The hash of the state when a quorum began to need several operators. `None` while one operator holds a quorum.
    /// A forged state cannot grow into one with the same anchor.
    #[n(0)]
    anchor: Option<ContentHash>,
    /// The index of the newest checkpoint.
    #[n(1)]
    checkpoint: u64,
    /// The learner that has reported the right anchor.
    #[n(2)]
    genuine: Option<ReplicaId>,
    #[n(3)]
    proven: Vec<Proven>,
}

#[derive(Clone, Debug, Encode, Decode)]
struct Proven {
    #[n(0)]
    named: Named,
    #[n(1)]
    proof: Blob,
    /// The instance that the node ran at the time.
    #[n(2)]
    instance: Option<u64>,
}

impl State {
    /// `Some` while the cell is *guarded*: its replicas attest their histories, and need a quorum's seal on a snapshot.
    pub(in crate::cell) fn anchor(&self) -> Option<ContentHash> {
        self.guard.as_ref()?.anchor
    }

    pub(in crate::cell) fn checkpoint(&self) -> u64 {
        self.guard.as_ref().map_or(0, |it| it.checkpoint)
    }

    /// Runs last after each entry.
    pub(super) fn follow_guard(&mut self, head_changed: bool) {
        if self.rules < RULES_OF_INTEGRITY {
            return;
        }
        if head_changed && self.needs_several_operators() != self.anchor().is_some() {
            self.guard.get_or_insert_default();
            let anchor = self.anchor().is_none().then(|| self.rehash());
            self.guard.get_or_insert_default().anchor = anchor;
        }
        if self.checkpoint() == self.applied {
            self.rehash();
        }
    }

    fn needs_several_operators(&self) -> bool {
        let share = |of: &Member| self.members.voters().filter(|it| it.operator == of.operator).count();
        self.members.voters().all(|voter| share(voter) <= self.members.voters().count() / 2)
    }

    /// Restarts the digest from the whole state, less the wording of refusals, which differs between builds.
    pub(in crate::cell) fn rehash(&mut self) -> ContentHash {
        self.tenant_sessions.forget_wording();
        self.data_sessions.forget_wording();
        self.digest = [0; 32];
        self.digest = ContentHash::of(&Self::encode(self)).0;
        ContentHash(self.digest)
    }

    pub(super) fn guards(&self, key: &str) -> bool {
        self.rules >= RULES_OF_INTEGRITY && [CHECKPOINT_KEY, ANCHOR_KEY, Proof::KEY].contains(&key)
    }

    pub(super) fn report_to_guard(&mut self, by: NodeId, key: &str, value: Blob) -> Result<Effects, Refusal> {
        let member = self.replica_of(by).ok_or_else(|| no(Code::Unauthorised, "only a member can report this"))?;
        let written = Outcome::Written { version: self.applied, counters: Vec::new() };
        if key == CHECKPOINT_KEY {
            self.guard.get_or_insert_default().checkpoint = self.applied;
            return Ok(Effects::quiet(written));
        }
        if key == ANCHOR_KEY {
            if !self.awaits_anchor(member) || self.anchor().is_none_or(|anchor| anchor.0[..] != value[..]) {
                return Err(no(Code::Conflict, "this node is not joining the app, or was given another state"));
            }
            self.guard.get_or_insert_default().genuine = Some(member);
        } else if let Some(named) = self.newly_named(&value)? {
            self.record_incident(&Incident::FaultProven(named.clone()));
            let instance = self.leases.on(named.at.node).map(|lease| lease.instance.number);
            let proven = &mut self.guard.get_or_insert_default().proven;
            proven.push(Proven { named, proof: value, instance });
            proven.drain(..proven.len().saturating_sub(PROOFS_MAX));
        }
        Ok(Effects::head(written))
    }

    /// Whether this is the joining learner, and it has yet to show that its state is the cell's.
    pub(in crate::cell) fn awaits_anchor(&self, replica: ReplicaId) -> bool {
        self.joining().is_some_and(|(learner, _)| learner == replica)
            && self.guard.as_ref().is_some_and(|it| it.anchor.is_some() && it.genuine != Some(replica))
    }

    /// The member that an encoded proof names, unless the cell knows of that fault.
    pub(in crate::cell) fn newly_named(&self, proof: &[u8]) -> Result<Option<Named>, Refusal> {
        let verify = |proof: &[u8]| codec::decode::<Proof>("proof", proof).ok()?.verify();
        let finding = Some(proof).filter(|it| it.len() <= PROOF_BYTES_MAX).and_then(verify);
        let finding = finding.filter(|it| it.attestation.cell == self.cell);
        let finding = finding.ok_or_else(|| no(Code::Invalid, "this proves no fault in this app"))?;
        let member = self.members().find(|it| it.node == finding.node);
        let member = member.ok_or_else(|| no(Code::NotFound, "the proof names no member of this app"))?;
        let witnesses = self.members.voters().filter(|it| finding.witnesses.contains(&it.node));
        let operators: BTreeSet<_> = witnesses.map(|it| it.operator).collect();
        if !finding.witnesses.is_empty() && operators.len() < 2 {
            return Err(no(Code::Unauthorised, "only the voters of two operators can outvote a member"));
        }
        let (log, fault) = (finding.attestation.log, finding.fault);
        let is_known = self.proven().any(|Proven { named, proof, .. }| {
            (named.at.node, named.log, named.fault) == (finding.node, log, fault)
                && (self.is_recent(named) || verify(proof).is_some_and(|it| it.attestation == finding.attestation))
        });
        Ok((!is_known).then(|| Named { at: Location::from(member), log, fault, time: self.time }))
    }

    fn proven(&self) -> impl Iterator<Item = &Proven> {
        self.guard.iter().flat_map(|it| &it.proven)
    }

    fn is_recent(&self, named: &Named) -> bool {
        self.time.since(named.time) < AVOIDED_FOR
    }

    fn recently_proven(&self) -> impl Iterator<Item = &Proven> {
        self.proven().filter(|it| self.is_recent(&it.named))
    }

    /// The nodes that have lately forked the cell's log, each with the proof.
    pub(in crate::cell) fn forkers(&self) -> impl Iterator<Item = (NodeId, &Blob)> {
        let forks = self.recently_proven().filter(|it| (it.named.log, it.named.fault) == (Log::Cell, Fault::Forked));
        forks.map(|it| (it.named.at.node, &it.proof))
    }

    /// Whether a voter is to be replaced because its operator was named.
    pub(in crate::cell) fn is_named(&self, member: &Member) -> bool {
        member.votes && self.recently_proven().any(|it| it.named.at.operator_id == member.operator)
    }

    pub(super) fn is_of_named(&self, lease: &LeaseInfo) -> bool {
        self.recently_proven().any(|it| (it.named.at.node, it.instance) == (lease.node, Some(lease.instance.number)))
    }

    pub(in crate::cell) fn integrity(&self) -> Integrity {
        Integrity { named: self.recently_proven().map(|it| it.named.clone()).collect(), conflicts: Vec::new() }
    }

    /// The answer to a read of [`Proof::KEY`]: a list of encoded proofs.
    pub(super) fn proofs(&self) -> Versioned {
        let proofs: Vec<_> = self.proven().map(|it| &it.proof).collect();
        Versioned { value: codec::encode(&proofs), version: self.applied }
    }
}
