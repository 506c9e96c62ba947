//! Which voter may be absent without being replaced, and which are waiting for that turn. From rules 30 on.
//!
//! See `docs/design/pauses.md`.

use std::{collections::BTreeMap, time::Duration};

use bocage_base::{
    codec,
    id::{NodeId, OperatorId},
    time::Timestamp,
};
use bocage_scheduling::placement::Policy;
use minicbor::{Decode, Encode};

use super::{Description, HostAction, LeaseInfo, state::rules::RULES_OF_PAUSES};

/// The longest absence that a voter can ask for. Its apps have no copy to spare meanwhile.
pub const PAUSE_MAX: Duration = Duration::from_hours(1);
/// A claim lapses this long after its last renewal, unless its node is absent.
pub const CLAIM_MAX: Duration = Duration::from_secs(90);
/// An absence lapses this long after its announced end, so that a node that resumes just then keeps its claim.
pub const RETURN_GRACE: Duration = Duration::from_secs(30);
/// The longest that a voter holds the turn, including its wait for other cells.
pub const TURN_MAX: Duration = Duration::from_hours(3);
/// An operator whose turn has reached [`TURN_MAX`] cannot claim another for this long.
pub const COOL_DOWN: Duration = Duration::from_mins(30);
/// With fewer voters, a cell has no quorum while one is absent.
pub const PAUSING_VOTERS_MIN: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Stage {
    /// It is in the queue, or holds the turn and waits for other cells.
    #[n(0)]
    Waiting,
    /// Its instance moves to another node.
    #[n(1)]
    Vacating,
    /// It may be down.
    #[n(2)]
    Absent,
    /// It is back, and its copy is not current yet.
    #[n(3)]
    CatchingUp,
    /// Its instance moves back.
    #[n(4)]
    Returning,
}

/// A voter's place in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Claim {
    #[n(0)]
    pub node: NodeId,
    #[n(1)]
    pub stage: Stage,
    /// When an absent node has promised to be back, or when any other claim lapses.
    #[n(2)]
    pub until: Timestamp,
    /// That of the node's last request.
    #[n(3)]
    pub serial: u64,
    /// When it got the turn.
    #[n(4)]
    pub turn_began: Option<Timestamp>,
    /// The app's only instance ran on this node, and returns to it.
    #[n(5)]
    pub is_home: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Pauses {
    /// That of the last request.
    #[n(0)]
    pub serial: u64,
    /// In the order of their arrival. The first holds the turn, and all others are waiting.
    #[n(1)]
    pub claims: Vec<Claim>,
    /// Lease holders without a vote whose instances must move, and when that lapses. They need no turn.
    #[n(2)]
    pub vacating: BTreeMap<NodeId, Timestamp>,
    /// When each operator's [`COOL_DOWN`] ends.
    #[n(3)]
    pub cooling: BTreeMap<OperatorId, Timestamp>,
}

/// Makes, renews, advances or releases the signer's claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Request {
    /// One more than the record's, so that no request applies twice or late.
    #[n(0)]
    pub serial: u64,
    /// `None` releases the claim.
    #[n(1)]
    pub stage: Option<Stage>,
    /// How long the node will be absent. Other stages ignore it.
    #[cbor(n(2), with = "codec::duration_ms")]
    pub absence: Duration,
}

impl Claim {
    #[must_use]
    pub fn lapses(&self) -> Timestamp {
        if self.stage == Stage::Absent { self.until + RETURN_GRACE } else { self.until }
    }
}

impl Pauses {
    pub const KEY: &str = "pause/1";

    /// Empty under older rules, where any member can write the key.
    #[must_use]
    pub fn of(app: &Description) -> Self {
        let record = app.annotation(Self::KEY).filter(|_| app.rules >= RULES_OF_PAUSES);
        record.and_then(|record| codec::decode(Self::KEY, &record.value).ok()).unwrap_or_default()
    }

    #[must_use]
    pub fn claim_of(&self, node: NodeId) -> Option<&Claim> {
        self.claims.iter().find(|claim| claim.node == node)
    }

    /// The stage of a voter or of a lease holder.
    #[must_use]
    pub fn stage_of(&self, node: NodeId) -> Option<Stage> {
        let of_lease_holder = self.vacating.contains_key(&node).then_some(Stage::Vacating);
        self.claim_of(node).map(|claim| claim.stage).or(of_lease_holder)
    }

    #[must_use]
    pub fn turn(&self) -> Option<&Claim> {
        self.claims.first()
    }

    /// The turn, once its holder has begun to use it.
    #[must_use]
    pub fn under_way(&self) -> Option<&Claim> {
        self.turn().filter(|claim| claim.stage != Stage::Waiting)
    }

    /// Whether the node is about to stop, or is not ready again.
    #[must_use]
    pub fn is_away(&self, node: NodeId) -> bool {
        matches!(self.stage_of(node), Some(Stage::Vacating | Stage::Absent | Stage::CatchingUp))
    }

    /// The node that is ready to take its instance back.
    #[must_use]
    pub fn returns_to(&self) -> Option<NodeId> {
        self.turn().filter(|claim| claim.stage == Stage::Returning && claim.is_home).map(|claim| claim.node)
    }

    /// Whether an instance must leave a node that pauses, or return to one that is back. `leases` are all of the app's.
    #[must_use]
    pub fn moves<'a>(&self, lease: &LeaseInfo, policy: &Policy, leases: impl Iterator<Item = &'a LeaseInfo>) -> bool {
        let Some(home) = self.returns_to() else { return self.is_away(lease.node) };
        let mut stand_ins = leases.filter(|other| other.node != home && !policy.is_away(other.jurisdiction));
        let is_only_stand_in = stand_ins.next().is_some_and(|first| first.node == lease.node) && stand_ins.count() == 0;
        is_only_stand_in || self.is_away(lease.node)
    }
}

impl Request {
    /// What a node submits.
    #[must_use]
    pub fn action(&self) -> HostAction {
        HostAction::Annotate { key: Pauses::KEY.into(), expected: 0, value: codec::encode(self) }
    }
}
