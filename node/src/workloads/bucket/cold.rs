//! A member's side of a bucket's shards: the layout for its replica, its reports, and its answers to holders.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use bocage_protocol::{
    app::shards::{Findings, Seen, ShardReporter, Standing},
    cell::{Description, shards::HolderFault},
    command::{Command, Reply},
    id::{CellId, NodeId},
    resources::VoterPlace,
};
use bocage_s3::{
    error::unavailable,
    shards::{HolderState, Id, Layout, ShardMessage},
};
use bocage_task::lock;
use tokio::time::Instant;

use super::{Buckets, peers::Request};
use crate::apps::Executor;

/// The time that the cell gets to replace a holder of shards: well above its wait for an unreachable one.
const REPLACEMENT_MAX: Duration = Duration::from_mins(30);
/// Between two checks of the holders against the bucket's requirements.
const CLAIMS_EVERY: Duration = Duration::from_mins(1);

/// What a voter last saw of a bucket's holders, beyond their answers.
#[derive(Default)]
pub(super) struct Watch {
    linked: BTreeSet<NodeId>,
    unqualified: Option<(Instant, BTreeSet<NodeId>)>,
}

pub(super) fn layout_of(app: &Description, me: NodeId) -> Option<Layout> {
    let mut layout = Layout::default();
    for holder in app.shards()?.holders {
        layout.slots.get_mut(usize::from(holder.slot))?.push(holder.at.node.0);
    }
    let has_holders = !layout.slots[0].is_empty();
    layout.leads = has_holders && app.leader == Some(me) && app.removed.is_none();
    (layout.cold_after, layout.patience) = (app.cold_after(), REPLACEMENT_MAX);
    Some(layout)
}

impl Buckets {
    pub(super) fn layout(&self, cell: CellId) -> Option<Layout> {
        match self.app(cell) {
            Some(app) => layout_of(&app, self.host.apps.me),
            None => lock(&self.former_layouts).get(&cell).cloned(),
        }
    }

    /// This node's account of a bucket for a holder, and the shards that it claims there.
    pub(super) async fn standing(&self, cell: CellId, holder: NodeId) -> bocage_s3::Result<(Standing, Vec<Id>)> {
        let app = self.host.apps.get(cell).await;
        if self.host.tombstones.is_due(cell, app.as_deref()) {
            return Ok((Standing::erased(), Vec::new()));
        }
        let claims = self.replica(cell).and_then(|it| it.claims(holder.0));
        let (app, claims) = self.app(cell).zip(claims).ok_or_else(|| unavailable("The node has no replica of it."))?;
        Ok((Standing::of(&app, holder), claims))
    }

    /// Makes the holders that `before` lists and `after` does not review their shards now, instead of within the hour.
    pub(super) fn dismiss(self: &Arc<Self>, cell: CellId, before: Option<&Layout>, after: Option<&Layout>) {
        let nodes = |layout: Option<&Layout>| layout.iter().flat_map(|it| it.slots.concat()).collect::<BTreeSet<_>>();
        for node in (&nodes(before) - &nodes(after)).into_iter().map(NodeId) {
            let buckets = self.clone();
            tokio::spawn(async move {
                buckets.host.link_to(node).await;
                let _ = buckets.ask_peer(node, Request::Shards(cell, ShardMessage::Confirm(Vec::new()))).await;
            });
        }
    }

    /// The holders whose operator or site no longer meets the bucket's requirements.
    async fn unqualified(&self, app: &Description) -> BTreeSet<NodeId> {
        let known = lock(&self.watches).get(&app.cell).and_then(|it| it.unqualified.clone());
        if let Some((_, nodes)) = known.filter(|(at, _)| at.elapsed() < CLAIMS_EVERY) {
            return nodes;
        }
        let Some(requires) = app.policy.requires.as_deref() else { return BTreeSet::new() };
        let Ok(Reply::Shares(view)) = self.host.apps.ask(Command::Shares).await else { return BTreeSet::new() };
        let holders = app.shards().unwrap_or_default().holders.into_iter().map(|it| it.at);
        let fails = holders.filter(|at| {
            let place = VoterPlace { operator: at.operator_id, site: at.site.clone(), jurisdiction: at.jurisdiction };
            view.claims.objection(Some(requires), &place).is_some()
        });
        let nodes: BTreeSet<_> = fails.map(|at| at.node).collect();
        lock(&self.watches).entry(app.cell).or_default().unqualified = Some((Instant::now(), nodes.clone()));
        nodes
    }
}

impl Executor<ShardReporter> for Buckets {
    async fn facts(&self, app: &Description) -> Option<Findings> {
        let holders: Vec<_> = app.shards()?.holders.iter().map(|it| it.at.node).collect();
        let replica = self.replica(app.cell).filter(|_| !holders.is_empty())?;
        let linked: BTreeSet<_> = holders.iter().copied().filter(|node| self.host.mesh.is_up(*node)).collect();
        if std::mem::replace(&mut lock(&self.watches).entry(app.cell).or_default().linked, linked.clone()) != linked {
            replica.check_shards();
        }
        let (health, unqualified) = (replica.shard_health()?, self.unqualified(app).await);
        let seen = |(node, state): (&[u8; 32], &HolderState)| {
            let seen = match state {
                HolderState::Unreachable => Seen::Faulty(HolderFault::Unreachable),
                HolderState::Missing => Seen::Faulty(HolderFault::Missing),
                HolderState::Altered => Seen::Faulty(HolderFault::Altered),
                HolderState::Full => Seen::Faulty(HolderFault::Full),
                HolderState::Leaving => Seen::Faulty(HolderFault::Leaving),
                _ if unqualified.contains(&NodeId(*node)) => Seen::Faulty(HolderFault::Misplaced),
                HolderState::Complete => Seen::Complete,
                _ => Seen::Filling,
            };
            (NodeId(*node), seen)
        };
        let mut findings = Findings::default();
        (findings.slot_bytes, findings.fewest) = (health.slot_bytes, health.fewest);
        findings.holders = health.holders.iter().map(seen).collect::<BTreeMap<_, _>>();
        Some(findings)
    }

    async fn execute(&self, _: &Description, task: Infallible) -> Infallible {
        task
    }
}
