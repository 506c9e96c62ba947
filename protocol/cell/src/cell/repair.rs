//! The changes of members and leases that a leader proposes, and the evidence for them.
use bocage_base::id::{InstanceId, NodeId, ReplicaId};
use bocage_membership::{
    identity::{Envelope, Envelopes, Ruled, Signed},
    record::RecordBody,
};
use minicbor::{Decode, Encode};

use super::genesis::{Candidate, Grant};

/// The cell mends itself. Each carries its evidence; a replica that finds it wanting skips it, all alike.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Repair {
    /// Add a learner that is to take over the vote of `replaces`.
    #[n(0)]
    AddLearner {
        /// Whose vote it shall take over; `None`: a new copy.
        #[n(0)]
        replaces: Option<ReplicaId>,
        /// Why.
        #[n(1)]
        evidence: Evidence,
        /// Who comes.
        #[n(2)]
        candidate: Candidate,
        /// The candidate's yes.
        #[n(3)]
        grant: Signed<Grant>,
    },
    /// Swap votes: the learner votes, the lost member leaves. One joint change.
    #[n(1)]
    Promote {
        /// The caught-up learner.
        #[n(0)]
        learner: ReplicaId,
        /// Who leaves.
        #[n(1)]
        leaves: Option<ReplicaId>,
    },
    /// Grant a lease to a host.
    #[n(2)]
    GrantLease {
        /// Who hosts.
        #[n(0)]
        candidate: Candidate,
        /// Its yes.
        #[n(1)]
        grant: Signed<Grant>,
        /// The lease of a draining node that the newcomer takes over: it does not count against the policy's bounds.
        /// From rules 3 on; passed over before.
        #[n(2)]
        relieves: Option<Relief>,
    },
    /// End a lease: its host was silent longer than the lease, or the release no longer wants it.
    #[n(3)]
    EndLease {
        /// Which instance.
        #[n(0)]
        instance: InstanceId,
        /// Under which generation.
        #[n(1)]
        generation: u64,
        /// Why.
        #[n(2)]
        evidence: Evidence,
    },
    /// Add a copy that stands away and never votes. From rules 4 on, like the next.
    #[n(4)]
    AddCopy {
        /// The copy under the same law whose place it takes; `None`: there is none.
        #[n(0)]
        replaces: Option<ReplicaId>,
        /// Why.
        #[n(1)]
        evidence: Evidence,
        /// Who comes.
        #[n(2)]
        candidate: Candidate,
        /// The candidate's yes, to the role of a learner.
        #[n(3)]
        grant: Signed<Grant>,
    },
    /// A copy away is no more, or nobody needs who joins.
    #[n(5)]
    EndCopy {
        /// Which.
        #[n(0)]
        replica: ReplicaId,
        /// Why.
        #[n(1)]
        evidence: Evidence,
    },
    /// The policy can do without an instance: it gets no new requests, and may end what it has begun. From rules 16 on.
    #[n(6)]
    RetireLease {
        /// Which instance.
        #[n(0)]
        instance: InstanceId,
        /// Under which generation.
        #[n(1)]
        generation: u64,
    },
}

/// Why a cell mends itself.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Evidence {
    /// A quorum of its observers says that the node is down: records of their verdicts.
    #[n(0)]
    Down(#[n(0)] Vec<Signed<RecordBody>>),
    /// The lease was not renewed: cell time says so.
    #[n(1)]
    Silent,
    /// The policy wants more or fewer.
    #[n(2)]
    Policy,
    /// The member's disk was wiped or rolled back: it says so itself.
    #[n(3)]
    Wiped(#[n(0)] NodeId),
    /// The member's operator has revoked it for ever. From rules 2 on.
    #[n(4)]
    Revoked(#[n(0)] Box<Ruled>),
    /// The member's node says that it drains: its presence. From rules 3 on.
    #[n(5)]
    Drain(#[n(0)] Box<Signed<RecordBody>>),
    /// Most voters say in the log that they miss the member. From rules 5 on.
    #[n(6)]
    Missed,
}

/// Whom a newcomer relieves, and why it may.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Relief {
    /// Whose lease is to end once the newcomer serves.
    #[n(0)]
    pub instance: InstanceId,
    /// Its node's presence, which says that it drains.
    #[n(1)]
    pub presence: Signed<RecordBody>,
}

impl Envelopes for Evidence {
    fn envelopes<'a>(&'a self, into: &mut Vec<&'a Envelope>) {
        match self {
            Self::Down(verdicts) => into.extend(verdicts.iter().map(Signed::envelope)),
            Self::Revoked(ruled) => ruled.envelopes(into),
            Self::Drain(presence) => into.push(presence.envelope()),
            Self::Silent | Self::Policy | Self::Wiped(_) | Self::Missed => {}
        }
    }
}
