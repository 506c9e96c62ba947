//! Lets a learner that came for one vote take another, so that its copy replaces the voter that is lost.

use bocage_base::{
    id::ReplicaId,
    refusal::{Code, Refusal},
};

use super::voter_place;
use crate::cell::{
    Evidence, Member, Outcome,
    state::{Effects, State, leases, no, place},
};

impl State {
    pub(in crate::cell::state) fn redirect(&mut self, voter: &Member, evidence: &Evidence) -> Result<Effects, Refusal> {
        self.may_redirect(voter.replica)?;
        match evidence {
            Evidence::Down(verdicts) => leases::down(verdicts, voter.node, self.time)?,
            Evidence::Revoked(ruled) => self.revoked(ruled, voter.node, voter.operator)?,
            Evidence::Missed => self.may_give_up(voter.replica)?,
            Evidence::Drain(presence) => self.drains(presence, voter.node)?,
            Evidence::Policy if self.lacks_data(voter.replica) => {}
            Evidence::Wiped(node) if *node == voter.node => {}
            Evidence::Policy | Evidence::Silent | Evidence::Wiped(_) => {
                return Err(no(Code::Conflict, "nothing shows that this voter is lost"));
            }
        }
        for joining in self.members.by_id.values_mut().filter_map(|seat| seat.joining.as_mut()) {
            joining.replaces = Some(voter.replica);
        }
        Ok(Effects::head(Outcome::Done))
    }

    /// Whether the placement rules would hold with the learner in this voter's place.
    pub(in crate::cell) fn may_redirect(&self, voter: ReplicaId) -> Result<(), Refusal> {
        let learner = self.joining().filter(|(_, replaces)| replaces.is_some()).map(|(id, _)| &self.members.by_id[&id]);
        let Some(learner) = learner.filter(|seat| self.members.voters().all(|it| it.node != seat.member.node)) else {
            return Err(no(Code::Conflict, "no other node is joining to take over a vote"));
        };
        let before: Vec<_> = self.members.voters().map(voter_place).collect();
        let after = self.members.swapped(Some(voter), voter_place(&learner.member));
        place::apart(&self.policy, &after)?;
        place::keeps_side(&self.policy, &after, &before)?;
        place::affordable(&self.policy, self.costs_without([Some(voter), None]))
    }
}
