//! What one app means for a node that wants to stop.

use bocage_base::{id::NodeId, time::Timestamp};
use bocage_cell::{
    cell::{Description, data::DataState},
    internal::{
        Promise, Successor,
        pause::{PAUSING_VOTERS_MIN, Pauses, RULES_OF_PAUSES, Stage},
    },
};

/// Why a node must not stop now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hindrance {
    /// Another voter holds the turn. If it is absent, it has promised to be back by then.
    Turn {
        by: NodeId,
        back_by: Option<Timestamp>,
    },
    /// The successor's room is in use for another node's pause.
    RoomLent,
    /// The operator has held the turn for too long.
    CoolingDown {
        until: Timestamp,
    },
    Unreachable(NodeId),
    /// The other voter's copy is not current.
    Behind(NodeId),
    /// A new copy is being made there.
    Copying(NodeId),
    NoLeader,
    /// The app's only instance runs here, and no node has reserved room for it.
    NoSuccessor,
}

/// Why a pause cannot protect an app. It does not hold the pause up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exposure {
    /// The cell treats the stop as a failure.
    OldRules,
    /// The cell has no quorum without this node.
    FewVoters,
}

impl Hindrance {
    /// Whether it can outlast the pauses of other nodes.
    #[must_use]
    pub const fn is_fault(self) -> bool {
        !matches!(self, Self::Turn { .. } | Self::RoomLent)
    }
}

#[must_use]
pub fn exposure(app: &Description, me: NodeId) -> Option<Exposure> {
    if app.removed.is_some() || !(votes(app, me) || runs_on(app, me)) {
        None
    } else if votes(app, me) && app.voters().count() < PAUSING_VOTERS_MIN {
        Some(Exposure::FewVoters)
    } else {
        (app.rules < RULES_OF_PAUSES).then_some(Exposure::OldRules)
    }
}

/// `is_up` says whether this node has a connection to another.
#[must_use]
pub fn hindrance(app: &Description, me: NodeId, now: Timestamp, is_up: &dyn Fn(NodeId) -> bool) -> Option<Hindrance> {
    if app.removed.is_some() || exposure(app, me) == Some(Exposure::FewVoters) {
        return None;
    }
    let learner = app.members.iter().find(|member| !member.votes && app.policy.is_home(member.jurisdiction));
    let copying = learner.filter(|_| app.has_bulk_data()).map(|learner| Hindrance::Copying(learner.node));
    let Some(own) = app.members.iter().find(|member| member.votes && member.node == me) else {
        return copying.filter(|copying| *copying == Hindrance::Copying(me)).or_else(|| lack_of_room(app, me));
    };
    let pauses = Pauses::of(app);
    if let Some(turn) = pauses.turn().filter(|turn| turn.node != me) {
        return Some(Hindrance::Turn { by: turn.node, back_by: (turn.stage == Stage::Absent).then_some(turn.until) });
    }
    let data = app.data().unwrap_or_default();
    let mut others = app.members.iter().filter(|member| member.votes && member.node != me);
    let unsound = others.find_map(|voter| {
        let is_behind = data.of(voter.replica).is_some_and(|copy| copy.state != DataState::Current);
        let unreachable = (!is_up(voter.node)).then_some(Hindrance::Unreachable(voter.node));
        unreachable.or(is_behind.then_some(Hindrance::Behind(voter.node)))
    });
    let cooling = pauses.cooling.get(&own.operator).filter(|until| now < **until);
    let cooling = cooling.map(|until| Hindrance::CoolingDown { until: *until });
    let leaderless = app.leader.is_none().then_some(Hindrance::NoLeader);
    unsound.or(copying).or(leaderless).or(cooling).or_else(|| lack_of_room(app, me))
}

fn lack_of_room(app: &Description, me: NodeId) -> Option<Hindrance> {
    if !must_move(app, me) {
        return None;
    }
    match Successor::of(app) {
        Some(successor) => successor.promise.is_lent.then_some(Hindrance::RoomLent),
        None => Some(Hindrance::NoSuccessor),
    }
}

/// Whether the node takes a turn in this cell.
pub(super) fn takes_turn(app: &Description, me: NodeId) -> bool {
    app.removed.is_none() && votes(app, me) && exposure(app, me).is_none()
}

/// Whether the node asks this cell to move an instance away.
pub(super) fn vacates(app: &Description, me: NodeId) -> bool {
    runs_on(app, me) && exposure(app, me).is_none()
}

/// Whether the app would be down if the node stopped with its instance.
pub(super) fn must_move(app: &Description, me: NodeId) -> bool {
    vacates(app, me) && Promise::wanted_by(app).is_some_and(|promise| promise.writer == me)
}

pub(super) fn runs_on(app: &Description, node: NodeId) -> bool {
    app.leases.iter().any(|lease| lease.node == node)
}

fn votes(app: &Description, node: NodeId) -> bool {
    app.voters().any(|voter| voter == node)
}
