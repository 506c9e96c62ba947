//! What a node gives up when an app stays without a successor or an instance, although another node has room.
//!
//! A standby's replica goes first, because the app does not notice that. Moving a writer restarts its app, so it comes
//! later, and only if it lets more apps have a successor than before.

use std::{collections::BTreeMap, time::Duration};

use super::{
    ledger::{App, Ledger},
    review::{Conditions, Recent, Verdict},
};
use crate::{
    capacity::{Capabilities, Offer},
    cell::{Cause, Description, Member, Objection, Placement},
    id::{CellId, NodeId},
    internal::{Domains, InstanceBudget, Obstacle, Reserve, Successor, growth_as_successor},
    placement::Grade,
    shares::{MeshView, Reporter},
};

/// An app without a successor for this long gets another standby.
pub(super) const REPLICA_AFTER: Duration = Duration::from_secs(30);
/// After this long, a node that refuses it moves one of its own writers.
const WRITER_AFTER: Duration = Duration::from_mins(3);

/// The reason of every objection that restores a reserve. An objection's cause cannot say so.
pub const FOR_RESERVES: &str = "it has too little room to keep the reserves for failovers";

/// What the other nodes last said of their room.
#[derive(Debug)]
pub(crate) struct Reports {
    pub(crate) mesh: MeshView,
    /// Each is already deducted from its node's offer.
    pub(crate) reserves: BTreeMap<NodeId, Reserve>,
}

impl Reports {
    /// What a node must keep if it takes part of the app, and its offer less that. `None`: it could not run the app.
    fn room_at(&self, node: &Reporter, app: &Description) -> Option<(Offer, Reserve)> {
        let (id, offer) = (node.by.certificate.node, node.offer.as_ref().filter(|_| !node.is_down)?);
        let reserve = self.reserves.get(&id).cloned().unwrap_or_default();
        let whole = Offer { total: offer.total.plus(&reserve.total()), ..*offer };
        let kept = kept_beside_move(&reserve, id, app);
        let is_able = app.policy.is_home(node.by.standing.jurisdiction)
            && offer.supports(app.policy.instance_needs() | Capabilities::RESERVES)
            && InstanceBudget::limit_of(app).is_none_or(|limit| limit.allows(&offer.price, &app.policy.instance));
        is_able.then(|| (kept.deduct_from(&whole), kept))
    }

    /// Whether a node could become a voter that can take over the app.
    fn could_join(&self, node: &Reporter, app: &App) -> bool {
        let policy = &app.description.policy;
        self.room_at(node, &app.description).is_some_and(|(offer, kept)| match app.wanted {
            Some(promise) => growth_as_successor(&offer, &kept, policy, promise.domains).is_some(),
            None => offer.free().covers(&policy.replica.plus(&policy.instance)),
        })
    }
}

/// Whether a part of the app is moving to restore a reserve.
pub(crate) fn makes_room(app: &Description) -> bool {
    app.moves().any(|(objection, _)| objection.reason == FOR_RESERVES)
}

/// What such a move must leave free at `node`: its promises to other apps. The mover, the planner and the host all ask
/// this.
pub(crate) fn kept_beside_move(reserve: &Reserve, node: NodeId, app: &Description) -> Reserve {
    match Successor::of(app).filter(|successor| successor.node == node) {
        Some(Successor { promise, .. }) => reserve.other_promises(promise.domains, &promise.size),
        None => reserve.promises(),
    }
}

/// The moves that would help, best first.
pub(super) fn moves(
    ledger: &Ledger,
    node: &Conditions<'_>,
    verdict: &Verdict,
    recent: impl Fn(CellId) -> Recent,
    reports: &Reports,
) -> Vec<(CellId, Objection)> {
    let refused = |after: Duration| {
        let apps = ledger.apps.iter().filter(|(cell, app)| verdict.fails(app) && recent(**cell).vacant_for >= after);
        apps.map(|(_, app)| app).collect::<Vec<_>>()
    };
    let replicas = refused(REPLICA_AFTER).into_iter().filter_map(|app| {
        let placement = replica_to_move(ledger.me, app, reports)?;
        Some((app.description.cell, placement))
    });
    let unreserved = refused(WRITER_AFTER);
    let writers =
        ledger.apps.iter().filter(|_| !unreserved.is_empty()).filter_map(|(cell, app)| {
            Some((*cell, writer_to_move(ledger.me, app, node, verdict, &unreserved, reports)?))
        });
    let objection = |placement| Objection { placement, cause: Cause::Cap, reason: FOR_RESERVES.into() };
    replicas.chain(writers).map(|(cell, placement)| (cell, objection(placement))).collect()
}

/// Only the newest standby that could be replaced leaves, so that the standbys do not all leave at once.
fn replica_to_move(me: NodeId, app: &App, reports: &Reports) -> Option<Placement> {
    let (writer, description, mesh) = (app.wanted.map(|promise| promise.writer), &app.description, &reports.mesh);
    let with_room = || mesh.nodes.iter().filter(|node| reports.could_join(node, app));
    let is_replaceable = |standby: &&Member| with_room().any(|node| could_replace(node, standby, description, mesh));
    let mut standbys = description.members.iter().filter(|member| member.votes && Some(member.node) != writer);
    let leaver = standbys.rfind(is_replaceable)?;
    (leaver.node == me).then_some(Placement::Replica(leaver.replica))
}

/// Without making the data less safe.
fn could_replace(node: &Reporter, standby: &Member, app: &Description, mesh: &MeshView) -> bool {
    let place = &node.by.standing;
    let stay = || app.members.iter().filter(|member| member.votes && member.node != standby.node);
    let compatriots = || stay().filter(|voter| voter.jurisdiction == place.jurisdiction);
    let keeps_grade = app.grade < Grade::Jurisdiction || compatriots().count() < app.voters().count() / 2;
    keeps_grade
        && !app.is_hosted_by(node.by.certificate.node)
        && stay().all(|voter| voter.operator != place.operator)
        && compatriots().all(|voter| voter.site != place.site)
        && mesh.claims.objection(app.policy.requires.as_deref(), place).is_none()
}

/// The instance goes to its successor, which keeps all its other promises.
fn writer_to_move(
    me: NodeId,
    app: &App,
    node: &Conditions<'_>,
    verdict: &Verdict,
    unreserved: &[&App],
    reports: &Reports,
) -> Option<Placement> {
    let (successor, description) = (app.successor?, &app.description);
    let lease = description.leases.iter().find(|lease| lease.node == me && successor.promise.writer == me)?;
    let target = reports.mesh.nodes.iter().find(|node| node.by.certificate.node == successor.node)?;
    let room = node.room().plus(&successor.promise.size);
    // This node then succeeds the app that it has given up.
    let mut promised = verdict.promised.merged(&node.held);
    let standing = &target.by.standing;
    promised.add(Domains::new(standing.operator, standing.jurisdiction, &standing.site), &successor.promise.size);
    let would_fit = |other: &&App| {
        let total = other.wanted.map(|promise| promised.total_with(promise.domains, &promise.size));
        other.obstacle(node.terms.as_ref(), node.capabilities).is_none()
            && total.is_some_and(|total| Obstacle::of_room(&room, &total).is_none())
    };
    let (offer, _) = reports.room_at(target, description)?;
    let helps = offer.free().covers(&description.policy.instance) && unreserved.iter().any(would_fit);
    helps.then_some(Placement::Instance(lease.instance.number))
}
