//! An app's health, budget and notices, for its billing hoster. Voters answer from their own replicas, so this needs no
//! quorum and wakes no cell. The billing hoster polls, because an app whose nodes are all down cannot report that.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use axum::body::{Body, to_bytes};
use bocage_api::{health, wording};
use bocage_customers::provider::{AppReport, Positions};
use bocage_protocol::{
    cell::{
        Description, Query,
        billing::{Amount, BillingHoster},
    },
    command::{AppShown, Command, Reply},
    id::{CellId, NodeId, TenantId},
    metering::Order,
};
use http::Request;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::{apps::Host, history};

/// Served only to the mesh's nodes.
pub(crate) const PEER_PATH: &str = "/v1/peer/billed-apps";
/// The time for a voter to answer.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// A voter's answer about one tenant.
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// The only events that the billing hoster gets. It knows of its own suspensions and terminations.
const MAILED: [&str; 8] = [
    "hoster_gone",
    "fault_proven",
    "state_set_aside",
    "held",
    "hold_lifted",
    "refused",
    "refusal_lifted",
    "operator_announced",
];

#[derive(Serialize, Deserialize)]
pub(crate) struct Question {
    tenant: TenantId,
    apps: Positions,
}

pub(crate) type Reports = BTreeMap<CellId, AppReport>;

/// Leaves out the apps that `asker` does not bill.
pub(crate) async fn answer(host: &Host, asker: NodeId, question: Question) -> Reports {
    let (mut reports, mut has_budget) = (Reports::new(), false);
    let operator = if asker == host.apps.me { Some(host.operator) } else { host.mesh.member_operator(asker) };
    let is_asker = |hoster: &BillingHoster| hoster.node == asker || Some(hoster.operator_id) == operator;
    for (cell, position) in question.apps {
        if let Some(app) = host.apps.get(cell).await.filter(|app| app.tenant == question.tenant)
            && let Some(account) = app.account().filter(|it| it.hoster.as_ref().is_some_and(is_asker))
            && app.voters().any(|voter| voter == host.apps.me)
        {
            has_budget |= account.budget.is_some();
            reports.insert(cell, report(host, &app, position).await);
        }
    }
    // An idle app's account is behind the clock, and its estimate is not.
    if has_budget
        && let Ok(Reply::Estimates(all)) = host.apps.ask(Command::Meter(Order::Estimate(Some(question.tenant)))).await
    {
        for estimate in all {
            if let Some((report, (spent, limit))) =
                reports.get_mut(&estimate.statement.id.series.cell).zip(estimate.budget)
            {
                let limit = Amount::from(limit);
                report.budget = Some((spent, limit.micros, limit.currency));
            }
        }
    }
    reports
}

async fn report(host: &Host, app: &Description, (epoch, after): (u64, u64)) -> AppReport {
    let view = health::View::of_voter(app, |node| reaches(host, node));
    let (mut report, health) = (AppReport::default(), view.health());
    (report.app, report.health, report.summary) = (app.app.clone(), health.state, health.summary);
    report.has_quorum = view.has_quorum();
    report.backup_problem = health::backups::trouble(app).map(|it| it.1);

    let newest = app.history().map_or(0, |head| head.newest);
    let after = if epoch == app.line && after <= newest { after } else { 0 };
    let events = if newest > after { history::events(&host.apps.node, app.cell, after).await.ok() } else { None };
    report.position = (app.line, events.as_ref().and_then(|it| it.last()).map_or(after, |it| it.id));
    let mailed = events.iter().flatten().map(wording::event).filter(|it| MAILED.contains(&&it.kind[..]));
    report.events = mailed.map(|it| (it.time_ms, it.id, it.message)).collect();
    report
}

/// Asks each app's voters in turn, until one reaches a quorum. `None`: no node of the app answered at all.
pub(super) async fn gather(host: &Host, tenant: TenantId, seen: Positions) -> BTreeMap<CellId, Option<AppReport>> {
    let mut found = BTreeMap::new();
    let Ok(Reply::Apps(mut open)) = host.apps.ask(Command::Apps { tenant, app: None }).await else { return found };
    open.retain(|app| !app.shadowed && !app.replicas.is_empty());
    let _ = timeout(ANSWER_MAX, connect(host, &open)).await;
    let peers: BTreeSet<_> = open.iter().flat_map(|app| app.replicas.clone()).collect();
    let mut answered = BTreeSet::new();
    for peer in peers {
        let cells: Vec<_> = open.iter().filter(|app| app.replicas.contains(&peer)).map(|app| app.cell).collect();
        if cells.is_empty() {
            continue;
        }
        let apps = cells.iter().map(|cell| (*cell, seen.get(cell).copied().unwrap_or_default())).collect();
        let Ok(Some(mut reports)) = timeout(ANSWER_MAX, ask(host, peer, Question { tenant, apps })).await else {
            continue;
        };
        reports.retain(|cell, _| cells.contains(cell));
        open.retain(|app| reports.get(&app.cell).is_none_or(|it| !it.has_quorum));
        found.extend(reports.into_iter().map(|(cell, report)| (cell, Some(report))));
        answered.extend(cells);
    }
    // The other voters may have a quorum.
    host.want_links(
        open.iter()
            .filter(|it| found.contains_key(&it.cell))
            .flat_map(|it| it.replicas.clone())
            .filter(|it| *it != host.apps.me),
    );
    open.retain(|app| !answered.contains(&app.cell));
    // A node without any peer is more likely to be partitioned itself.
    if !open.is_empty() && matches!(host.apps.ask(Command::Status).await, Ok(Reply::Status(it)) if !it.peers.is_empty())
    {
        found.extend(open.iter().map(|app| (app.cell, None)));
    }
    found
}

/// Reading from a cell connects this node to one of its voters, in any jurisdiction.
async fn connect(host: &Host, apps: &[AppShown]) {
    let unreached = apps.iter().filter(|app| !app.replicas.iter().any(|node| reaches(host, *node)));
    let reads: Vec<_> = unreached.map(|app| history::read(&host.apps.node, app.cell, Query::Describe)).collect();
    futures::future::join_all(reads).await;
}

/// A node that is too old for the question has answered, but reports nothing.
async fn ask(host: &Host, peer: NodeId, question: Question) -> Option<Reports> {
    if peer == host.apps.me {
        return Some(answer(host, peer, question).await);
    }
    // Probing ends the link to a dead peer well before the timeout.
    let _probing = host.mesh.is_up(peer).then(|| host.mesh.watch(peer))?;
    host.want_links([peer]);
    let request = Request::post(PEER_PATH).body(Body::from(serde_json::to_vec(&question).ok()?)).ok()?;
    let body = to_bytes(host.mesh.request(peer, request).await.ok()?.into_body(), ANSWER_BYTES_MAX).await.ok()?;
    Some(serde_json::from_slice(&body).unwrap_or_default())
}

fn reaches(host: &Host, node: NodeId) -> bool {
    node == host.apps.me || host.mesh.is_up(node)
}
