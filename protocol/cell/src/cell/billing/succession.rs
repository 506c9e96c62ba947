//! Shows that a statement's signers took over from the nodes that the tenant claimed. From rules 28 on.

use bocage_base::{
    codec,
    id::{CellId, NodeId},
};
use minicbor::{Decode, Decoder, Encode, Encoder};

use super::{Attestation, Attested, Statement};
use crate::cell::{
    BindingProof, HostAction,
    history::{Handover, roster},
    state::HANDOVERS_MAX,
};

/// The field after a [`Statement`]'s own, which older nodes skip.
const FIELD: u64 = 11;

#[derive(Encode, Decode)]
pub(in crate::cell) struct Succession {
    /// It has vouchers only for a sole voter, whose predecessor has left before it could endorse a handover.
    #[n(0)]
    pub(in crate::cell) proof: BindingProof,
    #[n(1)]
    pub(in crate::cell) handovers: Vec<Handover>,
}

#[derive(Decode)]
struct Extended(#[n(11)] Option<Succession>);

impl Succession {
    /// The voters that it leads to, if every signature holds.
    fn voters(&self, statement: &Statement) -> Option<Vec<NodeId>> {
        let (claimed, cell) = (roster(self.proof.claim.open().ok()?.nodes), statement.id.series.cell);
        let endorses = |node| self.proof.endorses(statement.tenant, &statement.app, cell, node);
        if let ([_], [only]) = (&claimed[..], &statement.voters[..])
            && endorses(only.node)
        {
            return Some(vec![only.node]);
        }
        if self.handovers.len() > HANDOVERS_MAX || !endorses(*claimed.first()?) {
            return None;
        }
        self.handovers.iter().try_fold(claimed, |voters, next| follow(cell, &voters, next))
    }
}

fn follow(cell: CellId, voters: &[NodeId], next: &Handover) -> Option<Vec<NodeId>> {
    let expected = HostAction::Endorse(next.voters.clone());
    let valid = (next.endorsements.iter().take(voters.len()))
        .filter(|signed| signed.verify().is_ok_and(|it| it.cell == cell && it.action == expected));
    is_majority(valid.map(|it| NodeId(it.key().0)), voters).then(|| next.voters.clone())
}

fn is_majority(signers: impl Iterator<Item = NodeId>, voters: &[NodeId]) -> bool {
    roster(signers.filter(|node| voters.contains(node))).len() > voters.len() / 2
}

impl Attested {
    /// Adds the succession to a draft.
    pub(in crate::cell) fn carry(&mut self, succession: &Succession) {
        let (mut own, mut all) = (Decoder::new(&self.payload), Encoder::new(Vec::new()));
        let fields = own.array().ok().flatten().expect("a statement is an array");
        all.array(FIELD + 1).expect("memory has room").writer_mut().extend(&self.payload[own.position()..]);
        // Absent fields at the end are not encoded.
        for field in fields..=FIELD {
            all.encode((field == FIELD).then_some(succession)).expect("memory has room");
        }
        self.payload = all.into_writer().into();
    }

    /// Whether it proves that its signers succeed the nodes that the tenant claimed. `statement` is the result of
    /// [`Self::verify`].
    #[must_use]
    pub fn proves_succession(&self, statement: &Statement) -> bool {
        let Ok(Extended(Some(succession))) = codec::decode("statement", &self.payload) else { return false };
        let signers = self.attestations.iter().map(Attestation::signer);
        succession.voters(statement).is_some_and(|voters| is_majority(signers, &voters))
    }
}
