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
    capacity::Capabilities,
    cell::{Cause, Description, Member, Objection, Placement},
    id::{CellId, NodeId},
    internal::{Domains, InstanceBudget, Obstacle, Reserve, need_as_successor},
    placement::Grade,
    resources::Resources,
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
    /// What a node needs outside its reserve to become a voter that can take over the app.
    fn need_at(&self, node: &Reporter, app: &App) -> Resources {
        let (policy, reserve) = (&app.description.policy, self.reserves.get(&node.by.certificate.node));
        match app.wanted.zip(reserve) {
            Some((promise, reserve)) => need_as_successor(reserve, policy, promise.domains),
            None => policy.replica.plus(&policy.instance),
        }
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
    let mesh = &reports.mesh;
    let refused = |after: Duration| {
        let apps = ledger.apps.iter().filter(|(cell, app)| verdict.fails(app) && recent(**cell).vacant_for >= after);
        apps.map(|(_, app)| app).collect::<Vec<_>>()
    };
    let replicas = refused(REPLICA_AFTER).into_iter().filter_map(|app| {
        let placement = replica_to_move(ledger.me, app, reports)?;
        Some((app.description.cell, placement))
    });
    let unreserved = refused(WRITER_AFTER);
    let writers = ledger
        .apps
        .iter()
        .filter(|_| !unreserved.is_empty())
        .filter_map(|(cell, app)| Some((*cell, writer_to_move(ledger.me, app, node, verdict, &unreserved, mesh)?)));
    let objection = |placement| Objection { placement, cause: Cause::Cap, reason: FOR_RESERVES.into() };
    replicas.chain(writers).map(|(cell, placement)| (cell, objection(placement))).collect()
}

/// Only the newest standby that could be replaced leaves, so that the standbys do not all leave at once.
fn replica_to_move(me: NodeId, app: &App, reports: &Reports) -> Option<Placement> {
    let (writer, description, mesh) = (app.wanted.map(|promise| promise.writer), &app.description, &reports.mesh);
    let with_room = || mesh.nodes.iter().filter(|node| could_run(node, description, &reports.need_at(node, app)));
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

/// The instance goes to its successor as new work, so that node keeps all its other promises.
fn writer_to_move(
    me: NodeId,
    app: &App,
    node: &Conditions<'_>,
    verdict: &Verdict,
    unreserved: &[&App],
    mesh: &MeshView,
) -> Option<Placement> {
    let (successor, description) = (app.successor?, &app.description);
    let lease = description.leases.iter().find(|lease| lease.node == me && successor.promise.writer == me)?;
    let target = mesh.nodes.iter().find(|node| node.by.certificate.node == successor.node)?;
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
    let helps = could_run(target, description, &description.policy.instance) && unreserved.iter().any(would_fit);
    helps.then_some(Placement::Instance(lease.instance.number))
}

/// By its last report, from which its reserve is deducted.
fn could_run(node: &Reporter, app: &Description, need: &Resources) -> bool {
    let Some(offer) = node.offer.as_ref().filter(|_| !node.is_down) else { return false };
    app.policy.is_home(node.by.standing.jurisdiction)
        && offer.supports(app.policy.instance_needs() | Capabilities::RESERVES)
        && offer.free().covers(need)
        && InstanceBudget::limit_of(app).is_none_or(|limit| limit.allows(&offer.price, &app.policy.instance))
}
