//! The copies of an app's volumes or of a bucket's objects, and their part in a recovery.

use axum::{body::Bytes, extract::Path};
use bocage_api::recover::Survey;
use bocage_formats::fill;
use bocage_protocol::{
    app::data::{self, Survivor, Testimony},
    attestation::Fault,
    cell::Recovery,
    codec,
    id::{CellId, NodeId},
    refusal::Code,
    survey::Findings,
};
use futures::future::join_all;

use super::{
    Local,
    routes::{No, no},
};
use crate::workloads::Workloads;

pub use bocage_api::{copies::DataCopy, recover::FullSurvey};

/// Orders the survivors by their data, and marks those without any. A client that knows nothing of copies then
/// chooses correctly too.
pub(super) async fn full_survey(mut found: Findings, app: String, local: Option<&Workloads>) -> FullSurvey {
    let usable = found.held.iter().filter(|(_, it)| it.line == found.line && it.stopped.is_none());
    let ask = |(node, votes)| async move { (node, votes, testimony(local, node, found.cell).await) };
    let nodes: Vec<_> = usable.map(|(node, it)| (*node, it.votes)).collect();
    let answers = join_all(nodes.into_iter().map(ask)).await;
    let mut survivors: Vec<_> = answers.iter().map(|it| Survivor::new(it.0, it.1, it.2.as_ref())).collect();
    let suspects = suspects(local, found.cell).await;
    if survivors.iter().any(|it| it.report.is_some()) {
        data::rank(&mut survivors);
        survivors.sort_by_key(|it| (it.objection().is_some(), suspects.contains(&it.node)));
        prefer(&mut found, &survivors);
    }
    let epoch = answers.iter().filter_map(|it| Some(it.2.as_ref()?.epoch)).max();
    let trusted: Vec<_> = survivors.iter().filter(|it| !suspects.contains(&it.node)).cloned().collect();
    fill!(FullSurvey {
        survey: Survey::of(found, app),
        copies: survivors.iter().filter_map(|it| Some(DataCopy::of(it.node, it.report.as_ref()?))).collect(),
        lost_volume_epoch: epoch.filter(|_| data::has_lost_quorum(&survivors) || data::has_lost_quorum(&trusted)),
    })
}

/// The nodes that are proven to have forked or altered the app's data. Their reports may be false too.
async fn suspects(local: Option<&Workloads>, cell: CellId) -> Vec<NodeId> {
    let Some(local) = local else { return Vec::new() };
    let named = local.host.apps.get(cell).await.map(|app| app.integrity().named).unwrap_or_default();
    named.iter().filter(|it| it.fault != Fault::RolledBack).map(|it| it.at.node).collect()
}

/// `ranked` is not empty.
fn prefer(found: &mut Findings, ranked: &[Survivor]) {
    let newest = found.held[0].1.base.index;
    found.held.sort_by_key(|(node, _)| ranked.iter().position(|it| it.node == *node).unwrap_or(usize::MAX));
    for ((_, holding), survivor) in found.held.iter_mut().zip(ranked) {
        holding.stopped = survivor.objection().map(Into::into);
    }
    let (keeps_log, base, loss) = (found.has_majority(), &found.held[0].1, &mut found.loss);
    loss.entries = if keeps_log { 0 } else { loss.entries + newest.saturating_sub(base.base.index) };
    (loss.window_ms, loss.newest) = (base.alone_ms, base.stamp);
    if let Some(complete_until) = ranked[0].report.as_ref().and_then(|it| it.current_at) {
        loss.newest = loss.newest.min(complete_until);
        loss.window_ms = loss.window_ms.map(|window| window.max(found.at.0.saturating_sub(complete_until.0)));
    }
}

/// A recovery may have been signed a day ago, and its survivor may have lost the data since.
pub(super) async fn check_base(local: Option<&Workloads>, recovery: &Recovery) -> Result<(), No> {
    let (node, testimony) = (recovery.base.node, testimony(local, recovery.base.node, recovery.cell).await);
    Survivor::new(node, true, testimony.as_ref()).objection().map_or(Ok(()), |why| {
        let detail = format!("cannot recover from node {}, because {why}: run bocage recover again", node.short());
        Err(no(Code::Conflict, detail))
    })
}

async fn testimony(local: Option<&Workloads>, node: NodeId, cell: CellId) -> Option<Testimony> {
    let host = &local?.host;
    if node != host.apps.me {
        return host.testimony_of(node, cell).await;
    }
    let app = host.apps.get(cell).await;
    if host.tombstones.is_due(cell, app.as_deref()) {
        return Some(Testimony::erased());
    }
    let app = app?;
    Some(Testimony::new(&app, local?.report(&app).await))
}

/// Any node of the mesh may ask, as it may survey a cell.
pub(super) async fn for_peer(local: Local, Path(cell): Path<CellId>) -> Result<Bytes, No> {
    let own = testimony(Some(&local), local.host.apps.me, cell).await;
    Ok(codec::encode(&own.ok_or_else(|| no(Code::NotFound, "this node does not host the app"))?).0)
}
