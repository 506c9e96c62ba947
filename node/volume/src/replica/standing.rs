//! How far a replica trusts its own copy, and which image it accepts in place of it.
//!
//! A copy that two operators contradict is *doubted*. It stays on the disk, and out of Raft, until a confirmed image or
//! the tenant's recovery supersedes it.
use std::collections::BTreeSet;

use bocage_base::id::ContentHash;
use bocage_membership::attestation::Proof;
use minicbor::{Decode, Encode};

use super::{
    Event, Replica,
    control::Control,
    disk::Disk,
    integrity::Anchor,
    message::{Body, Note},
    planted,
};
use crate::{
    Node, Notice,
    codec::{encode, number, sum},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Standing {
    /// Names the copy in attestations. An image starts another, since it may not continue what this one signed.
    #[n(0)]
    pub copy: u64,
    /// The anchor that the copy is known to descend from.
    #[n(1)]
    pub anchor: Option<Anchor>,
    /// The recovery epoch in which it is doubted.
    #[n(2)]
    pub doubted: Option<u64>,
}

impl<D: Disk> Replica<D> {
    pub(super) fn standing(&self) -> Standing {
        self.me.standing.unwrap_or(Standing { copy: self.me.id, anchor: None, doubted: None })
    }

    pub(super) fn set_standing(&mut self, standing: Standing) {
        self.me.standing = Some(standing);
        self.events.push(Event::Standing(standing));
    }

    /// It takes no part in Raft.
    pub(crate) fn is_sidelined(&self) -> bool {
        self.is_dormant() || self.standing().doubted == Some(self.control.recovery)
    }

    pub(super) fn doubt(&mut self) {
        if !self.is_sidelined() && !planted!(NoDoubt) {
            self.set_standing(Standing { doubted: Some(self.control.recovery), ..self.standing() });
            self.halted = true;
            self.events.push(Event::Reopen);
        }
    }

    /// Passes a valid proof to the daemon, once for each copy. Returns whether it is valid.
    pub(super) fn accuse(&mut self, proof: &Proof) -> bool {
        let Some(finding) = proof.verify().filter(|it| it.attestation.cell.0 == self.disk().group().0) else {
            return false;
        };
        let (node, copy) = (Node(finding.node.0), finding.attestation.replica);
        if (node == self.me.node || self.trusts(node)) && self.accused.insert(node, copy) != Some(copy) {
            self.events.push(Event::Notice(Notice::Proof(encode(proof).into())));
        }
        true
    }

    pub(super) fn report_divergence(&mut self) {
        if !std::mem::replace(&mut self.has_diverged, true) {
            self.events.push(Event::Notice(Notice::Divergence));
        }
    }

    /// The standing with which to install an image whose data has this root. Until enough peers have confirmed it,
    /// this asks them and returns `None`.
    pub(crate) fn confirm(&mut self, image: &Control, root: ContentHash) -> Option<Standing> {
        let (state, old) = (image.fingerprint(), self.standing().copy);
        let copy = if planted!(SameCopyId) { old } else { number(&sum(&encode(&(old, state)))) };
        let mut standing = Standing { copy, anchor: None, doubted: None };
        let Some(integrity) = &image.integrity else {
            let is_downgrade = if self.is_dormant() { self.knows_guarded } else { self.control.is_guarded() };
            return (!is_downgrade).then_some(standing);
        };
        let equal = || self.measures_of(state).filter(|(_, measure)| measure.root == root);
        let anchored = equal().filter(|(_, measure)| measure.attested.is_some()).map(|it| it.0).collect();
        standing.anchor = integrity.anchor.filter(|_| self.me.plan.operators_of(&anchored).len() > 1);
        if self.are_convincing(&equal().map(|it| it.0).collect()) || planted!(UnconfirmedImages) {
            return Some(standing);
        }
        self.broadcast(&Note::AskMeasure(image.applied));
        None
    }

    /// By this node's own plan and state: two operators, or the only one that has the data, as after a recovery.
    pub(super) fn are_convincing(&self, nodes: &BTreeSet<Node>) -> bool {
        let (plan, me) = (&self.me.plan, self.me.node);
        let votes = !self.is_dormant() && self.control.voters().any(|id| id == self.me.id);
        let others = self.me.guard.iter().flat_map(|guard| guard.holders.clone()).filter(|node| *node != me);
        let holders = plan.operators_of(&others.chain(votes.then_some(me)).collect());
        let mut operators = plan.operators_of(nodes);
        let leaving = nodes.iter().filter(|node| !plan.wants(**node) && self.control.member_at(**node).is_some());
        operators.extend(leaving.map(|node| self.control.operator_of(*node)));
        operators.len() > 1 || plan.is_majority(nodes) || (!holders.is_empty() && holders == operators)
    }

    pub(super) fn take_note(&mut self, from: Node, note: Note) {
        match note {
            Note::Motion(motion) => self.consider(super::motion::Motion { by: from, ..motion }),
            Note::Verdict(subject, seal) => self.count_seal(from, subject, seal),
            Note::Warrant(warrant) => self.check_warrant(&warrant.0),
            Note::Digest(attested) => self.take_digest(from, attested),
            Note::Recall => self.remind(from),
            Note::Admission(attested) => drop(self.accuse(&Proof::Admission(attested))),
            Note::Measure(measure) => self.take_measure(from, measure),
            Note::AskMeasure(index) => self.send_measure(from, index),
            Note::Guarded => self.knows_guarded = true,
        }
    }

    pub(super) fn tell(&mut self, node: Node, note: Note) {
        self.outgoing.push((node, Body::Note(Box::new(note))));
    }

    pub(super) fn broadcast(&mut self, note: &Note) {
        self.contacts().into_iter().for_each(|node| self.tell(node, note.clone()));
    }
}
