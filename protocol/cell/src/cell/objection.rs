//! Voters' objections to where a replica or instance runs. From rules 22 on.
//!
//! Shares and claims are gossip, so apply cannot read them. Each voter judges them and reports its conclusion. A
//! placement moves while a quorum objects, or while its own node objects for the cap.

use bocage_base::{
    id::{NodeId, ReplicaId},
    time::Timestamp,
};
use minicbor::{Decode, Encode};

use super::{Description, Hosting, LeaseInfo, Member};

/// Objections of one voter. It raises further ones as these are resolved.
pub const OBJECTIONS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum Placement {
    #[n(0)]
    Replica(#[n(0)] ReplicaId),
    /// By its number.
    #[n(1)]
    Instance(#[n(0)] u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Cause {
    /// Its owner exceeds the charter's dominance cap.
    #[n(0)]
    Cap,
    /// Its operator or site does not meet the app's requirements, or has the same owner as another voter.
    #[n(1)]
    Claim,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Objection {
    #[n(0)]
    pub placement: Placement,
    #[n(1)]
    pub cause: Cause,
    /// A clause about the operator, for the tenant.
    #[n(2)]
    pub reason: String,
}

/// All objections of one voter. An empty list withdraws them.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Objections {
    #[n(0)]
    pub against: Vec<Objection>,
    /// Must rise, so that an old list cannot be replayed.
    #[n(1)]
    pub made: Timestamp,
}

impl Hosting {
    /// The objection by which a placement on `host` must move.
    pub(super) fn upheld<'a>(
        &self,
        placement: Placement,
        host: NodeId,
        members: impl Iterator<Item = &'a Member>,
    ) -> Option<&Objection> {
        if self.objections.is_empty() {
            return None;
        }
        let by = |node| self.objections.get(&node)?.against.iter().find(|it| it.placement == placement);
        let votes: Vec<_> = members.filter(|member| member.votes).map(|voter| by(voter.node)).collect();
        let by_quorum = |cause| votes.iter().flatten().copied().filter(|it| it.cause == cause).nth(votes.len() / 2);
        by_quorum(Cause::Claim)
            .or_else(|| by_quorum(Cause::Cap))
            .or_else(|| by(host).filter(|it| it.cause == Cause::Cap))
    }
}

pub(super) fn placements<'a>(
    members: impl Iterator<Item = &'a Member>,
    leases: impl Iterator<Item = &'a LeaseInfo>,
) -> impl Iterator<Item = (Placement, NodeId)> {
    let replicas = members.map(|it| (Placement::Replica(it.replica), it.node));
    replicas.chain(leases.map(|it| (Placement::Instance(it.instance.number), it.node)))
}

impl Description {
    /// Every replica and instance, with its node.
    pub fn placements(&self) -> impl Iterator<Item = (Placement, NodeId)> {
        placements(self.members.iter(), self.leases.iter())
    }

    /// The placements that must move, each with its node.
    pub fn moves(&self) -> impl Iterator<Item = (&Objection, NodeId)> {
        self.placements()
            .filter_map(|(it, node)| Some((self.hosting.as_ref()?.upheld(it, node, self.members.iter())?, node)))
    }
}
